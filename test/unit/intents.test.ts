/** The special cases of replaying the intent ring. intents-random.test.ts covers the ordinary ones. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { rescueStore } from '../../lib/assembly/rescue.js'
import { Drive } from '../../lib/drive.js'
import { FlushEngine } from '../../lib/file/flush.js'
import { readNote } from '../../lib/log/intents/note.js'
import { RING_START } from '../../lib/log/intents/ring.js'
import { OpBatch } from '../../lib/log/op-batch.js'
import type { Op } from '../../lib/log/ops.js'
import { Replica } from '../../lib/replica/replica.js'
import { SealPool } from '../../lib/seal/pool.js'
import { OpApplier } from '../../lib/tree/apply.js'
import { S_IFREG, type Inode } from '../../lib/tree/inode.js'
import { contentOf, make, OWNER } from '../helpers/cut-store.js'
import { DyingDrive } from '../helpers/dying-drive.js'
import { setKnobs } from '../helpers/knobs.js'
import { longTest } from '../helpers/long-test.js'
import { reboot } from '../helpers/reboot.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const textOf = async (d: Drive, path: string): Promise<string> => (await contentOf(d, path)).toString()
const inodeOf = (d: Drive, name: string): Inode => d.posix.lookup(d.rootIno, Buffer.from(name)) as Inode
const namesIn = async (d: Drive, path = '/'): Promise<string[]> => (await d.fs.readdir(path)).sort()
const warningOf = async (d: Drive): Promise<string | undefined> =>
  (await d.status()).warnings?.find((text) => text.includes('could not recover'))
const isNamed = (op: Op, name: string): boolean => 'parent' in op && op.name.toString() === name

/** Makes a method throw, as a bug would, for the calls that `isPoison` selects. */
function poison<T, K extends keyof T>(
  t: Assert,
  prototype: T,
  method: K,
  isPoison: (this: T, ...args: T[K] extends (...args: infer A) => unknown ? A : never) => boolean,
): void {
  const original = prototype[method] as (...args: unknown[]) => unknown
  prototype[method] = function (this: T, ...args: Parameters<typeof isPoison>) {
    if (isPoison.apply(this, args)) throw new TypeError('poison')
    return original.apply(this, args)
  } as T[K]
  t.teardown(() => void (prototype[method] = original as T[K]), { force: true })
}

/** A killed drive whose ring has the files /dir/before, /dir/poison and /dir/after. */
async function killedWithThreeFiles(t: Assert, isShared = false): Promise<DyingDrive> {
  const dying = await DyingDrive.create(t, { isShared })
  await dying.drive.mkdir('/dir')
  for (const name of ['before', 'poison', 'after']) await dying.drive.fs.writeFile(`/dir/${name}`, name)
  await dying.kill()
  return dying
}

async function checkOthersSurvive(t: Assert, d: Drive): Promise<void> {
  t.alike([await textOf(d, '/dir/before'), await textOf(d, '/dir/after')], ['before', 'after'])
  t.is(await warningOf(d), 'dfs could not recover the last changes to /dir/poison after a crash; check these files')
  t.absent(d.journal.intents.isReplayComplete)
  t.alike((await d.fsck({ data: true })).problems, [])
}

for (const isShared of [false, true]) {
  test(`an op that throws in the replay is skipped and reported (${isShared ? 'shared' : 'alone'})`, async (t) => {
    const dying = await killedWithThreeFiles(t, isShared)
    poison(t, Replica.prototype, 'redo', (op) => isNamed(op, 'poison'))
    await checkOthersSurvive(t, await dying.open())
    t.alike(await namesIn(dying.drive, '/dir'), ['after', 'before'])
    t.ok(await warningOf(await dying.restart()), 'the report outlasts a restart')
    for (const name of ['intents', 'index.db', 'index.db-wal']) t.absent(dying.read(name).includes('poison'))
  })
}

test('an op that makes the commit throw is found by committing each op', async (t) => {
  const dying = await killedWithThreeFiles(t)
  const poisoned = new WeakSet<OpBatch>()
  poison(t, OpBatch.prototype, 'add', function (op) {
    if (isNamed(op, 'poison')) poisoned.add(this)
    return false
  })
  poison(t, OpBatch.prototype, 'writeEntry', function () {
    return poisoned.has(this)
  })
  await checkOthersSurvive(t, await dying.open())
})

