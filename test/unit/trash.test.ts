/** The trash, undoing deletions, and the log of a subtree, on one device whose clock the test controls. */
import test, { type Assert } from 'brittle'
import type { TrashOptions } from '../../lib/api/trash.js'
import { fromMs } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { IS_LONG } from '../helpers/long.js'
import { orderedDrives } from '../helpers/quorum.js'
import { errnoOf } from '../helpers/refused.js'
import { scratchDir } from '../helpers/scratch.js'

const SECOND = 1000
const HOUR = 3600 * SECOND

interface Setting {
  drive: Drive
  wait(ms: number): void
}

async function openDrive(t: Assert, files: string[] = []): Promise<Setting> {
  const dir = scratchDir(t)
  await (await Drive.create(dir)).close()
  let ms = Date.now()
  const drive = await Drive.open(dir, { clock: { nowMs: () => ms, now: () => fromMs((ms += 0.01)) } })
  t.teardown(() => drive.close())
  await drive.setConfig('retention', '30d')
  await create(drive, files)
  ms += HOUR
  return { drive, wait: (more) => void (ms += more) }
}

/** Each file contains its path. A path that ends in a slash is a folder. */
async function create(drive: Drive, paths: string[]): Promise<void> {
  for (const path of paths) {
    await drive.mkdir(path.slice(0, path.lastIndexOf('/') + 1), { recursive: true })
    if (!path.endsWith('/')) await drive.fs.writeFile(path, path)
  }
  await drive.sync()
}

async function filesIn(drive: Drive, dir: string): Promise<string[]> {
  const found: string[] = []
  for await (const { name, type } of drive.opendir(dir || '/')) {
    const path = `${dir}/${name.toString()}`
    found.push(...(type === 'directory' ? await filesIn(drive, path) : [path]))
  }
  return found.sort()
}

/** The paths in the trash, newest first; folders with their number of files. */
async function listed(drive: Drive, path?: string, options?: TrashOptions): Promise<string[]> {
  const { entries } = await drive.trash(path, options)
  return entries.map((e) => e.path.toString() + (e.type === 'directory' ? `/ ${e.files}` : ''))
}

