/** An undo reverts what it shows and the user has chosen, and no later work, at any age. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { create, openDrive, stateOf } from '../helpers/changing.js'
import { IS_LONG } from '../helpers/long.js'
import { errnoOf } from '../helpers/refused.js'
import { get, put } from '../helpers/saving.js'
import { random } from '../helpers/tree.js'

const HOUR_MS = 3_600_000
const NOTES = Array.from({ length: 40 }, (_, i) => `/notes/${i}`)
const idsOf = async (drive: Drive): Promise<string[]> =>
  (await drive.recentChanges('/', { limit: 1000 })).changes.map(({ id }) => id!)
/** Also lets the history combine what is old enough. */
const tidy = (drive: Drive) => drive.gc(undefined, { keepHistory: true })

test('every item is listed, and files and folders can be left out', async (t) => {
  const { drive, change } = await openDrive(t, [...NOTES, '/letters/anna'])
  const before = await stateOf(drive)
  const { id } = await change(async () => {
    for (const path of [...NOTES, '/letters/anna']) await put(drive, path, 'new')
    await create(drive, ['/added/a', '/added/b'])
  })
  const listed = (await drive.changeItems(id!)).map(({ path }) => path.toString())
  t.alike(listed.sort(), [...NOTES, '/letters/anna', '/added'].sort())
  t.is(await errnoOf(drive.undoChange(id!, { except: ['/letter'] })), 'EINVAL', 'a path that matches nothing')
  t.is((await drive.undoChange(id!, { except: ['/letters/', '/added/b'] })).kept, 0)
  t.alike(await stateOf(drive), { ...before, '/letters/anna': 'new', '/added': 'folder', '/added/b': '/added/b' })
})

test('several changes are one undo, and an exception holds although the undo moves its file', async (t) => {
  const { drive, wait } = await openDrive(t, ['/d/note', '/d/other'])
  for (let n = 0; n < 39; n++) {
    for (const path of ['/d/note', '/d/other']) await put(drive, path, `version ${n}`)
    await drive.sync()
    wait(2200)
  }
  await drive.rename('/d', '/e')
  await drive.sync()
  const ids = (await idsOf(drive)).slice(0, 40).reverse().join()
  t.is((await drive.changeItems(ids)).length, 3)
  t.is((await drive.undoChange(ids, { except: ['/e/other'] })).kept, 0)
  t.alike(await stateOf(drive), { '/d': 'folder', '/d/note': '/d/note', '/d/other': 'version 38' })
})

test('an hour on, a later write is still apart from a bulk change', async (t) => {
  const { drive, wait } = await openDrive(t, NOTES)
  const step = async (paths: string[], text: string, ms: number) => {
    for (const path of paths) await put(drive, path, text)
    await drive.sync()
    wait(ms)
  }
  await step(NOTES, 'good', 10_000)
  await step(NOTES, 'ruined', 4000)
  await step(['/notes/7'], 'later work', 2 * HOUR_MS)
  await tidy(drive)
  const { keptItems } = await drive.undoChange((await idsOf(drive))[1])
  t.is(keptItems.map(({ path }) => path).join(), '/notes/7')
  t.alike([await get(drive, '/notes/6'), await get(drive, '/notes/7')], ['good', 'later work'])
})

test('an action is undone by a mark, without what other programs did meanwhile', async (t) => {
  const { drive, wait } = await openDrive(t, ['/a/1', '/a/2', '/log'])
  await drive.rm('/a/1')
  const { mark, id: none } = await drive.changeSince()
  t.alike([none, (await drive.changeSince(mark)).id], [null, null])
  await put(drive, '/log', 'by a program')
  await drive.rm('/a', { recursive: true })
  const { id } = await drive.changeSince(mark)
  wait(3000)
  await drive.undoChange(id!, { only: ['/a'] })
  t.alike(await stateOf(drive), { '/a': 'folder', '/a/2': '/a/2', '/log': 'by a program' })
})

test('undoing random changes loses no later work, at once, an hour on and a week on', async (t) => {
  for (let seed = 1; seed <= (IS_LONG ? 300 : 3); seed++) {
    const next = random(seed)
    const pick = <T>(list: T[]): T => list[Math.floor(next() * list.length)]
    const paths = ['/a', '/b', '/d/c', '/d/e', '/f/g']
    const { drive, wait } = await openDrive(t, paths)
    const startMs = (await drive.recentChanges('/')).changes[0].endMs
    /** The texts that each change has written. A line is unique to its write. */
    const changes: { id: string; texts: string[] }[] = []
    for (let n = 0; n < 10; n++) {
      const texts: string[] = []
      const { mark } = await drive.changeSince()
      for (let count = pick([1, 1, 2, 4]); count > 0; count--) {
        const [path, other, text] = [pick(paths), pick(paths), `<${n}.${count}>`]
        const write = (to: string, before = '') => put(drive, to, before + text).then(() => texts.push(text))
        const actions = [
          () => write(path),
          async () => write(path, await get(drive, path)),
          () => write(`${path}.tmp`).then(() => drive.rename(`${path}.tmp`, path)),
          () => drive.rename(path, other),
          () => drive.rm(path),
          () => drive.rename(pick(['/d', '/f', '/x']), pick(['/d', '/f', '/x'])),
        ]
        await errnoOf(pick<() => Promise<unknown>>(actions)())
      }
      const { id } = await drive.changeSince(mark)
      if (id) changes.push({ id, texts })
      wait(pick([2500, 4000, 20_000, 90_000]))
    }
    wait([0, 1.5 * HOUR_MS, 170 * HOUR_MS][seed % 3])
    await tidy(drive)
    const lines = (await drive.recentChanges('/')).changes.filter((line) => line.startMs > startMs && line.id)
    if (lines.length === 0) continue
    const line = pick(lines)
    const [first, last, lastWrite] = line.id!.split('-').map(Number)
    // The history keeps only the first and last version of a minute in which one file alone was written.
    const endsAt = line.files === 1 ? lastWrite : last
    const later = changes.filter(({ id }) => Number(id.split('-')[0]) > Math.max(first, endsAt))
    const contents = async () => Object.values(await stateOf(drive)).join()
    const before = await contents()
    await drive.undoChange(line.id!)
    const after = await contents()
    const lost = later.flatMap(({ texts }) => texts).filter((text) => before.includes(text) && !after.includes(text))
    t.alike(lost, [], `seed ${seed}`)
    await drive.close()
  }
})
