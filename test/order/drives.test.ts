/**
 * Drives with strong order over an in-memory quorum: every change reaches all devices, and only one device can create a
 * given name.
 */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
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