test('writes whose flush throws are skipped and reported', async (t) => {
  const dying = await killedWithThreeFiles(t)
  poison(t, FlushEngine.prototype, 'sealInline', (plain) => plain.toString() === 'poison')
  await checkOthersSurvive(t, await dying.open())
})

longTest('a large file whose flush keeps stopping the store is skipped in the end', async (t) => {
  const dying = await DyingDrive.create(t)
  await dying.drive.mkdir('/dir')
  for (const name of ['before', 'after']) await dying.drive.fs.writeFile(`/dir/${name}`, name)
  await (await dying.drive.open('/dir/poison', 'w')).write(0, randomBytes(5 << 20))
  poison(t, OpApplier.prototype, 'apply', (op) => op.type === 'content' && op.size > 1 << 20)
  let stops = 0
  for (await dying.restart(); dying.drive.files.dirtyBytes > 0 && stops < 6; await dying.restart()) {
    await until('the store has stopped', () => dying.drive.journal.stopped)
    stops++
  }
  t.is(stops, 2)
  await checkOthersSurvive(t, dying.drive)
})

test('a step in which one process has died is repeated, and after two it is skipped', async (t) => {
  const dying = await killedWithThreeFiles(t)
  // A disk error ends the replay without blame. The ring is then put back as a death at that moment leaves it.
  let [ring, isDeadly] = [dying.read('intents'), true]
  poison(t, Replica.prototype, 'redo', (op) => {
    if (!isDeadly || !isNamed(op, 'poison')) return false
    ring = dying.read('intents')
    throw Object.assign(new Error('died'), { code: 'SQLITE_IOERR' })
  })
  const die = async (): Promise<void> => {
    await t.exception(dying.open(), /died/)
    writeFileSync(join(dying.store, 'intents'), ring)
  }
  await die()
  const once = join(scratchDir(t), 'store')
  cpSync(dying.store, once, { recursive: true, filter: (path) => !path.includes('reserve') })
  await die()
  await checkOthersSurvive(t, await dying.open())
  isDeadly = false
  const d = await Drive.open(once)
  t.teardown(() => d.close(), { order: -1 })
  t.alike([await textOf(d, '/dir/poison'), await warningOf(d)], ['poison', undefined])
})

test('a file that lacks a skipped copy does not replace another', async (t) => {
  const dying = await DyingDrive.create(t)
  const d = dying.drive
  await d.fs.writeFile('/source', 'new')
  await d.fs.writeFile('/document', 'old')
  await d.sync()
  await d.journal.settle()
  await d.posix.copy(inodeOf(d, 'source'), 0, make(d, 'temporary'), 0, 3)
  await d.rename('/temporary', '/document')
  await dying.kill()
  poison(t, Replica.prototype, 'redo', (op) => op.type === 'content')
  t.is(await textOf(await dying.open(), '/document'), 'old')
  t.ok((await warningOf(dying.drive))?.includes('/document'))
})

test('a skipped change in a local folder is reported by the path that users know', async (t) => {
  const dying = await DyingDrive.create(t)
  await dying.drive.mkdir('/project/cache', { recursive: true })
  await dying.drive.makeLocal('/project/cache')
  const { local, anchors } = dying.drive.local.opened!
  const [{ ino }] = await anchors.list()
  await local.posix.make(ino, Buffer.from('poison'), S_IFREG | 0o644, 0, OWNER)
  await dying.kill()
  poison(t, Replica.prototype, 'redo', (op) => isNamed(op, 'poison'))
  t.ok((await warningOf(await dying.open()))?.includes(' /project/cache/poison '))
})

