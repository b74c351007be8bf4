/** The parts that bound the links of a drive with many devices. test/sim/many and test/network/many test them together. */
import test from 'brittle'
import { createHash } from 'node:crypto'
import { deflateRawSync } from 'node:zlib'
import { deviceFromSeed, newIncarnation } from '../../lib/keys/device.js'
import { MAX_REPORT_BYTES } from '../../lib/limits.js'
import { Gossip } from '../../lib/swarm/mesh/gossip.js'
import { readLinkList, writeLinkList } from '../../lib/swarm/mesh/link-list.js'
import { LinkMap } from '../../lib/swarm/mesh/link-map.js'
import { LogNumbers } from '../../lib/swarm/mesh/log-numbers.js'
import { shortKeyOf, type GossipMessage } from '../../lib/swarm/mesh/mesh-messages.js'
import { MESH_SHAPE, neighborsOf, surplusLinks, type Graph } from '../../lib/swarm/mesh/topology.js'
import type { Have } from '../../lib/swarm/messages.js'
import { SimNetwork } from '../sim/network.js'
import fc from '../helpers/properties.js'

const keyOf = (n: number) => createHash('sha256').update(String(n)).digest('hex')
const keys = (count: number) => Array.from({ length: count }, (_, n) => keyOf(n))

function hopsFrom(graph: Graph, start: string): Map<string, number> {
  const hops = new Map([[start, 0]])
  for (const [device, n] of hops) for (const next of graph.get(device)!) if (!hops.has(next)) hops.set(next, n + 1)
  return hops
}

test('small drives are fully linked, and large ones have six neighbors and short paths', (t) => {
  t.is(neighborsOf(keys(8), MESH_SHAPE).get(keyOf(0))!.size, 7)
  for (const [count, longest] of [
    [9, 2],
    [50, 4],
    [200, 5],
  ]) {
    const graph = neighborsOf(keys(count), MESH_SHAPE)
    t.ok([...graph.values()].every((neighbors) => neighbors.size <= 6))
    t.alike(neighborsOf(keys(count).reverse(), MESH_SHAPE).get(keyOf(3)), graph.get(keyOf(3)))
    const paths = keys(count).map((key) => hopsFrom(graph, key))
    t.ok(paths.every((hops) => hops.size === count && Math.max(...hops.values()) <= longest))
  }
})

test('a drive stays connected when all devices close their surplus links, whichever links exist', async (t) => {
  let closed = 0
  const edge = fc.tuple(fc.nat(29), fc.nat(29))
  await fc.assert(
    fc.property(fc.array(edge, { maxLength: 250, size: 'max' }), fc.nat(4), (edges, minLinks) => {
      const devices = keys(30)
      const links = new Map(devices.map((key) => [key, new Set<string>()]))
      for (const [a, b] of edges.filter(([a, b]) => a !== b).map((pair) => pair.map(keyOf))) {
        links.get(a)!.add(b)
        links.get(b)!.add(a)
      }
      const neighbors = neighborsOf(devices, MESH_SHAPE)
      const isWanted = (a: string, b: string) => neighbors.get(a)!.has(b)
      const surplus = new Map(
        devices.map((key) => [key, surplusLinks(key, links, isWanted, { ...MESH_SHAPE, minLinks })]),
      )
      const kept = new Map(devices.map((a) => [a, new Set([...links.get(a)!].filter((b) => !surplus.get(a)!.has(b)))]))
      closed += surplus.get(devices[0])!.size
      return devices.every(
        (a) =>
          hopsFrom(kept, a).size === hopsFrom(links, a).size &&
          kept.get(a)!.size >= Math.min(minLinks, links.get(a)!.size) &&
          [...surplus.get(a)!].every((b) => surplus.get(b)!.has(a) && !isWanted(a, b)),
      )
    }),
    { seed: 41, numRuns: 40 },
  )
  t.ok(closed > 0)
})

test('a device is present only over links that both ends list, and only while its list is fresh', (t) => {
  const [self, b, c, d] = keys(4)
  const map = new LinkMap(self)
  const put = (device: string, links: string[], clockMs = 1, heardMs = 100) =>
    map.put({
      device,
      clockMs,
      heardMs,
      links: links.map(shortKeyOf),
      needs: [],
      needsAll: false,
      port: 0,
      hosts: [],
      teller: '',
    })
  const present = () => [...map.graph.keys()]
  map.setLinked(b, true)
  put(b, [self, c, d])
  put(c, [b], 1, 0)
  put(d, [])
  t.alike(present(), [self, b, c], 'one device cannot make another present')
  t.alike(map.expire(50), [c])
  t.absent(put(c, [b]), 'an expired list cannot be replayed')
  t.alike(present(), [self, b])
  put(c, [b], 2)
  map.setLinked(b, false)
  t.alike(present(), [self])
})

