/**
 * Drives with strong order over an in-memory quorum: every change reaches all devices, and only one device can create a
 * given name.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { Drive } from '../../lib/drive.js'
import type { QuorumEngine } from '../../lib/order/quorum/engine.js'
import { ELSEWHERE } from '../../lib/store/chunk-table.js'
import { wholeContent } from '../../lib/tree/clone-content.js'
import { isLinearizable, NAMES, type Done, type NameOp } from '../helpers/linearizable.js'
import { orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { sleep } from '../helpers/run.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

async function textOf(drive: Drive, path: string): Promise<string> {
  const file = await drive.open(path)
  try {
    return (await file.read(0, 1 << 20)).toString()
  } finally {
    await file.close()
  }
}

async function write(drive: Drive, path: string, text: string, flags = 'w'): Promise<void> {
  const file = await drive.open(path, flags)
  await file.write(0, Buffer.from(text))
  await file.sync()
  await file.close()
}

test('a directory is made on one of two devices', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  const outcomes = await Promise.all([codeOf(() => a.mkdir('/lock')), codeOf(() => b.mkdir('/lock'))])
  t.alike(outcomes.sort(), ['EEXIST', 'none'])
  t.is(await codeOf(() => a.mkdir('/lock')), 'EEXIST')
  t.is(await codeOf(() => b.mkdir('/lock')), 'EEXIST')
})

test('small files are read on the other device, which has no link to the first', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  await write(a, '/note', 'from a')
  t.is(await until('the file is there', () => textOf(b, '/note')), 'from a')
  await write(b, '/note', 'b')
  t.is(await until('it is shorter', async () => (await textOf(a, '/note')) === 'b' && 'b'), 'b')
})

test('a quorum that tells each device what it likes to hear is found out', async (t) => {
  const drives = await orderedDrives(t, 2, new TestQuorum({ flatters: true, delayMs: 20 }))
  const history: Done<NameOp>[] = []
  for (let i = 0; i < 5; i++) {
    await Promise.all(
      drives.map(async (drive) => {
        const startMs = performance.now()
        const outcome = await codeOf(() => drive.mkdir(`/${i}`))
        if (outcome === 'none') history.push({ startMs, endMs: performance.now(), op: { make: String(i) } })
      }),
    )
  }
  t.absent(isLinearizable(history, NAMES))
})

test('without a quorum files are read, and changes fail soon', async (t) => {
  const quorum = new TestQuorum()
  const [a] = (await orderedDrives(t, 1, quorum)) as [Drive]
  await write(a, '/note', 'as it was')
  const [reached] = quorum.members
  reached.isCut = true
  // Timers run in the order in which they are due, however busy the machine is.
  const before = (ms: number, change: () => Promise<void>) => {
    const code = codeOf(change)
    return Promise.race([code, sleep(ms).then(() => 'late')])
  }
  t.is(await before(4000, () => a.mkdir('/new')), 'EROFS', 'within 3 s')
  t.is(await before(50, () => a.rm('/note')), 'EROFS', 'and then at once')
  t.is(await textOf(a, '/note'), 'as it was')

  const file = await a.open('/note', 'a')
  await file.write(0, Buffer.from(', and more'))
  reached.isCut = false
  await file.sync()
  await file.close()
  t.is(await textOf(a, '/note'), 'as it was, and more')
  t.is(await codeOf(() => a.mkdir('/new')), 'none')
})

test('a file that was made without a name gets one with all that was written to it', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  const root = a.rootIno
  const made = a.posix.makeUnlinked(root, 0o600, 0, { uid: 0, gid: 0 })
  if (typeof made === 'string') throw new Error(made)
  const file = a.files.open(made, true)
  await a.files.write(made, 0, Buffer.from('written before'))
  const linked = a.posix.link(made.ino, root, Buffer.from('named'))
  await a.files.write(made, 14, Buffer.from(' and after'))
  t.is(typeof (await linked), 'object')
  await a.files.flush(file)
  a.posix.release(file, true)
  t.is(await textOf(a, '/named'), 'written before and after')
  t.is(
    await until('others have it', async () => (await textOf(b, '/named')).length === 24 && textOf(b, '/named')),
    'written before and after',
  )
  t.alike((await a.fsck()).problems, [])
})

test('a signal ends the wait for a lock, also before the request has been sent', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  const request = { ino: a.rootIno, owner: '01'.repeat(8), isFlock: true, start: 0, end: Infinity, pid: 1 }
  t.is(await a.order.strictLocks!.lock(request, 'write', true), '')
  t.is(await b.order.strictLocks!.lock(request, 'write', true, (stop) => queueMicrotask(stop)), 'EINTR')
})

test('a lock outlasts a brief loss of the quorum, as in an election, but not a long one', async (t) => {
  const quorum = new TestQuorum()
  const [a, b] = (await orderedDrives(t, 2, quorum)) as [Drive, Drive]
  const request = { ino: a.rootIno, owner: '01'.repeat(8), isFlock: true, start: 0, end: Infinity, pid: 1 }
  for (const member of quorum.members) member.isCut = true
  const outcomes = [a, b].map((drive) => drive.order.strictLocks!.lock(request, 'read', false))
  await sleep(200)
  const [first] = quorum.members
  first.isCut = false
  t.alike(await Promise.all(outcomes), ['', 'ENOLCK'])
})

test('a wait for a lock ends without a majority, and leaves neither a lock nor a blocked file', async (t) => {
  const quorum = new TestQuorum()
  const [a, b] = (await orderedDrives(t, 2, quorum)) as [Drive, Drive]
  await write(a, '/file', 'text')
  const file = await until('the file is there', () => b.open('/file', 'r+'))
  const { ino } = await b.stat('/file')
  const request = { ino, owner: '01'.repeat(8), isFlock: true, start: 0, end: Infinity, pid: 1 }
  const [ofA, ofB] = [a.order.strictLocks!, b.order.strictLocks!]
  t.is(await ofA.lock(request, 'write', true), '')
  const calls = quorum.calls.length
  let interrupt = (): void => {}
  const interrupted = ofB.lock({ ...request, owner: '02'.repeat(8) }, 'read', true, (stop) => (interrupt = stop))
  const waiting = ofB.lock(request, 'read', true)
  await until('the requests are queued', () => quorum.calls.length > calls && b.engine.waiting === 0)
  const [, reached] = quorum.members
  reached.isCut = true
  interrupt()
  // The requests are granted, but their device does not learn of it.
  await ofA.unlock(request)
  t.alike(await Promise.all([interrupted, waiting]), ['ENOLCK', 'ENOLCK'])
  reached.isCut = false
  await until('the session has ended', () => !ofA.isLocked(ino) && !ofB.isLocked(ino))
  t.is(await ofB.lock(request, 'write', true), '')
  await file.write(0, Buffer.from('next'))
  t.is(await codeOf(() => file.sync()), 'none')
  await file.close()
})

test('a writer gets an error once a restore on another device has replaced its file', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  for (const name of ['/log', '/removed']) await write(a, name, 'first')
  await a.createSnapshot('before')
  await write(a, '/log', 'second')
  await until('the change is there', async () => (await textOf(b, '/log')) === 'second')
  const [writer, other] = [await b.open('/log', 'a'), await b.open('/removed', 'a')]
  const append = (file: typeof writer) => codeOf(() => file.write(0, Buffer.from('third')).then(() => file.sync()))
  await a.rm('/removed')
  await a.restore('/log', { snapshot: 'before' })
  await until('the restore is there', async () => (await textOf(b, '/log')) === 'first')
  t.is(await append(writer), 'EIO')
  t.is(await append(other), 'none', 'a file that is removed stays usable')
  await Promise.allSettled([writer.close(), other.close()])
  await write(b, '/log', 'again')
  t.is(await textOf(b, '/log'), 'again')
})

/** More chunks than one call can list. */
const MANY_CHUNKS = 16_000
const CHUNK_BYTES = 1 << 18

