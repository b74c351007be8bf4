/** A version has an identity, and a deleted file stays in the trash when its name is used again. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { create, openDrive, stateOf } from '../helpers/changing.js'
import { Group } from '../helpers/group.js'
import { errnoOf } from '../helpers/refused.js'
import { get, put, Saver, WAYS } from '../helpers/saving.js'

async function textOf(drive: Drive, version: string): Promise<string> {
  return (await (await drive.openThen('/any name', { version })).read(0, 100)).toString()
}

/** The texts of the rows that a user sees, newest first. */
async function textsOf(drive: Drive, path: string): Promise<string[]> {
  const { events, earlier = [] } = await drive.versions(path)
  const rows = [...events.filter((event) => !event.isPartOfSave && !event.isUnfinished), ...earlier]
  return Promise.all(rows.flatMap(({ version }) => (version ? textOf(drive, version) : [])))
}

test('a version is found after any rename, also if another file had the path', async (t) => {
  const { drive, change } = await openDrive(t, ['/d/draft', '/d/report'])
  await change(() => put(drive, '/d/draft', 'second draft'))
  await change(() => drive.rename('/d/report', '/d/old').then(() => drive.rename('/d/draft', '/d/report')))
  await change(() => drive.rename('/d', '/e'))
  const { events } = await drive.versions('/e/report')
  const texts = await Promise.all(events.map(({ version }) => textOf(drive, version!)))
  const { version } = events[texts.indexOf('/d/draft')]
  await drive.restore('/e/report', { version })
  t.alike(await stateOf(drive), { '/e': 'folder', '/e/old': '/d/report', '/e/report': '/d/draft' })
  await change(() => drive.rm('/e', { recursive: true }))
  await drive.restore('/e/report', { version })
  t.is(await get(drive, '/e/report'), '/d/draft', 'and after its folder was deleted')
  t.is(await errnoOf(drive.restore('/e/report', { version: `${version}1` })), 'ENOENT')
  t.is(await errnoOf(drive.restore('/e/report', { version: 'one' })), 'EINVAL')
  t.is(await errnoOf(drive.restore('/e', { version })), 'EEXIST')
})

test('a version admits nobody who could not read it', async (t) => {
  const { drive, change } = await openDrive(t, ['/open/'])
  await change(() => drive.mkdir('/private', { mode: 0o700 }).then(() => put(drive, '/private/note', 'secret')))
  const [{ version }] = (await drive.versions('/private/note')).events
  await change(() => put(drive, '/private/note', 'public').then(() => drive.rename('/private/note', '/open/note')))
  await drive.restore('/open/note', { version })
  t.alike([await get(drive, '/open/note'), (await drive.stat('/open/note')).mode & 0o077], ['secret', 0])
})

test('a save is one version, also while a device is off', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna] = group.drives
  await group.apart()
  const file = await anna.open('/note', 'w')
  await anna.sync()
  await file.write(0, Buffer.from('text'))
  await file.close()
  t.alike(await textsOf(anna, '/note'), ['text'])
})

test('a version that is older than the history is listed, whichever way it was replaced', async (t) => {
  const ways = Object.entries(WAYS)
  const { drive, change, wait } = await openDrive(t)
  await change(() =>
    create(
      drive,
      ways.map(([way]) => `/${way}/f`),
    ),
  )
  wait(31 * 86_400_000)
  await drive.setConfig('retention', '0')
  await drive.gc()
  await drive.setConfig('retention', '30d')
  for (const [way, steps] of ways) {
    await change(async () => {
      for (const step of steps) await step(new Saver(drive, `/${way}`, 'new\n'))
    })
    const texts = await textsOf(drive, `/${way}/f`)
    t.alike([texts[0], texts.includes(`/${way}/f`)], [await get(drive, `/${way}/f`), true], way)
  }
})

test('a deleted file stays in the trash when another takes its name, but not when it is back', async (t) => {
  const deleted = ['/f', '/same', '/back', '/r/tracked']
  const { drive, change } = await openDrive(t, [...deleted, '/r/.git/HEAD'])
  await change(() => Promise.all(deleted.map((path) => drive.rm(path))))
  await change(() => create(drive, ['/same']).then(() => put(drive, '/f', 'ab')))
  await put(drive, '/r/tracked', 'of another branch')
  await drive.undelete('/back')
  await change(() => put(drive, '/f.tmp', 'saved').then(() => drive.rename('/f.tmp', '/f')))
  const { entries } = await drive.trash()
  t.is(entries.map(({ path }) => path).join(), '/f')
  await drive.undelete('/f', { deletedMs: entries[0].timeMs, to: '/first' })
  t.alike([await get(drive, '/first'), await get(drive, '/f')], ['/f', 'saved'])
  await drive.undelete('/f', { to: '/listed' })
  t.is(await get(drive, '/listed'), '/f')
})

test('a change names the path that its folder had then', async (t) => {
  const { drive, change } = await openDrive(t, ['/a/sub/note'])
  await change(() => put(drive, '/a/sub/note', 'edited'))
  await change(() => drive.rename('/a', '/b'))
  const { folder, formerFolder, startMs } = (await drive.recentChanges('/')).changes[1]
  t.alike([folder, formerFolder].map(String), ['/b/sub', '/a/sub'])
  t.is(
    (await drive.openThen(`${String(formerFolder)}/note`, startMs - 1).then((file) => file.read(0, 99))).toString(),
    '/a/sub/note',
  )
})

test('former contents do not gain the set-user-ID bit', async (t) => {
  const { drive, change } = await openDrive(t, ['/restored', '/undone'])
  const [{ version }] = (await drive.versions('/restored')).events
  const install = (path: string) => put(drive, path, 'trusted').then(() => drive.chmod(path, 0o4644))
  await change(() => install('/restored'))
  await drive.undoChange((await change(() => install('/undone'))).id!)
  await drive.restore('/restored', { version })
  for (const path of ['/restored', '/undone'])
    t.alike([await get(drive, path), (await drive.stat(path)).mode & 0o7777], [path, 0o644])
})

test('a namesake with the same size and time does not hide a deleted file', async (t) => {
  const { drive, change } = await openDrive(t)
  const unpack = (text: string) => put(drive, '/f', text).then(() => drive.fs.utimes('/f', 1000, 1000))
  await change(() => unpack('one'))
  await change(() => drive.rm('/f'))
  await change(() => unpack('two'))
  t.is((await drive.trash()).entries.length, 1)
})