test('an early answer comes after its record', async (t) => {
  const dying = await DyingDrive.create(t)
  const { posix, files, journal, rootIno } = dying.drive
  // The history reads its clock for the first change, which needs a commit.
  await dying.drive.mkdir('/first')
  await dying.drive.sync()
  const rings = [dying.read('intents')]
  const answer = (): void => void rings.push(dying.read('intents'))
  const inode = await posix.make(rootIno, Buffer.from('a'), S_IFREG | 0o644, 0, OWNER, { answer })
  if (typeof inode === 'string') throw new Error(inode)
  await files.write(inode, 0, Buffer.from('text'), answer)
  await posix.rename(rootIno, Buffer.from('a'), rootIno, Buffer.from('b'), 0, OWNER, { answer, mayLag: true })
  journal.stop(new Error('killed'))
  t.is(new Set(rings.map((ring) => ring.toString('latin1'))).size, 4)
  await dying.kill()
  writeFileSync(join(dying.store, 'intents'), rings[3])
  const d = await dying.open()
  t.is(d.files.dirtyBytes, 0, 'the new name is committed with its content')
  t.is(await textOf(d, '/b'), 'text')
})

test('the replay keeps the facts of a save, and knows which files were closed', async (t) => {
  const dying = await DyingDrive.create(t, { isShared: true })
  await dying.drive.fs.writeFile('/document', 'old')
  await dying.drive.sync()
  await dying.drive.journal.settle()
  await dying.drive.fs.readFile('/document')
  await dying.drive.fs.writeFile('/temporary', 'new')
  await dying.drive.rename('/temporary', '/document')
  await dying.drive.fs.writeFile('/closed', 'whole')
  await (await dying.drive.open('/open', 'w')).write(0, Buffer.from('half'))
  const d = await dying.restart()
  const { incarnation } = d.journal
  const ops = d.log.ops(incarnation, d.log.head(incarnation).seq)
  const isClosed = (name: string): boolean[] =>
    ops.flatMap((op) => (op.type === 'content' && op.ino === inodeOf(d, name).ino ? op.facts?.isClosed === true : []))
  t.alike(['document', 'closed', 'open'].map(isClosed), [[true], [true], [false]])
  t.ok(ops.some((op) => op.type === 'rename' && op.facts?.succession?.isSave))
})

test('appends that the redo file has are not doubled', async (t) => {
  setKnobs(t, { 'synced-appends.STREAK_SYNCS': 1 })
  const dying = await DyingDrive.create(t, { isShared: true })
  const log = await dying.drive.open('/log', 'a')
  await dying.drive.sync()
  for (const line of ['1\n', '2\n', '3\n']) await log.write(0, Buffer.from(line)).then(() => log.sync())
  await log.write(0, Buffer.from('4\n'))
  t.ok(dying.drive.journal.writes.has(inodeOf(dying.drive, 'log').ino))
  await dying.restart()
  t.is(await textOf(await dying.restart(), '/log'), '1\n2\n3\n4\n')
})

test('changes that a held log has taken back survive, and those that were synced are not doubled', async (t) => {
  const dying = await DyingDrive.create(t, { isShared: true })
  const { fs, replica } = dying.drive
  await fs.writeFile('/log', '1\n')
  await dying.drive.sync()
  await dying.drive.journal.settle()
  await fs.appendFile('/log', '2\n')
  await dying.drive.sync()
  await fs.mkdir('/dir')
  await fs.writeFile('/dir/new', 'text')
  replica.localLog.hold()
  await fs.appendFile('/log', '3\n')
  t.alike(await namesIn(dying.drive), ['log'])
  await dying.restart()
  const d = await dying.restart()
  t.ok(d.replica.localLog.isHeld)
  d.replica.localLog.caughtUp()
  await d.sync()
  await dying.restart()
  t.alike([await textOf(dying.drive, '/log'), await textOf(dying.drive, '/dir/new')], ['1\n2\n3\n', 'text'])
  t.alike([dying.drive.replica.localLog.isHeld, await warningOf(dying.drive)], [false, undefined])
})