/** An unnamed file of 4 GiB, whose data is on no device. */
async function largeFile(drive: Drive): Promise<{ ino: number; link(name: string): Promise<string> }> {
  const made = drive.posix.makeUnlinked(drive.rootIno, 0o600, 0, { uid: 0, gid: 0 })
  if (typeof made === 'string') throw new Error(made)
  drive.files.open(made, true)
  const { ino } = made
  const ids = randomBytes(32 * MANY_CHUNKS)
  const idOf = (i: number): Buffer => ids.subarray(32 * i, 32 * i + 32)
  const time = drive.clock.now()
  const ops = wholeContent({
    ino,
    base: () => made.version,
    size: MANY_CHUNKS * CHUNK_BYTES,
    extents: Array.from({ length: MANY_CHUNKS }, (_, i) => ({
      off: i * CHUNK_BYTES,
      len: CHUNK_BYTES,
      chunk: i,
      coff: 0,
    })),
    chunk: (i) => ({ id: idOf(i), h: idOf(i), len: CHUNK_BYTES, num: 0, seg: ELSEWHERE, off: 0 }),
    mtime: time,
    ctime: time,
  })
  for (const op of ops) await drive.engine.submit(op)
  return {
    ino,
    async link(name) {
      const linked = await drive.posix.link(ino, drive.rootIno, Buffer.from(name))
      return typeof linked === 'string' ? linked : ''
    },
  }
}

async function namesOf(drive: Drive): Promise<string> {
  return (await drive.fs.readdir('/')).sort().join(' ')
}

test('a file with more chunks than one call can list appears whole, also if its name is taken meanwhile', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  const file = await largeFile(a)
  const chunksOn = (drive: Drive): number => drive.tree.rows.allExtents(file.ino).length
  const linked = file.link('taken')
  await a.mkdir('/taken')
  t.is(await linked, 'EEXIST')
  t.is(await file.link('large'), '')
  await until('it has its name', async () => (await namesOf(b)) === 'large taken')
  t.alike([chunksOn(a), chunksOn(b), (await b.stat('/large')).nlink], [MANY_CHUNKS, MANY_CHUNKS, 1])
  t.alike({ ...(await b.stat('/large')), atimeMs: 0 }, { ...(await a.stat('/large')), atimeMs: 0 })
})

test('a change to a large file waits for its link, and an interrupted link leaves nothing', async (t) => {
  const quorum = new TestQuorum()
  const [a, b] = (await orderedDrives(t, 2, quorum)) as [Drive, Drive]
  const cut = await largeFile(a)
  const linked = cut.link('cut')
  const truncated = a.posix.setattr(cut.ino, { size: 1 })
  t.is(await linked, '')
  await truncated
  await a.sync()
  await until('it is short', async () => (await b.stat('/cut')).size === 1)
  t.is(b.tree.rows.allExtents(cut.ino).length, 1)

  const lost = await largeFile(a)
  const [reached] = quorum.members
  const stop = (a.engine as QuorumEngine).sessionGrew.on(() => {
    if (a.tree.get(lost.ino)!.nlink > 0) reached.isCut = true
  })
  t.is(await lost.link('lost'), 'EROFS')
  stop()
  await until('a part has arrived', async () => (await namesOf(b)).startsWith('.dfs-copy-'))
  reached.isCut = false
  await until('the part is removed', async () => (await namesOf(b)) === 'cut')
  t.is(await lost.link('lost'), 'ENOENT')
})
