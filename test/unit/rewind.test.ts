/** `dfs restore --exact` makes a folder what it was, does what its plan says, and can be undone. */
import test, { type Assert } from 'brittle'
import { fromMs } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { clearedDir } from '../helpers/cleared.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf } from '../helpers/scratch.js'
import { random } from '../helpers/tree.js'

async function setUp(t: Assert) {
  let aheadMs = 0
  const clock = { nowMs: () => Date.now() + aheadMs, now: () => fromMs(Date.now() + aheadMs) }
  const dir = clearedDir(t, () => drive.close())
  await (await Drive.create(dir)).close()
  const drive: Drive = await Drive.open(dir, { clock })
  const moment = async (): Promise<number> => {
    await drive.sync()
    aheadMs += 2000
    const atMs = clock.nowMs()
    aheadMs += 2000
    return atMs
  }
  const put = async (path: string, text = path): Promise<void> => {
    await drive.mkdir(path.replace(/\/[^/]*$/, '') || '/', { recursive: true })
    await drive.fs.writeFile(path, text)
  }
  const state = async (folder = ''): Promise<Record<string, string>> => {
    const all: Record<string, string> = {}
    for (const name of await drive.fs.readdir(folder || '/')) {
      const path = `${folder}/${name}`
      if ((await drive.lstat(path)).type === 'directory') Object.assign(all, { [path]: '/' }, await state(path))
      else all[path] = await drive.fs.readFile(path, 'utf8')
    }
    return all
  }
  return { drive, moment, put, state }
}

test('renamed files go back, newer ones go to the trash, and nothing outside changes', async (t) => {
  const { drive, moment, put, state } = await setUp(t)
  for (const path of ['draft', 'report', 'old/a', 'old/b', 'leaves', 'kind']) await put(`/top/${path}`)
  await put('/enters')
  const [atMs, former, { ino }] = [await moment(), await state('/top'), await drive.stat('/top/old/a')]
  await drive.rename('/top/draft', '/top/report')
  await drive.rename('/top/old', '/top/renamed')
  await drive.rename('/top/leaves', '/left')
  await drive.rename('/enters', '/top/entered')
  await drive.rm('/top/kind')
  for (const path of ['kind/new', 'renamed/new']) await put(`/top/${path}`)
  await put('/top/renamed/b', 'edited')
  await moment()
  const later = await state()
  const plan = await drive.restore('/top', { atMs, exact: true, dryRun: true })
  t.alike(await state(), later)
  t.alike(plan.paths!.sort(), ['/top/kind', '/top/leaves', '/top/old/b', '/top/report'])
  t.alike(plan.rewind!.removedPaths.sort(), ['/top/entered', '/top/kind', '/top/renamed/new'])
  t.alike(plan.rewind!.movedPaths.map(({ from, to }) => `${from} ${to}`).sort(), [
    '/top/renamed /top/old',
    '/top/report /top/draft',
  ])

  const file = await drive.open('/top/entered', 'r+')
  t.is(await codeOf(() => drive.restore('/top', { atMs, exact: true })), 'EBUSY')
  await file.close()
  await drive.restore('/top', { atMs, exact: true })
  t.alike(await state(), { ...former, '/top': '/', '/left': '/top/leaves' })
  t.is((await drive.stat('/top/old/a')).ino, ino)
  t.ok((await drive.trash('/top')).entries.some(({ path }) => String(path) === '/top/entered'))
  t.is(await codeOf(() => drive.restore('/left', { atMs, exact: true })), 'ENOTDIR')
})

test('after random changes, a rewind gives the former state, and its undo the later one', async (t) => {
  const { drive, moment, put, state } = await setUp(t)
  for (let seed = 1; seed <= (IS_LONG ? 300 : 5); seed++) {
    const [dice, top] = [random(seed), `/${seed}`]
    const pick = <T>(list: readonly T[]): T => list[Math.floor(dice() * list.length)]
    const anyPath = (): string =>
      [top, ...Array.from({ length: pick([1, 1, 2, 3]) }, () => pick(['a', 'b', 'c']))].join('/')
    const change = async (times: number): Promise<void> => {
      for (let n = 0; n < times; n++) {
        const some = pick(Object.keys(await state(top)).sort()) ?? anyPath()
        const act = pick([
          () => put(anyPath(), `${dice()}`),
          () => put(anyPath(), `${dice()}`),
          () => drive.rename(some, anyPath()),
          () => drive.rename(some, anyPath()),
          () => drive.link(some, anyPath()),
          () => drive.rm(some, { recursive: true }),
        ])
        await codeOf(act)
      }
    }
    await drive.mkdir(top)
    await change(14)
    const [atMs, former] = [await moment(), await state(top)]
    await change(12)
    await moment()
    const later = await state(top)
    const { rewind } = await drive.restore(top, { atMs, exact: true })
    t.alike(await state(top), former, `seed ${seed}`)
    await moment()
    await drive.restore(top, { atMs: rewind!.undoMs, exact: true })
    t.alike(await state(top), later, `seed ${seed}, undone`)
  }
})

test('a repository keeps its newer objects, and a local folder stays', async (t) => {
  const { drive, moment, put, state } = await setUp(t)
  for (const path of ['HEAD', 'objects/old', 'refs/main']) await put(`/top/.git/${path}`)
  const atMs = await moment()
  for (const path of ['.git/objects/new', 'new/file']) await put(`/top/${path}`)
  await drive.rename('/top/.git', '/top/moved.git')
  await drive.addLocalPatterns(['cache'])
  await put('/top/new/cache/built')
  await drive.makeLocal('/top/new/cache')
  await moment()
  await drive.restore('/top', { atMs, exact: true })
  t.alike(
    Object.keys(await state('/top'))
      .filter((path) => /new|moved/.test(path))
      .sort(),
    ['/top/.git/objects/new', '/top/new'],
  )
  t.alike(
    (await drive.localFolders()).folders.map(({ path, isOrphaned }) => [String(path), isOrphaned]),
    [['/top/new/cache', false]],
  )
})
