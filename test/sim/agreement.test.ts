/**
 * How devices compare their copies of a log: up to where the copies agree, and whether the next entry is unavailable
 * everywhere.
 */
import test from 'brittle'
import { Intake } from '../../lib/swarm/log-sync/entry-intake.js'
import type { WantEntries } from '../../lib/swarm/messages.js'
import { LogNode } from './log-node.js'
import { SimNetwork } from './network.js'

function create(names: string): { net: SimNetwork; nodes: LogNode[] } {
  const net = new SimNetwork({ seed: 1 })
  const nodes = [...names].map((name) => new LogNode(net, name))
  for (const node of nodes) {
    node.peers = nodes
    node.start()
  }
  return { net, nodes }
}

function write(node: LogNode, n: number): void {
  for (let i = 0; i < n; i++) node.write(Buffer.alloc(60, i))
  node.syncDisk()
}

/** Truncates `node`'s copy of the log of `of` to `seq`, as if `node` had been restored from an older backup. */
function cutBack(node: LogNode, of: LogNode, seq: number): void {
  node.crash()
  const log = node.disk.open(of.own)
  log.entries.length = log.hashes.length = seq - log.first + 1
  node.disk.sync()
  node.start()
}

test('a device that only compares says nothing of what it writes, and learns how far others have the same', (t) => {
  const {
    net,
    nodes: [a, b],
  } = create('ab') as { net: SimNetwork; nodes: [LogNode, LogNode] }
  net.connectAll()
  write(a, 6)
  net.run(1000)
  cutBack(b, a, 4)
  // b acts as a clone: it has a's log and writes a log of its own, which must not reach other devices.
  b.isQuiet = true
  const before = a.deliveredEntries
  net.connectAll()
  net.run(net.nowMs + 500)
  write(b, 3)
  net.run(net.nowMs + 5000)
  t.is(a.deliveredEntries, before)
  t.is(b.sync.sharedUpTo(a.own), 4)
  t.absent(b.sync.isComparing)
})

test('several devices that lack an entry which the others have dropped all notice it', (t) => {
  const {
    net,
    nodes: [a, b, c],
  } = create('abc') as { net: SimNetwork; nodes: [LogNode, LogNode, LogNode] }
  net.connectAll()
  write(a, 9)
  net.run(1000)
  a.truncate(a.own, 8)
  for (const one of [b, c]) cutBack(one, a, 4)
  net.connectAll()
  net.run(net.nowMs + 1000)
  for (const one of [b, c])
    t.alike(
      one.sync.stuck(() => true).map(({ seq }) => seq),
      [4],
    )
  t.alike(
    a.sync.stuck(() => true),
    [],
  )
})

test('a long download does not keep a device from asking for the entry that it has to compare', (t) => {
  const [ended, long] = [1, 2].map((n) => ({ incarnation: Buffer.alloc(16, n), device: Buffer.alloc(32, n) }))
  const hash = Buffer.alloc(32, 3)
  const requests: WantEntries[] = []
  const intake = new Intake(
    (_, seq) => (seq <= 5 ? hash : undefined),
    (effect) => void (effect.type === 'send' && requests.push(effect.message as WantEntries)),
  )
  intake.addPeer('box')
  intake.settle({ ...ended, first: 1, seq: 5, hash }).endSeq = 5
  intake.claim('box', { ...ended, first: 1, seq: 9, hash })
  intake.claim('box', { ...long, first: 1, seq: 1_000_000, hash })
  intake.proceed(true)
  t.absent(intake.comparison.agrees('box', ended, 5))
  intake.tick()
  const underWay = requests.length
  for (const { request, from } of requests.slice()) {
    const entries = [{ signed: Buffer.alloc(100), sealed: Buffer.alloc(100) }]
    intake.onEntries('box', { type: 'entries', request, ...long, from, entries })
    intake.proceed(true)
  }
  t.ok(underWay > 1)
  t.alike(
    requests.slice(underWay).map(({ incarnation, from }) => [incarnation, from]),
    [[ended.incarnation, 5]],
  )
})
