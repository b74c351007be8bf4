import { randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { Instant } from '../../lib/history/snapshots/instant.js'
import { TreeClone } from '../../lib/history/snapshots/tree-clone.js'
import { ELSEWHERE } from '../../lib/store/chunk-table.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { treeSealer } from '../../lib/tree/sealer.js'
import { namesIn } from '../helpers/http.js'
import { orderedDrives } from '../helpers/quorum.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { describeTree, linkedInodes, newDrive, writeFiles } from '../helpers/snapshots.js'
import { until } from '../helpers/until.js'

const SNAPSHOT = '/.dfs/snapshots/s'
const XATTR = Buffer.from('user.color')

async function fill(drive: Drive): Promise<void> {
  await writeFiles(drive, { '/a/b/large': randomBytes(600_000), '/a/small': 'small', '/a/empty': '', '/top': 'top' })
  await drive.mkdir('/a/nothing', { mode: 0o700 })
  await drive.link('/a/small', '/a/b/linked')
  await drive.symlink('../top', '/a/symlink')
  await drive.setXattr('/a/small', XATTR, Buffer.from('red'))
  await drive.setXattr('/a', XATTR, Buffer.from('blue'))
  await drive.chmod('/top', 0o4751)
  await drive.chown('/a/empty', 12, 34)
  await drive.fs.truncate('/top', 3_000_000)
  for (const path of ['/a/b', '/a/empty', '/a/small', '/a/symlink']) await drive.utimes(path, 1000, 1_234_567)
  await drive.sync()
}

function manyFiles(count: number): Record<string, string> {
  return Object.fromEntries(Array.from({ length: count }, (_, i) => [`/many/${i % 3}/${i}`, `file ${i}`]))
}

test('a snapshot preserves everything, copies no data, and needs no history', async (t) => {
  const drive = await newDrive(t)
  await fill(drive)
  const before = await describeTree(drive)
  const chunks = drive.chunks.last
  const snapshot = await drive.createSnapshot('s')
  t.is(drive.chunks.last, chunks)
  t.alike([snapshot.name, snapshot.path.toString(), snapshot.files, snapshot.bytes], ['s', '/', 6, 3_600_005])
  t.alike(await drive.snapshots(), [snapshot])
  t.alike(await describeTree(drive), before, 'the drive does not list .dfs')
  t.is((await drive.locality('/')).files, 5)

  await drive.fs.writeFile('/top', 'changed')
  await drive.rm('/a', { recursive: true })
  await drive.gc(undefined, { keepHistory: false })
  t.alike(await describeTree(drive, SNAPSHOT), before)
  await drive.createSnapshot('second')
  t.alike(await codeOf(() => drive.stat('/.dfs/snapshots/second/.dfs')), 'ENOENT')

  await drive.removeSnapshot('s')
  t.alike(await namesIn({ drive }, '/.dfs/snapshots'), ['second'])
  t.ok((await drive.gc(undefined, { keepHistory: false })).chunksDropped > 0, 'removing it frees its data')
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('a snapshot of a path has only that path', async (t) => {
  const drive = await newDrive(t)
  await fill(drive)
  t.is((await drive.createSnapshot('s', { path: 'a//b/' })).path.toString(), '/a/b')
  await drive.createSnapshot('file', { path: '/a/small' })
  const paths = async (top: string) => (await describeTree(drive, top)).map((line) => line.split(' ')[0])
  t.alike(await paths(SNAPSHOT), ['/a', '/a/b', '/a/b/large', '/a/b/linked'])
  t.alike(await paths('/.dfs/snapshots/file'), ['/a', '/a/small'])
})

test('invalid requests are refused and leave nothing behind', async (t) => {
  const drive = await newDrive(t)
  await fill(drive)
  await drive.createSnapshot('s')
  const inodes = linkedInodes(drive)
  for (const name of ['', '.', '..', 'a/b', 'a\0', 'a\n', '\ud800', 'x'.repeat(129)])
    t.is(await codeOf(() => drive.createSnapshot(name)), 'EINVAL')
  const paths = { '/missing': 'ENOENT', '/top/x': 'ENOTDIR', '/a/symlink/x': 'ENOTDIR', '/a/..': 'EINVAL' }
  for (const [path, code] of Object.entries({ ...paths, [SNAPSHOT]: 'EINVAL' }))
    t.is(await codeOf(() => drive.createSnapshot('other', { path })), code)
  t.is(await codeOf(() => drive.createSnapshot('s')), 'EEXIST')
  t.is(await codeOf(() => drive.removeSnapshot('other')), 'ENOENT')
  t.is(linkedInodes(drive), inodes)

  const twice = await Promise.all([1, 2].map(() => codeOf(() => drive.createSnapshot('twice'))))
  t.alike(twice.sort(), ['EEXIST', 'none'])
  const removals = await Promise.all([1, 2].map(() => codeOf(() => drive.removeSnapshot('twice'))))
  t.alike(removals.sort(), ['ENOENT', 'none'])
  t.is(linkedInodes(drive), inodes)
})

test('no call of the API changes a snapshot', async (t) => {
  const drive = await newDrive(t)
  await drive.setConfig('retention', '30d')
  await fill(drive)
  await drive.createSnapshot('s')
  const before = await describeTree(drive, SNAPSHOT)
  const file = `${SNAPSHOT}/a/b/large`
  await drive.symlink(file, '/pointer')
  const whole = { data: Buffer.from('x'), mtimeMs: 0, xattrs: [] }
  const changes: (() => Promise<unknown>)[] = [
    ...['w', 'a', 'r+'].flatMap((flags) => [file, '/pointer'].map((path) => () => drive.open(path, flags))),
    ...[`${SNAPSHOT}/new`, '/.dfs/snapshots/new', '/.dfs/new'].flatMap((path) => [
      () => drive.open(path, 'w'),
      () => drive.mkdir(path),
      () => drive.symlink('x', path),
      () => drive.link('/top', path),
      () => drive.rename('/top', path),
      () => drive.createUnnamed(path),
      () => drive.placeWhole(path, whole, 'create'),
    ]),
    ...[file, `${SNAPSHOT}/a/nothing`, SNAPSHOT, '/.dfs/snapshots', '/.dfs'].flatMap((path) => [
      () => drive.rm(path, { recursive: true }),
      () => drive.rename(path, '/out'),
      () => drive.chmod(path, 0o777),
      () => drive.chown(path, 1, 1),
      () => drive.utimes(path, 1, 1),
      () => drive.setXattr(path, XATTR, Buffer.from('x')),
    ]),
    () => drive.link(file, '/out'),
    () => drive.rename('/top', file),
    () => drive.rename('/a/nothing', `${SNAPSHOT}/a/nothing`),
    () => drive.placeWhole(file, whole, 'replace'),
    () => drive.restore('/top', { atMs: Date.now(), to: file, force: true }),
    async () => {
      const handle = await drive.open(file)
      await handle.truncate(0).finally(() => handle.close())
    },
  ]
  for (const change of changes) t.is(await codeOf(change), 'EROFS', String(change).split('\n')[0])
  t.alike(await describeTree(drive, SNAPSHOT), before)
})

test('a clone shows one instant, with unflushed writes, whatever happens afterwards', async (t) => {
  const drive = await newDrive(t)
  await fill(drive)
  const open = await drive.open('/a/b/large', 'r+')
  await open.truncate(400_000)
  await open.write(100, Buffer.from('not flushed'))
  await open.write(500_000, Buffer.from('after a hole'))
  void drive.files.punch(drive.tree.get((await open.stat()).ino)!, 200_000, 300_000)
  const instant = new Instant(drive, treeSealer(drive.keys))
  t.teardown(() => instant.close(), { order: -2 })
  const before = await describeTree(drive)

  await open.write(100, Buffer.from('later'))
  await open.close()
  await drive.chmod('/top', 0o600)
  await drive.rename('/a/b', '/moved')
  await drive.rm('/a', { recursive: true })
  await drive.rm('/moved', { recursive: true })
  await writeFiles(drive, { '/a/newer': 'newer', '/top': 'replaced' })
  await drive.gc(undefined, { keepHistory: false })

  await new TreeClone(drive, instant, []).run(ROOT_INO, Buffer.from('clone'), () => {})
  instant.close()
  await drive.gc(undefined, { keepHistory: false })
  t.alike(await describeTree(drive, '/clone'), before)
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('a clone fails if a file loses contents that only other devices had', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/remote': randomBytes(5000) })
  await drive.sync()
  drive.chunks.move(drive.chunks.last, ELSEWHERE, 0)
  const instant = new Instant(drive, treeSealer(drive.keys))
  t.teardown(() => instant.close(), { order: -2 })
  const clone = (name: string) => new TreeClone(drive, instant, []).run(ROOT_INO, Buffer.from(name), () => {})
  t.is(await codeOf(() => clone('unchanged')), 'none')
  await drive.rm('/remote')
  t.is(await codeOf(() => clone('changed')), 'EBUSY')
})

test('a cancellation or a crash leaves no part of a snapshot', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, manyFiles(400))
  await drive.createSnapshot('first', { path: '/many/0/0' })
  const inodes = linkedInodes(drive)
  const crashed = scratchDir(t)
  const cancel = new AbortController()
  const creating = drive.createSnapshot('s', { signal: cancel.signal }, ({ done }) => {
    if (done < 200 || cancel.signal.aborted) return
    drive.journal.commit()
    cpSync(drive.dir, crashed, { recursive: true })
    cancel.abort()
  })
  t.is(await codeOf(() => creating), 'EINTR')
  t.is(linkedInodes(drive), inodes)

  const restarted = await Drive.open(crashed)
  t.teardown(() => restarted.close(), { order: -1 })
  t.alike(await namesIn({ drive: restarted }, '/.dfs'), ['snapshots'])
  t.alike(await namesIn({ drive: restarted }, '/.dfs/snapshots'), ['first'])
  await until('the leftovers are gone', () => linkedInodes(restarted) === inodes)
  t.is((await restarted.createSnapshot('s')).files, 400)
})

test('a drive keeps its own /.dfs', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/.dfs/snapshots/mine': 'mine' })
  t.is(await codeOf(() => drive.createSnapshot('s')), 'EEXIST')
  t.alike(await drive.snapshots(), [])
  t.is(await codeOf(() => drive.removeSnapshot('mine')), 'ENOENT')
  t.alike(await namesIn({ drive }), ['.dfs'])
  await drive.rename('/.dfs', '/renamed')
  t.is((await drive.createSnapshot('s')).files, 1)
})

test('with strong order, a snapshot appears on all devices and is read-only there', async (t) => {
  const [a, b] = await orderedDrives(t, 2)
  await fill(a)
  await writeFiles(a, manyFiles(150))
  await a.sync()
  const snapshot = await a.createSnapshot('s')
  t.alike(await describeTree(a, SNAPSHOT), await describeTree(a))
  await until('the snapshot arrives', async () => (await b.snapshots()).length === 1)
  t.alike(await b.snapshots(), [snapshot])
  t.alike(await b.stat(`${SNAPSHOT}/a/b`).then(({ mtimeMs }) => mtimeMs), 1_234_567)
  t.is(await codeOf(() => b.rm(`${SNAPSHOT}/top`)), 'EROFS')
  await b.removeSnapshot('s')
  await until('the removal arrives', async () => (await a.snapshots()).length === 0)
  t.alike((await b.fsck()).problems, [])
})
