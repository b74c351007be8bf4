/** What a device does in a resync that follows another one, its own or a peer's. */
import test from 'brittle'
import { reapplyAppends, type Append, type ReapplyParts } from '../../lib/join/reapply-appends.js'
import { INO_HIGH, type ContentOp } from '../../lib/log/ops.js'
import { originOf } from '../../lib/log/origin.js'
import { Intake } from '../../lib/swarm/log-sync/entry-intake.js'
import { AnewWatch, type AnewWatchParts } from '../../lib/swarm/snapshots/resync-watch.js'
import { TestDevice } from '../helpers/device.js'

test('an append is reapplied once, and not at all if the others have its repetition', (t) => {
  const device = new TestDevice(1)
  t.teardown(() => device.close())
  const ino = device.make('log')
  device.write(ino, 1)
  const { tree, chunks } = device.t
  const [file, time] = [tree.get(ino)!, { sec: 1, nsec: 0 }]
  const chunk = { ...chunks.identity(1)!, num: 1, seg: 1, off: 0 }
  const pieces = [{ off: 0, len: 8, chunk: 0, coff: 0 }]
  const op: ContentOp = {
    type: 'content',
    appends: true,
    ino,
    base: 0,
    cut: Infinity,
    size: 8,
    chunks: [chunk],
    pieces,
    mtime: time,
    ctime: time,
  }
  const incarnationId = (index: number) => Buffer.alloc(16, index)
  const [line, sameText] = [5, 6].map((counter): Append => ({ id: INO_HIGH + counter, op }))
  const origin = originOf(op, line.id, incarnationId(1))
  const repetition: Append = { id: 2 * INO_HIGH + 1, op: { ...op, again: origin } }
  const reapplied = (isShared: ReapplyParts['isShared']): number => {
    let count = 0
    const parts = { old: tree, now: tree, incarnationId, mayHaveCopies: false, chunk: () => chunk, isShared }
    const withoutDoubtful = (appends: Append[]): Append[] => appends
    const notes = { isRecovered: () => false, isDone: () => false, note: () => {}, submit: () => void count++ }
    reapplyAppends({ ...parts, ...notes, withoutDoubtful }, [line, sameText, repetition], file, file)
    return count
  }
  t.is(
    reapplied(() => false),
    2,
    'the line, and another with the same text',
  )
  t.is(
    reapplied((one) => one === origin),
    1,
    'only the other one',
  )
})

test('entries that wait for earlier ones are forgotten when their sender disconnects', (t) => {
  const intake = new Intake(
    () => undefined,
    () => {},
  )
  const log = { incarnation: Buffer.alloc(16, 1), device: Buffer.alloc(32, 1) }
  intake.addPeer('peer')
  const entries = [{ signed: Buffer.alloc(200), sealed: Buffer.alloc(50) }]
  intake.onEntries('peer', { type: 'entries', request: 0, ...log, from: 5, entries })
  t.ok(intake.bytes.kept > 0)
  intake.dropPeer('peer')
  t.is(intake.bytes.kept, 0, 'the peer may return with another history')
})

/** A device with one connected writer. */
function watching(more: Partial<AnewWatchParts> = {}) {
  const [own, key] = [Buffer.alloc(16, 1), Buffer.alloc(32, 2)]
  const peer = key.toString('hex')
  const connected = (ended: Buffer[]) => ({
    link: { peer: key },
    hello: { view: { ended } },
    certificate: { role: 'full', name: 'bob' },
  })
  const peers = new Map([[peer, connected([])]])
  const drive = {
    role: 'reader',
    keys: { canWrite: true },
    device: { publicKey: Buffer.alloc(32, 1) },
    timers: { nowMs: () => 0 },
    members: new Map(),
    membership: { isolation: {} },
    log: { find: (id: Buffer) => (id.equals(own) ? 1 : -1) },
    replica: {
      localLog: { lineage: [1] },
      removedLogs: {},
      fencing: { isAway: () => false },
      mayGiveWay: true,
      giveUp() {},
    },
    mayBeginResync: true,
    beginResync: () => {},
  }
  const parts = {
    drive,
    peers,
    stuck: () => [],
    incomparable: () => [],
    lags: () => false,
    noteShared() {},
    notice() {},
    ...more,
  }
  const watch = new AnewWatch(parts as unknown as AnewWatchParts)
  return { watch, own, peer, peers, connected, drive }
}

test('a missing entry begins a resync only if a writer is past it, and so could serve', (t) => {
  const log = { incarnation: Buffer.alloc(16, 3), device: Buffer.alloc(32, 3) }
  for (const isPast of [false, true]) {
    const { watch, drive } = watching({ stuck: () => [{ log, seq: 7 }], holds: () => isPast })
    watch.tick()
    drive.timers.nowMs = () => 60_000
    watch.tick()
    t.is(watch.state, isPast ? 'receiving' : undefined)
  }
})

test('any writer serves a resync whose missing entry has since been cut off', (t) => {
  const gaps = [{ log: { incarnation: Buffer.alloc(16, 3), device: Buffer.alloc(32, 3) }, seq: 7 }]
  let isPast = true
  const { watch, drive } = watching({ stuck: () => gaps, holds: () => isPast })
  watch.tick()
  drive.timers.nowMs = () => 60_000
  watch.tick()
  isPast = false
  watch.tick()
  t.is(watch.state, 'waiting', 'the entry is still needed')
  gaps.pop()
  watch.tick()
  t.is(watch.state, 'receiving')
})

test('a device that gave way to a peer resyncs from it although their logs can no longer be compared', (t) => {
  const { watch, own, peer, peers, connected, drive } = watching()
  watch.parted(peer, { incarnation: own, device: drive.device.publicKey })
  watch.tick()
  t.ok(watch.isServed)
  watch.down(watch.taking!.links[0].under, 'it resyncs itself')
  peers.set(peer, connected([]))
  watch.tick()
  t.absent(watch.isServed, 'nothing shows that its metadata is the right one')
  peers.set(peer, connected([own]))
  watch.tick()
  t.ok(watch.isServed, 'it has ended the log of this device')
})