for (const end of ['resume', 'renew'] as const) {
  test(`writes that were on their way when the log was held survive a kill (${end})`, async (t) => {
    const dying = await DyingDrive.create(t, { isShared: true })
    const data = randomBytes(300_000)
    await dying.drive.fs.writeFile('/grown', 'old')
    await dying.drive.fs.writeFile('/shrunk', 'a long text')
    await dying.drive.sync()
    await dying.drive.journal.settle()
    const { files, replica, journal } = dying.drive
    const [grown, shrunk] = ['grown', 'shrunk'].map((name) => inodeOf(dying.drive, name))
    const write = (inode: Inode, at: number, text: string, isFlushed = false): void => {
      void files.write(inode, at, Buffer.from(text))
      if (isFlushed) void files.flushSmall(files.find(inode.ino)!, Infinity)
    }
    journal.intents.unblock()
    const [large, small] = ['large', 'small'].map((name) => make(dying.drive, name))
    void files.write(large, 0, data)
    files.flushSoon([files.find(large.ino)!])
    void files.truncate(shrunk, 0)
    for (const inode of [grown, shrunk, small]) {
      write(inode, 0, 'flushed', true)
      write(inode, 0, 'F')
    }
    replica.localLog.hold()
    t.ok(replica.localLog.isTakenBack(large.ino) && files.find(large.ino)!.flushes.length > 0)
    await dying.restart()
    const { localLog } = (await dying.restart()).replica
    t.ok(localLog.isHeld)
    localLog[end]()
    // With a new log, the files get new numbers, and the kill comes before their flush.
    if (end === 'resume') await dying.drive.sync()
    const d = await dying.restart()
    t.ok((await contentOf(d, '/large')).equals(data))
    for (const path of ['/grown', '/shrunk', '/small']) t.is(await textOf(d, path), 'Flushed', path)
    t.is(await warningOf(d), undefined)
    t.alike((await d.fsck({ data: true })).problems, [])
  })
}

test('a file is not skipped because kills keep interrupting its flush', async (t) => {
  setKnobs(t, { 'files.MAX_RANGES': 1 })
  const dying = await DyingDrive.create(t)
  const file = await dying.drive.open('/file', 'w')
  // No flush in the background ends before the next kill.
  const cut = Object.getOwnPropertyDescriptor(SealPool.prototype, 'cut')!
  SealPool.prototype.cut = () => new Promise(() => {})
  t.teardown(() => void Object.defineProperty(SealPool.prototype, 'cut', cut), { order: -1, force: true })
  for (const at of [0, 2]) await file.write(at, Buffer.from('ab'))
  for (let kills = 0; kills < 5; kills++) await dying.restart()
  t.alike([await textOf(dying.drive, '/file'), await warningOf(dying.drive)], ['abab', undefined])
})

test('a ring that is behind the redo file does not undo an fsync', async (t) => {
  const dying = await DyingDrive.create(t)
  const file = await dying.drive.open('/file', 'w')
  await dying.drive.sync()
  await file.write(0, Buffer.from('old'))
  const ring = dying.read('intents')
  await file.write(0, Buffer.from('new'))
  await file.sync()
  t.ok(dying.drive.journal.writes.has(inodeOf(dying.drive, 'file').ino))
  await dying.kill()
  writeFileSync(join(dying.store, 'intents'), ring)
  t.is(await textOf(await dying.open(), '/file'), 'new')
  t.absent(dying.drive.journal.intents.isReplayComplete)
})

/** Writes /f0 to /f9, of which each fills 1,000 bytes of the ring, and opens the drive after a kill and the damage. */
async function openDamaged(t: Assert, damage: (ring: Buffer) => unknown, isShared = false): Promise<DyingDrive> {
  const dying = await DyingDrive.create(t, { isShared })
  await dying.drive.fs.writeFile('/old', 'old')
  await dying.drive.sync()
  await dying.drive.journal.settle()
  for (let i = 0; i < 10; i++) await dying.drive.fs.writeFile(`/f${i}`, String(i).repeat(1000))
  await dying.drive.fs.appendFile('/old', ' and new')
  await dying.kill()
  const ring = dying.read('intents')
  damage(ring)
  writeFileSync(join(dying.store, 'intents'), ring)
  await dying.open()
  return dying
}

test('a bad bit in the ring loses nothing', async (t) => {
  const { drive: d } = await openDamaged(t, (ring) => (ring[RING_START + 10] ^= 1))
  t.alike([(await namesIn(d)).length, await textOf(d, '/old'), await warningOf(d)], [11, 'old and new', undefined])
  t.ok(d.journal.intents.isReplayComplete)
})