const read = (drive: Drive, path: string): Promise<string> => drive.fs.readFile(path, 'utf8')
const removeTree = (drive: Drive, path: string): Promise<void> => drive.rm(path, { recursive: true })
const numbered = (dir: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${dir}/${i}`).sort()

test('a deleted tree is one entry, and comes back with its attributes and links', async (t) => {
  const { drive } = await openDrive(t, ['/d/a', '/d/sub/b', '/d/empty/', '/other'])
  await drive.symlink('nowhere', '/d/symlink')
  await drive.link('/d/a', '/d/sub/twin')
  await drive.link('/other', '/d/shared')
  await drive.chmod('/d/sub', 0o700)
  await drive.setXattr('/d/a', Buffer.from('user.x'), Buffer.from('1'))
  const { mtimeMs } = await drive.stat('/d/a')
  const before = await filesIn(drive, '')
  await removeTree(drive, '/d')

  const { entries } = await drive.trash()
  t.alike(await listed(drive), ['/d/ 5'])
  t.alike([entries[0].directories, entries[0].isThisDevice], [3, true])
  const report = await drive.undelete('/d')
  t.alike([report.files, report.directories, report.hasOlder, report.mayBeIncomplete], [5, 3, false, false])
  t.alike(await filesIn(drive, ''), before)
  t.is(await read(drive, '/d/sub/b'), '/d/sub/b')
  t.is((await drive.stat('/d/a')).mtimeMs, mtimeMs)
  t.is((await drive.stat('/d/sub')).mode & 0o777, 0o700)
  t.is((await drive.stat('/d/empty')).type, 'directory')
  t.alike(await drive.getXattr('/d/a', Buffer.from('user.x')), Buffer.from('1'))
  t.is((await drive.stat('/d/sub/twin')).ino, (await drive.stat('/d/a')).ino)
  t.is((await drive.stat('/d/shared')).ino, (await drive.stat('/other')).ino)
  t.alike(await listed(drive), [])
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('a file that is deleted right after it was written comes back with its contents', async (t) => {
  const { drive } = await openDrive(t)
  await drive.fs.writeFile('/new', 'not flushed yet')
  await drive.rm('/new')
  t.is((await drive.trash()).entries[0].bytes, 15)
  await drive.undelete('/new')
  t.is(await read(drive, '/new'), 'not flushed yet')
})

for (const [pause, ms] of [
  ['an hour', HOUR],
  ['two seconds', 2 * SECOND],
] as const) {
  test(`a file that was deleted ${pause} before its folder stays deleted`, async (t) => {
    const { drive, wait } = await openDrive(t, ['/d/old/file', ...numbered('/d', 4)])
    await removeTree(drive, '/d/old')
    wait(ms)
    await removeTree(drive, '/d')
    t.alike(await listed(drive), ['/d/ 4', '/d/old/ 1'])
    t.is((await drive.undelete('/d')).hasOlder, true)
    t.is((await drive.undelete('/d')).files, 0, 'also if the command is repeated')
    t.alike(await filesIn(drive, ''), numbered('/d', 4))
    await drive.undelete('/d/old')
    t.is(await read(drive, '/d/old/file'), '/d/old/file')
  })
}

test('a deletion that took minutes is undone, without losing what was written meanwhile', async (t) => {
  const { drive, wait } = await openDrive(t, ['/d/last', ...numbered('/d', 12)])
  for (const path of numbered('/d', 12)) {
    await drive.rm(path)
    wait(40 * SECOND)
  }
  await drive.fs.writeFile('/d/last', 'edited')
  await removeTree(drive, '/d')
  t.alike(await listed(drive), ['/d/ 13'])
  t.is((await drive.undelete('/d')).files, 13)
  t.is(await read(drive, '/d/last'), 'edited')
})

test('an interrupted deletion is undone, and newer files stay unless forced', async (t) => {
  const files = ['/d/a', '/d/b', '/d/c', '/d/sub/e', '/d/untouched']
  const { drive, wait } = await openDrive(t, [...files, '/d/old', '/d/saved'])
  await drive.rm('/d/old')
  wait(HOUR)
  for (const path of ['/d/a', '/d/sub', '/d/b', '/d/c']) await removeTree(drive, path)
  await drive.fs.writeFile('/d/b', 'newer')
  await create(drive, ['/d/c/inside'])
  wait(HOUR)
  await drive.rm('/d/saved')
  await drive.fs.writeFile('/d/saved', 'as git checkout does it')
  await drive.fs.writeFile('/d/untouched', 'edited')
  t.alike(await listed(drive), ['/d/saved', '/d/c', '/d/b', '/d/sub/ 1', '/d/a', '/d/old'])

  const report = await drive.undelete('/d')
  t.alike([report.files, report.skippedPaths.map(String).sort()], [2, ['/d/b', '/d/c']])
  t.is(await read(drive, '/d/b'), 'newer')
  t.is((await drive.undelete('/d', { force: true })).files, 2)
  t.alike(await filesIn(drive, ''), [...files, '/d/saved'].sort())
  t.is(await read(drive, '/d/b'), '/d/b')
  t.is(await read(drive, '/d/saved'), 'as git checkout does it')
  t.is(await read(drive, '/d/untouched'), 'edited')
})

test('a file comes back into a parent that was deleted, created again or renamed', async (t) => {
  const { drive, wait } = await openDrive(t, ['/a/b/one', '/a/b/two', '/a/b/three', '/m/file'])
  await drive.chmod('/a/b', 0o710)
  await removeTree(drive, '/a')
  t.alike(await listed(drive, '/a/b'), ['/a/b/ 3'])
  t.alike(await listed(drive, '/a/b/one'), ['/a/b/one'])
  await drive.undelete('/a/b/one')
  t.is((await drive.stat('/a/b')).mode & 0o777, 0o710)
  t.alike((await listed(drive)).sort(), ['/a/b/three', '/a/b/two'])
  await drive.undelete('/a/b/two')
  t.is((await drive.undelete('/a')).files, 1)

  wait(HOUR)
  await drive.rm('/m/file')
  await drive.rename('/m', '/moved')
  t.alike(await listed(drive), ['/moved/file'])
  await drive.undelete('/moved/file')
  t.is(await read(drive, '/moved/file'), '/m/file')
})

test('both versions of a folder that was deleted twice can be restored', async (t) => {
  const { drive } = await openDrive(t, ['/d/first'])
  await removeTree(drive, '/d')
  await create(drive, ['/d/second'])
  await removeTree(drive, '/d')
  t.alike(await listed(drive), ['/d/ 1', '/d/ 1'])
  t.is((await drive.undelete('/d')).hasOlder, true)
  t.alike(await filesIn(drive, ''), ['/d/second'])
  t.alike(await listed(drive), ['/d/first'])
  await drive.undelete('/d/first')
  t.alike(await filesIn(drive, ''), ['/d/first', '/d/second'])
})

test('a deleted file stays listed when another document of its name is deleted', async (t) => {
  const { drive, wait } = await openDrive(t, [])
  for (const text of ['first', 'second']) {
    wait(HOUR)
    await drive.fs.writeFile('/scan', text)
    await drive.sync()
    await drive.rm('/scan')
    await drive.sync()
  }
  const { entries } = await drive.trash('/')
  t.alike(
    entries.map(({ bytes }) => bytes),
    [6, 5],
  )
  await drive.undelete('/scan', { deletedMs: entries[1].timeMs })
  t.is(await drive.fs.readFile('/scan', 'utf8'), 'first')
  t.alike(
    (await drive.trash('/')).entries.map(({ bytes }) => bytes),
    [6],
  )
})

test('a file that was replaced by a rename needs --to or --force', async (t) => {
  const { drive } = await openDrive(t, ['/a', '/b', '/taken'])
  await drive.rename('/b', '/a')
  t.alike(await listed(drive), [])
  t.alike(
    (await drive.trash('/', { all: true })).entries.map((e) => [e.isReplaced, e.existsAgain]),
    [[true, true]],
  )
  t.is(await errnoOf(drive.undelete('/a')), 'EEXIST')
  t.is(await errnoOf(drive.undelete('/a', { to: '/taken' })), 'EEXIST')
  await drive.undelete('/a', { to: '/new/place' })
  t.alike([await read(drive, '/a'), await read(drive, '/new/place')], ['/b', '/a'])
  await drive.undelete('/a', { force: true })
  t.is(await read(drive, '/a'), '/a')
})

test('temporary files are hidden, and files with similar names are not', async (t) => {
  const temporary = ['.a.txt.swp', '.a.swx', '4913', 'a~', '#a#', '.#a', '.~lock.a.odt#', 'lu4711x9k2.tmp']
  temporary.push('.goutputstream-X1Y2Z3', '.a.iso.Xy3Fq9', '.git/index.lock', '.git/refs/heads/main.lock')
  temporary.push('notes-journal', 'x.db-wal', '.dfs-copy-00ff', '.dfs-uploads/part', '.git/config')
  const ordinary = ['Cargo.lock', '.env.backup', 'travel-journal', 'work-journal', 'movie.swf', '#1', 'a.tmp']
  const paths = [...temporary, ...ordinary].map((name) => `/${name}`)
  const { drive } = await openDrive(t, [...paths, '/work'])
  await drive.fs.writeFile('/notes', 'SQLite format 3\0')
  for (const path of paths) await drive.rm(path)
  t.alike(await listed(drive), ordinary.map((name) => `/${name}`).reverse())
  t.alike(await listed(drive, '/', { all: true }), paths.reverse())
  t.alike(await listed(drive, '/.git'), ['/.git/config'])
})

test("the files of a work tree are the user's, even inside a git directory or a folder named like one", async (t) => {
  const trees = ['/bare.git/main', '/bare.git/worktrees/mine', '/clone.git', '/p/.git/trees/side']
  const own = trees.flatMap((tree) => ['uv.lock', 'testall', 'src/tmp_obj_1'].map((name) => `${tree}/${name}`))
  const doubtful = trees.map((tree) => `${tree}/logs/app.lock`)
  const ofGit = [
    'HEAD.lock',
    'tA3bc9Z',
    'worktrees/main/index.lock',
    'modules/a/refs/heads/b.lock',
    'objects/ab/tmp_obj_1',
  ]
  const locks = ofGit.map((path) => `/bare.git/${path}`)
  const links = trees.map((tree) => `${tree}/.git`)
  const { drive, wait } = await openDrive(t, [...own, ...doubtful, ...locks, ...links])
  for (const path of [...own, ...doubtful, ...locks]) await drive.rm(path)
  t.alike((await listed(drive)).sort(), [...own, ...doubtful].sort())

  for (const path of own) await drive.undelete(path)
  wait(HOUR)
  for (const tree of trees) await removeTree(drive, tree)
  for (const tree of trees) await drive.undelete(tree)
  t.alike(await filesIn(drive, ''), [...own, ...links].sort(), 'a deleted work tree comes back with them')
})

test('a journal comes back only if it was deleted along with its database', async (t) => {
  const { drive } = await openDrive(t, ['/finished/x.db', '/crashed/x.db', '/crashed/x.db-journal', '/busy/x.db'])
  await create(drive, ['/finished/x.db-journal', '/busy/x.db-journal'])
  for (const path of ['/finished/x.db-journal', '/crashed/x.db-journal', '/busy/x.db']) await drive.rm(path)
  for (const path of ['/finished', '/crashed', '/busy']) {
    await removeTree(drive, path)
    await drive.undelete(path)
  }
  const expected = ['/busy/x.db', '/busy/x.db-journal', '/crashed/x.db', '/crashed/x.db-journal', '/finished/x.db']
  t.alike(await filesIn(drive, ''), expected)
})

test('a lock that git released between two deletions does not come back', async (t) => {
  const { drive } = await openDrive(t, ['/repo/file', '/repo/.git/HEAD'])
  await create(drive, ['/repo/.git/index.lock'])
  for (const path of ['/repo/file', '/repo/.git/index.lock', '/repo']) await removeTree(drive, path)
  await drive.undelete('/repo')
  t.alike(await filesIn(drive, ''), ['/repo/.git/HEAD', '/repo/file'])
})

const GIT = ['/p/.git/HEAD', '/p/.git/objects/ab/c', '/p/.git/refs/heads/main']
/** The files that stay, of which the program writes the last, and those that it removes. */
const UNITS: Record<string, { top: string; stay: string[]; removed: string[] }> = {
  git: { top: '/p/.git', stay: GIT, removed: ['/p/.git/MERGE_HEAD', '/p/.git/MERGE_MSG'] },
  Mercurial: { top: '/p/.hg', stay: ['/p/.hg/requires', '/p/.hg/store/data'], removed: ['/p/.hg/store/journal'] },
  LevelDB: { top: '/p/db', stay: ['/p/db/CURRENT', '/p/db/LOCK', '/p/db/MANIFEST'], removed: ['/p/db/3.log'] },
  SQLite: { top: '/p/x.db-wal', stay: ['/p/x.db'], removed: ['/p/x.db-wal'] },
}

for (const [program, { top, stay, removed }] of Object.entries(UNITS)) {
  test(`files that ${program} has removed come back only on request`, async (t) => {
    const { drive, wait } = await openDrive(t, [...stay, '/p/notes'])
    for (const path of removed) await drive.fs.writeFile(path, Buffer.alloc(8))
    wait(HOUR)
    await drive.fs.writeFile(stay.at(-1)!, 'SQLite format 3\0')
    for (const path of removed) await drive.rm(path)
    wait(20 * SECOND)
    await drive.rm('/p/notes')
    for (const force of [false, true]) {
      t.alike((await drive.undelete('/p', { force })).leftAlone, [top])
      t.alike(await filesIn(drive, ''), [...stay, '/p/notes'].sort())
    }
    await drive.undelete(top, { force: true })
    t.alike(await filesIn(drive, ''), [...stay, ...removed, '/p/notes'].sort())
  })

  test(`an interrupted deletion of the files of ${program} is undone`, async (t) => {
    const lost = removed.slice(-1)
    const { drive } = await openDrive(t, [...stay, ...lost, '/p/notes'])
    for (const path of [...lost, '/p/notes']) await drive.rm(path)
    t.absent((await drive.undelete('/p')).leftAlone)
    t.alike(await filesIn(drive, ''), [...stay, ...lost, '/p/notes'].sort())
  })
}

test('the end of a rebase is not the latest deletion, even if git wrote nothing', async (t) => {
  const { drive, wait } = await openDrive(t, [...GIT, '/p/notes', '/p/.git/rebase-merge/onto'])
  await drive.rm('/p/notes')
  wait(HOUR)
  await removeTree(drive, '/p/.git/rebase-merge')
  await drive.undelete('/p')
  await t.exception(drive.undelete('/p/.git'), /--force/)
  t.alike(await filesIn(drive, ''), [...GIT, '/p/notes'])
  t.is((await drive.undelete('/p/.git/rebase-merge')).files, 1)
})

test('a deleted folder comes back without the files that were removed before its last write', async (t) => {
  const earlier = ['/d/db-wal', ...Array.from({ length: 20 }, (_, n) => `/d/old${n}`)]
  const { drive, wait } = await openDrive(t, ['/d/db', ...earlier])
  for (const path of earlier) await drive.rm(path)
  wait(500)
  await drive.fs.writeFile('/d/db', 'another database')
  await drive.sync()
  wait(8000)
  await removeTree(drive, '/d')
  t.is((await drive.undelete('/d')).hasOlder, true)
  t.alike(await filesIn(drive, ''), ['/d/db'])
})

test('a write-ahead log does not come back beside a database that has changed since its removal', async (t) => {
  for (const how of ['write', 'rename']) {
    const { drive } = await openDrive(t, ['/d/db', '/d/db-wal', '/other'])
    await drive.rm('/d/db-wal')
    await (how === 'write' ? drive.fs.writeFile('/d/db', 'another') : drive.rename('/other', '/d/db'))
    await drive.sync()
    await removeTree(drive, '/d')
    await drive.undelete('/d')
    t.alike(await filesIn(drive, '/d'), ['/d/db'], how)
  }
})

test('a deleted repository comes back without a rebase that had ended before a commit', async (t) => {
  const { drive, wait } = await openDrive(t, [...GIT, ...numbered('/p/.git/rebase-merge', 12)])
  await removeTree(drive, '/p/.git/rebase-merge')
  wait(10 * SECOND)
  await create(drive, ['/p/.git/index'])
  await removeTree(drive, '/p')
  await drive.undelete('/p')
  t.alike(await filesIn(drive, ''), [...GIT, '/p/.git/index'].sort())
})

test('names that are long or not UTF-8 stay as they are', async (t) => {
  const { drive } = await openDrive(t)
  const dir = Buffer.from(`/\xff\n${'x'.repeat(253)}`, 'latin1')
  const file = Buffer.concat([dir, dir])
  await drive.mkdir(dir)
  await drive.symlink('nowhere', file)
  await drive.rm(dir, { recursive: true })
  t.alike((await drive.trash(file)).entries[0].path, file)
  await drive.undelete(dir)
  t.alike(await drive.readlink(file), Buffer.from('nowhere'))
})

test('a listing can be limited by count, time and path', async (t) => {
  const { drive, wait } = await openDrive(t, ['/a', '/b/1', '/b/2', '/bb', '/c'])
  for (const path of ['/a', '/b', '/bb', '/c']) {
    await removeTree(drive, path)
    wait(SECOND)
  }
  const { entries, hasMore } = await drive.trash('/', { limit: 3 })
  t.alike([entries.map((e) => e.files), hasMore], [[1, 1, 2], true])
  t.is((await drive.trash('/', { limit: 4 })).hasMore, false)
  t.alike(await listed(drive, '/', { untilMs: entries[2].timeMs - 1 }), ['/a'])
  t.alike(await listed(drive, '/b'), ['/b/ 2'])
})

test('requests that cannot be met are refused', async (t) => {
  const { drive } = await openDrive(t, ['/d/file', '/gone', '/was-a-file'])
  await drive.rm('/gone')
  await drive.rm('/was-a-file')
  await drive.mkdir('/was-a-file')
  for (const path of ['/never', '/d', '/d/file']) t.is(await errnoOf(drive.undelete(path)), 'ENOENT', path)
  t.is(await errnoOf(drive.undelete('/was-a-file')), 'EEXIST')
  t.is(await errnoOf(drive.undelete('/gone', { to: '/', force: true })), 'EISDIR')
  t.is(await errnoOf(drive.undelete('/gone', { to: '/d/file/x' })), 'ENOTDIR')
  t.is(await errnoOf(drive.undelete('/gone', { signal: AbortSignal.abort() })), 'EINTR')
  t.is(await errnoOf(drive.trash('/never')), 'ENOENT')
  t.is(await errnoOf(drive.trash('/', { limit: 1e6 })), 'EINVAL')
  await drive.setConfig('retention', '0')
  t.alike(await drive.trash(), { fromMs: null, entries: [], hasMore: false })
  t.is(await errnoOf(drive.undelete('/gone')), 'EINVAL')
  await drive.setConfig('retention', '30d')
  t.alike(await listed(drive), [], 'turning history off has emptied the trash')
})

test('a deletion whose beginning has expired is reported as incomplete', async (t) => {
  const { drive, wait } = await openDrive(t, ['/d/a', '/d/b'])
  await drive.rm('/d/a')
  wait(500)
  await removeTree(drive, '/d')
  for (let step = 1; step <= 60; step++) {
    wait(12 * HOUR - (step === 60 ? 250 : 0))
    await drive.retention.sweep()
  }
  const { files, mayBeIncomplete } = await drive.undelete('/d')
  t.alike([files, mayBeIncomplete], [1, true])
})

test('a large deletion is one entry, and an interrupted restore can be finished', async (t) => {
  const count = IS_LONG ? 100_000 : 1500
  const { drive } = await openDrive(t, ['/d/'])
  for (let i = 0; i < count; i++) await drive.symlink('x', `/d/${i}`)
  await removeTree(drive, '/d')
  t.alike(await listed(drive), [`/d/ ${count}`])
  const abort = new AbortController()
  const stopped = drive.undelete('/d', { signal: abort.signal }, ({ done }) => void (done === 500 && abort.abort()))
  t.is(await errnoOf(stopped), 'EINTR')
  t.is((await drive.trash('/', { limit: 10 })).hasMore, true)
  await drive.undelete('/d')
  t.is((await filesIn(drive, '')).length, count)
})

test('with strong order, one device undoes the deletion of another', async (t) => {
  const [a, b] = await orderedDrives(t, 2)
  await a.setConfig('retention', '30d')
  await create(a, ['/d/sub/file'])
  await removeTree(a, '/d')
  await b.mkdir('/caught-up')
  t.alike(
    (await b.trash()).entries.map((e) => [String(e.path), e.files, e.isThisDevice]),
    [['/d', 1, false]],
  )
  await b.undelete('/d')
  await b.sync()
  await a.mkdir('/caught-up-too')
  t.is((await a.stat('/d/sub/file')).size, 11)
})

test('the recursive log shows what happened below a folder, also in deleted folders', async (t) => {
  const { drive, wait } = await openDrive(t, ['/d/sub/a', '/elsewhere/b'])
  const log = async (path: string, limit?: number): Promise<string[]> =>
    (await drive.versions(path, { recursive: true, limit })).events.map(
      (e) => `${e.what} ${e.path.toString()}${e.from ? ` from ${e.from.toString()}` : ''}`,
    )
  await drive.fs.writeFile('/d/sub/a', 'more', { flag: 'a' })
  await create(drive, ['/elsewhere/c'])
  wait(SECOND)
  await drive.rename('/elsewhere/b', '/d/sub/b')
  await drive.rename('/d/sub/b', '/d/b')
  await removeTree(drive, '/d/sub')
  const expected = ['deleted /d/sub', 'deleted /d/sub/a', 'renamed /d/b from /d/sub/b']
  expected.push('renamed /d/sub/b from /elsewhere/b', 'written /d/sub/a')
  t.alike(await log('/d', 5), expected)
  t.alike(await log('/d/sub'), [...expected, 'created /d/sub/a', 'created /d/sub'])
  t.alike((await log('/')).slice(0, 4), expected.slice(0, 4))
  t.alike(await log('/elsewhere/c'), ['created /elsewhere/c'])
  t.is(await errnoOf(log('/never')), 'ENOENT')
})

test('removing a snapshot leaves nothing in the trash or the log', async (t) => {
  const { drive, wait } = await openDrive(t, ['/d/file'])
  await drive.createSnapshot('s')
  const atMs = drive.clock.nowMs()
  wait(SECOND)
  await drive.removeSnapshot('s')
  t.alike(await listed(drive, '/', { all: true }), [])
  for (const recursive of [false, true]) {
    const { events } = await drive.versions('/', { recursive })
    t.alike(
      events.filter((e) => e.path.includes('.dfs')),
      [],
    )
  }
  t.is((await drive.restore('/', { atMs })).files, 0)
})
