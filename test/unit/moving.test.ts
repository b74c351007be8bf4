/** Moves whose evidence is incomplete, or becomes stale while they run. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { chmodSync, closeSync, linkSync, openSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { fail } from '../../lib/errors.js'
import { roomCheck } from '../../lib/transfer/room.js'
import { ACL_DEFAULT } from '../../lib/tree/acl.js'
import { Group } from '../helpers/group.js'
import { driveFiles, localFiles, moveIn, plant, updateCopy } from '../helpers/moving.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { newDrive } from '../helpers/snapshots.js'
import { until } from '../helpers/until.js'

const PACKED = {
  HEAD: 'ref: refs/heads/main\n',
  'packed-refs': '1 refs/heads/main\n',
  'refs/tags/v1': '1',
  'objects/1': '1',
}
const ADVANCED = { ...PACKED, 'refs/heads/main': '2', 'objects/2': '2' }
const DATABASE = { 'app/db': 'SQLite format 3\0', 'app/db-wal': 'rows' }

test('a source that is opened under another path during the move is kept, with its journal', async (t) => {
  const [drive, source, other] = [await newDrive(t), plant(scratchDir(t), DATABASE), join(scratchDir(t), 'other')]
  linkSync(join(source, 'app/db'), other)
  let fd: number | undefined
  t.teardown(() => closeSync(fd!))
  t.alike(await moveIn(drive, [source], { before: () => (fd ??= openSync(other, 'a')) }), ['in-use', 'in-use'])
  t.alike(localFiles(source), DATABASE)
})

test('a move does not replace a file that appears at the last moment', async (t) => {
  const [drive, source] = [await newDrive(t), plant(scratchDir(t), { file: 'moved' })]
  await moveIn(drive, [source], { before: (call) => call === 'rename' && drive.fs.writeFile('/file', 'other') })
  t.alike(await driveFiles(drive), { file: 'other' })
  t.alike(localFiles(source), { file: 'moved' })
})

test('a source is kept if it or its copy changes after they were compared', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  const files = { edited: 'old', overwritten: 'old', deleted: 'old' }
  await moveIn(drive, [plant(dir, files)])
  const before = async (call: string): Promise<void> => {
    if (call !== 'rename') return
    plant(dir, { edited: 'new' }, 2000)
    await drive.fs.writeFile('/overwritten', 'new')
    await drive.rm('/deleted')
  }
  await moveIn(drive, [plant(dir, { ...files, added: 'added' })], { before })
  t.alike(localFiles(dir), { ...files, edited: 'new' })
})

test('a destination that changes during the copy is not replaced', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  await moveIn(drive, [plant(dir, { f: 'old' })])
  const before = (call: string): unknown => call === 'mkdir' && drive.fs.writeFile('/f', 'edited')
  await moveIn(drive, [plant(dir, { f: 'newer' }, 2000)], { replaces: true, before })
  t.alike([await driveFiles(drive), localFiles(dir)], [{ f: 'edited' }, { f: 'newer' }])
})

test('a source is kept if another source replaces its copy', async (t) => {
  const drive = await newDrive(t)
  const older = plant(scratchDir(t), { f: 'older', same: 'same' })
  const newer = plant(scratchDir(t), { f: 'newer', same: 'same' }, 2000)
  t.alike(await moveIn(drive, [older, newer], { replaces: true }), ['differs'])
  t.alike([localFiles(older), localFiles(newer)], [{ f: 'older' }, {}])
  t.alike(await driveFiles(drive), { f: 'newer', same: 'same' })
})

test('repositories that differ only by a loose ref are not mixed', async (t) => {
  const drive = await newDrive(t)
  for (const [target, first, second] of [
    ['/a', PACKED, ADVANCED],
    ['/b', ADVANCED, PACKED],
  ] as const) {
    await moveIn(drive, [plant(scratchDir(t), first)], { target })
    const source = plant(scratchDir(t), second, 2000)
    t.alike(await moveIn(drive, [source], { target, replaces: true }), ['differs'])
    t.alike([await driveFiles(drive, target), localFiles(source)], [first, second])
  }
})

test('the move of a repository continues after an interruption at any of its files', async (t) => {
  const drive = await newDrive(t)
  for (const step of Object.keys(ADVANCED).keys()) {
    const [source, target] = [plant(scratchDir(t), ADVANCED), `/${step}`]
    let left = step
    const before = (call: string): void => {
      if (call === 'rename' && left-- === 0) throw fail('ENOSPC', 'full')
    }
    t.is(await codeOf(() => moveIn(drive, [source], { target, before })), 'ENOSPC')
    await moveIn(drive, [source], { target })
    t.alike([await driveFiles(drive, target), localFiles(source)], [ADVANCED, {}])
  }
})

test('two devices that move in while apart get one tree, and no journal beside another database', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const common = { 'd/f': 'f', 'd/e/g': 'g' }
  const one = plant(scratchDir(t), { ...common, ...DATABASE })
  const two = plant(scratchDir(t), { ...common, 'd/extra': 'extra', 'app/db': 'another database' })
  for (const dir of [one, two]) symlinkSync('f', join(dir, 'd/symlink'))
  await group.write(
    (drive) => moveIn(drive, [one]),
    (drive) => moveIn(drive, [two]),
  )
  const [drive] = group.drives
  await until('equal files have no conflict copies', async () => {
    const [top, inner] = [await drive.fs.readdir('/d'), await drive.fs.readdir('/d/e')]
    return top.length === 4 && inner.length === 1
  })
  t.alike(await driveFiles(drive, '/d'), { f: 'f', 'e/g': 'g', extra: 'extra', symlink: 'f' })
  t.alike(await driveFiles(drive, '/app'), { db: DATABASE['app/db'], 'db-wal': 'rows' })
  t.is((await drive.fs.readdir('/')).length, 3, 'only the folder of the database has a conflict copy')
})

test('a database and its journal move into an existing folder only while all devices are connected', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna] = group.drives
  const source = plant(scratchDir(t), { ...DATABASE, 'app/other': 'other' })
  await group.apart()
  t.is((await moveIn(anna, [`${source}/app/`])).length, 2)
  t.alike([localFiles(source), await driveFiles(anna, '/')], [DATABASE, { other: 'other' }])
  await group.together()
  await until('the database moves', async () => (await moveIn(anna, [`${source}/app/`])).length === 0)
  t.alike(await driveFiles(anna, '/'), { db: DATABASE['app/db'], 'db-wal': 'rows', other: 'other' })
})

test('a move that may not list the devices keeps only the database', async (t) => {
  const [drive, source] = [await newDrive(t), plant(scratchDir(t), { ...DATABASE, 'app/other': 'other' })]
  drive.devices = () => Promise.reject(fail('EACCES', 'the token is limited to a folder'))
  await moveIn(drive, [`${source}/app/`])
  t.alike([localFiles(source), await driveFiles(drive, '/')], [DATABASE, { other: 'other' }])
})

test('new folders keep their modes and times, and inherit no ACL', async (t) => {
  const [drive, source] = [await newDrive(t), plant(scratchDir(t), { 'd/e/f': 'f' })]
  const entries = ['01000700ffffffff', '02000700d2040000', '04000000ffffffff', '10000700ffffffff', '20000000ffffffff']
  await drive.setXattr('/', ACL_DEFAULT, Buffer.from(`02000000${entries.join('')}`, 'hex'))
  utimesSync(join(source, 'd'), 1000, 1000)
  chmodSync(join(source, 'd'), 0o750)
  t.alike(await moveIn(drive, [join(source, 'd')]), [])
  for (const path of ['/d', '/d/e', '/d/e/f']) t.alike(await drive.listXattrs(path), [], path)
  const { mode, mtimeMs } = await drive.stat('/d')
  t.alike([mode & 0o7777, mtimeMs], [0o750, 1_000_000])
})

test('a file that is only named like a journal moves on its own', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  await moveIn(drive, [plant(dir, { work: 'old' })])
  t.alike(await moveIn(drive, [plant(dir, { work: 'newer', 'work-journal': 'Dear diary' })]), ['differs'])
  t.alike(await driveFiles(drive), { work: 'old', 'work-journal': 'Dear diary' })
})

test('a move keeps its files although a disconnected device has removed or overwritten their copies', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  const databases = { ...DATABASE, 'app/closed': DATABASE['app/db'] }
  const files = { 'd/removed': 'removed', 'd/empty': '', 'e/edited': 'old', 'both/f': 'f', ...databases }
  const [first, second, third] = [1, 2, 3].map(() => {
    const dir = plant(scratchDir(t), files)
    symlinkSync('removed', join(dir, 'd/link'))
    symlinkSync('f', join(dir, 'both/link'))
    return dir
  })
  await moveIn(bert, [first])
  await group.settled()
  await until('the contents have arrived', async () => (await anna.status()).chunks.owed === 0)
  await group.write(
    async () => {
      await anna.rm('/d', { recursive: true })
      await anna.fs.writeFile('/e/edited', 'new')
      t.alike(await moveIn(anna, [join(second, 'both')]), [])
    },
    () => moveIn(bert, [third]),
  )
  t.alike(localFiles(third), databases)
  t.alike(await driveFiles(anna, '/d'), { removed: 'removed', empty: '', link: 'removed' })
  t.alike(Object.values(await driveFiles(anna, '/e')).sort(), ['new', 'old'])
  t.alike(await driveFiles(anna, '/both'), { f: 'f', link: 'f' })
  t.is((await anna.stat('/both/f')).mtimeMs, 1_000_000)
  await until('the databases move once the devices are in sync', async () => (await moveIn(bert, [third])).length === 0)
  t.alike(localFiles(third), {})
})

test('an update replaces no local file that is open for writing, and leaves its journal', async (t) => {
  const [drive, files] = [await newDrive(t), { ...DATABASE, log: 'old' }]
  const dir = plant(scratchDir(t), files)
  await moveIn(drive, [plant(scratchDir(t), { 'app/db': `${DATABASE['app/db']}new`, log: 'new' }, 2000)])
  const fds = [openSync(join(dir, 'app/db'), 'r+')]
  t.teardown(() => fds.forEach((fd) => closeSync(fd)))
  const openDuringCopy = (): unknown => fds.push(openSync(join(dir, 'log'), 'a'))
  t.alike(await updateCopy(drive, dir, openDuringCopy), ['in-use', 'in-use'])
  t.alike(localFiles(dir), files)
})

test('a database that is named as a source moves only together with its journal', async (t) => {
  const [drive, dir] = [await newDrive(t), plant(scratchDir(t), DATABASE)]
  const both = Object.keys(DATABASE).map((name) => join(dir, name))
  for (const one of both) t.alike(await moveIn(drive, [one]), ['needed'])
  await drive.fs.writeFile('/db', 'another database')
  t.alike(await moveIn(drive, both), ['differs', 'differs'])
  t.alike(localFiles(dir), DATABASE)
  await drive.rm('/db')
  await drive.mkdir('/app')
  t.alike(await moveIn(drive, both, { target: '/app' }), [])
  t.alike([await driveFiles(drive), localFiles(dir)], [DATABASE, {}])
})

test('a file is refused in advance only if its data cannot fit', async (t) => {
  const [status, path] = [await (await newDrive(t)).status(), join(scratchDir(t), 'f')]
  const disk = { ...status.disk, freeBytes: 2 << 20, segments: 0 }
  const check = (distinctBytes: number, change?: Partial<DriveStatus>): Promise<void> => {
    const data = Buffer.alloc(17 << 20).fill(randomBytes(distinctBytes), 0, 8 << 20)
    writeFileSync(path, data)
    return roomCheck({ status: async () => ({ ...status, disk, ...change }) }, new AbortController().signal)(
      path,
      data.length,
    )
  }
  t.is(await codeOf(() => check(3 << 20)), 'ENOSPC')
  await t.execution(check(1 << 20), 'zeros and repetitions')
  await t.execution(check(3 << 20, { disk: { ...disk, segments: 2 << 20 } }), 'the store may have the contents')
  await t.execution(check(3 << 20, { cache: { ...status.cache, limitBytes: 1 } }), 'a cache passes them on')
})

test('an update sets aside journals and a newer git index, and overwrites none that was written locally', async (t) => {
  const [drive, dir] = [await newDrive(t), plant(scratchDir(t), { ...PACKED, ...DATABASE })]
  const newer = { ...ADVANCED, index: 'new', 'app/db': `${DATABASE['app/db']}new` }
  await moveIn(drive, [plant(scratchDir(t), newer, 2000)])
  for (const name of ['index', 'app/db-wal.stale']) writeFileSync(join(dir, name), 'mine')
  const expected = { ...newer, 'index.stale': 'mine', 'app/db-wal.stale': 'mine', 'app/db-wal.2.stale': 'rows' }
  await updateCopy(drive, dir)
  t.alike(localFiles(dir), expected)
  await moveIn(drive, [plant(scratchDir(t), { 'index.stale': 'theirs' }, Date.now() / 1000 + 60)])
  t.alike(await updateCopy(drive, dir), ['differs'])
  t.alike(localFiles(dir), expected)
})

test('a move and an update never mix two versions of a whole folder', async (t) => {
  const version = (mark: string) => ({ 'db/CURRENT': mark, 'db/LOCK': '', [`db/${mark}.ldb`]: mark })
  const [drive, dir] = [await newDrive(t), plant(scratchDir(t), version('1'))]
  await moveIn(drive, [plant(scratchDir(t), version('2'), 2000)])
  t.alike(await moveIn(drive, [dir]), ['differs'])
  t.alike(await moveIn(drive, [plant(scratchDir(t), { 'db/CURRENT': '3', 'db/3.ldb': '3' })]), ['differs'])
  t.alike([await driveFiles(drive), localFiles(dir)], [version('2'), version('1')])
  await updateCopy(drive, dir)
  t.alike(localFiles(dir), { ...version('2'), 'db/1.ldb.stale': '1' })
})