for (const isShared of [false, true]) {
  test(`worse damage in the ring is reported, and new files behind it are kept (${isShared ? 'shared' : 'alone'})`, async (t) => {
    const dying = await openDamaged(t, (ring) => ring.fill(0, RING_START + 1800, RING_START + 4000), isShared)
    const d = await dying.restart()
    t.alike(await namesIn(d), ['f0', 'f1', 'f4', 'f5', 'f6', 'f7', 'f8', 'f9', 'old'])
    for (const i of [0, 4, 9]) t.is(await textOf(d, `/f${i}`), String(i).repeat(1000))
    t.alike([await textOf(d, '/f1'), await textOf(d, '/old')], ['', 'old'])
    t.ok((await warningOf(d))?.includes('changes to /f1, /old after'), await warningOf(d))
    t.ok((await d.status()).warnings?.some((text) => text.includes('damaged or incomplete')))
    t.alike((await d.fsck({ data: true })).problems, [])
  })
}

test('after a restart of the machine, a gap in the ring keeps no change that came after a lost one', async (t) => {
  const { drive: d } = await openDamaged(t, (ring) => {
    ring.fill(0, RING_START + 1800, RING_START + 4000)
    t.teardown(reboot())
  })
  t.alike(await namesIn(d), ['f0', 'f1', 'old'])
  t.ok((await warningOf(d))?.includes('/f9'), await warningOf(d))
  t.alike((await d.fsck({ data: true })).problems, [])
})

test('damage from before the last commit costs only the files that were written by then', async (t) => {
  const dying = await DyingDrive.create(t)
  const d = dying.drive
  await d.fs.writeFile('/document', 'old')
  await d.sync()
  await d.journal.settle()
  for (const name of ['first', 'second']) await d.files.write(make(d, name), 0, Buffer.from(name.repeat(100)))
  d.journal.commit()
  const { tail } = readNote(d.db)!
  await d.rename('/first', '/document')
  await dying.kill()
  writeFileSync(join(dying.store, 'intents'), dying.read('intents').fill(0, tail.at, tail.at + 200))
  const again = await dying.open()
  t.alike([await textOf(again, '/document'), await textOf(again, '/second')], ['old', 'second'.repeat(100)])
  t.ok((await warningOf(again))?.includes('changes to /document, /first after'))
})

test('a stream that is larger than the ring survives, and the ring shrinks afterwards', async (t) => {
  setKnobs(t, { 'ring.MAX_BYTES': 8 << 20 })
  const dying = await DyingDrive.create(t)
  const data = randomBytes(21 << 20)
  const file = await dying.drive.open('/large', 'w')
  // The first write is too long for the ring.
  await file.write(0, data.subarray(0, 9 << 20))
  for (let at = 9 << 20; at < data.length; at += 1 << 20) await file.write(at, data.subarray(at, at + (1 << 20)))
  const ringBytes = (): number => statSync(join(dying.store, 'intents')).size
  t.is(ringBytes(), 8 << 20)
  // The second kill comes before the replayed writes are flushed.
  await dying.restart()
  t.ok((await contentOf(await dying.restart(), '/large')).equals(data))
  await dying.drive.sync()
  await dying.drive.journal.settle()
  t.alike(readNote(dying.drive.db)!.still, [])
  await until('the ring has shrunk', () => ringBytes() === 256 << 10)
})

test('a copy and a rescue of a killed store have its last changes', async (t) => {
  const dying = await DyingDrive.create(t)
  const key = await dying.drive.key('read-only')
  await dying.drive.fs.writeFile('/file', 'text')
  await dying.kill()
  const [copy, rescued] = ['copy', 'rescued'].map((name) => join(scratchDir(t), name))
  cpSync(dying.store, copy, { recursive: true, filter: (path) => !path.includes('reserve') })
  await rescueStore(rescued, key, { source: dying.store })
  for (const store of [copy, rescued]) {
    const d = await Drive.open(store)
    t.is(await textOf(d, '/file').finally(() => d.close()), 'text')
  }
})