test('a link list is valid only unchanged, and for its own drive and members', (t) => {
  const device = deviceFromSeed(Buffer.alloc(32, 1), newIncarnation())
  const scope = Buffer.alloc(32, 2)
  const list = {
    device: device.publicKey.toString('hex'),
    clockMs: 5,
    port: 4977,
    hosts: ['192.0.2.1'],
    links: [shortKeyOf(keyOf(1))],
    needs: [],
    needsAll: true,
  }
  const bytes = writeLinkList(list, scope, device.secretKey)
  t.alike(readLinkList(bytes, scope), list)
  t.absent(readLinkList(bytes, Buffer.alloc(64, 2)))
  const damaged = [...bytes.keys()].flatMap((at) => [
    bytes.subarray(0, at),
    Buffer.from(bytes).fill(bytes[at] ^ 1, at, at + 1),
  ])
  t.ok(damaged.every((one) => readLinkList(one, scope) === undefined))
  t.absent(readLinkList(writeLinkList({ ...list, port: 70_000 }, scope, device.secretKey), scope))
})

test('announcements name a log by its number once the link has carried its name', (t) => {
  const [sender, receiver] = [new LogNumbers(), new LogNumbers()]
  const held = (n: number, seq: number) => ({
    incarnation: Buffer.alloc(16, n),
    device: Buffer.alloc(32, n),
    seq,
    first: 1,
    hash: Buffer.alloc(32, seq),
  })
  const have = (...logs: Have['logs']): Have => ({ type: 'have', isFull: false, logs })
  for (const first of [have(held(1, 1)), have(held(1, 2), held(2, 1))]) {
    t.absent(sender.sending(first))
    receiver.received(first)
  }
  const next = have(held(2, 7), held(1, 3))
  const short = sender.sending(next)!
  t.alike(receiver.expand(short), next)
  t.absent(new LogNumbers().expand(short), 'an unknown number is refused')
})

/** A device with the peers `b` and `c`. A bulletin is a short key and a clock, and the clock 0 is a forgery. */
function gossiper() {
  const net = new SimNetwork({ seed: 1 })
  const timers = {
    nowMs: () => net.nowMs,
    after: net.after.bind(net),
    every: net.every.bind(net),
    soon: (run: () => void) => void net.after(0, run),
  }
  const sent: string[] = []
  const lies: string[] = []
  const send = (peer: string, m: GossipMessage) => void sent.push(`${m.type} to ${peer}`)
  const gossip: Gossip = new Gossip(
    { timers, send, gatherMs: () => 100, random: () => 0, lying: (peer) => lies.push(peer) },
    'links',
    (bytes, from) => {
      if (bytes[8] > 0) gossip.post(bytes, bytes[8], from)
      return bytes[8] > 0
    },
  )
  for (const peer of ['b', 'c', 'd']) gossip.up(peer)
  const offer = (peer: string, clockMs: number) =>
    gossip.message(peer, { type: 'bulletinOffer', kind: 'links', versions: [{ device: '11'.repeat(8), clockMs }] })
  const give = (peer: string, bytes: Buffer) =>
    gossip.message(peer, { type: 'bulletin', kind: 'links', packed: deflateRawSync(bytes) })
  return { net, sent, lies, offer, give }
}

const bulletin = (clockMs: number) => Buffer.from([...Buffer.alloc(8, 0x11), clockMs])

test('a bulletin is requested once, and offered to the peers that lack it', (t) => {
  const { net, sent, offer, give } = gossiper()
  offer('b', 1)
  offer('c', 1)
  give('b', bulletin(1))
  net.run(60_000)
  t.alike(sent, ['wantBulletins to b', 'bulletinOffer to d'])
})

test('a peer that offers a bulletin and withholds it only delays it', (t) => {
  const { net, sent, offer } = gossiper()
  offer('b', 99)
  offer('c', 1)
  net.run(60_000)
  t.alike(sent, ['wantBulletins to b', 'wantBulletins to c'])
})

test('a forged or oversized bulletin counts as a lie', (t) => {
  const { lies, give } = gossiper()
  give('b', bulletin(0))
  give('c', Buffer.alloc(MAX_REPORT_BYTES + 1, 1))
  t.alike(lies, ['b', 'c'])
})
