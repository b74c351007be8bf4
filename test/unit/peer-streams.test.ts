/** Byte streams over a link (lib/swarm/streams/). */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import type { Duplex } from 'node:stream'
import type { DeviceLink, StreamHost } from '../../lib/order/quorum/member/link.js'
import { MAX_PEER_STREAMS, STREAM_WINDOW_BYTES, type StreamMessage } from '../../lib/swarm/net/stream-messages.js'
import { Port } from '../../lib/util/port.js'
import { Streams } from '../../lib/swarm/streams/streams.js'

const PEERS = ['aa'.repeat(32), 'bb'.repeat(32)]

interface Side {
  link: DeviceLink
  accepted: Duplex[]
  sent: StreamMessage[]
  lies: string[]
  streams: Streams
}

/** Two devices. Each receives the other's messages one turn of the event loop later. */
function pair(): [Side, Side] {
  const sides = PEERS.map((_, i): Side => {
    const side = { accepted: [], sent: [], lies: [] } as unknown as Side
    const host: StreamHost = {
      needed: [],
      dialing: new Port({ reach: () => undefined }),
      begin: () => {},
      up: (link) => {
        side.link = link
      },
      down: () => {},
      accept: (_link, _end, stream) => {
        side.accepted.push(stream)
      },
      memberSocket: async () => undefined,
    }
    side.streams = new Streams({
      host,
      acceptMember: () => {},
      linked: () => ({ name: 'x', role: 'full', rttMs: 1 }),
      lying: (_peer, why) => {
        side.lies.push(why)
      },
      send: (_peer, m) => {
        side.sent.push(m)
        setImmediate(() => sides[1 - i].streams.message(PEERS[i], m))
      },
    })
    return side
  })
  sides.forEach((side, i) => side.streams.up(PEERS[1 - i]))
  return sides as [Side, Side]
}

async function turns(): Promise<void> {
  for (let i = 0; i < 10; i++) await new Promise((go) => setImmediate(go))
}

test('what is written on one side is read on the other, both ways, to its end', async (t) => {
  const [a, b] = pair()
  const bytes = randomBytes(3 * STREAM_WINDOW_BYTES + 5)
  const stream = a.link.open('client')
  stream.end(bytes)
  await turns()
  const [other] = b.accepted
  other.end('answer')
  t.ok(Buffer.concat((await other.toArray()) as Buffer[]).equals(bytes))
  t.is(Buffer.concat((await stream.toArray()) as Buffer[]).toString(), 'answer')
  t.alike([...a.lies, ...b.lies], [])
})

test('no more is sent than the other side has room for', async (t) => {
  const [a, b] = pair()
  const stream = a.link.open('client')
  stream.write(Buffer.alloc(2 * STREAM_WINDOW_BYTES))
  await turns()
  const sent = a.sent.reduce((n, m) => n + (m.type === 'streamData' ? m.bytes.length : 0), 0)
  t.is(sent, STREAM_WINDOW_BYTES)
  b.streams.message(PEERS[0], { type: 'streamData', stream: 1, isOpener: true, bytes: Buffer.alloc(1) })
  t.is(b.lies.length, 1, 'who sends more all the same is a liar')
})

test('a stream ends with its link, and when the other side gives it up', async (t) => {
  const [a, b] = pair()
  const [one, two] = [a.link.open('client'), a.link.open('client')]
  await turns()
  b.accepted[0].destroy()
  await turns()
  t.ok(one.destroyed)
  t.absent(two.destroyed)
  a.streams.down(PEERS[1])
  t.ok(two.destroyed)
  t.ok(a.link.open('client').destroyed, 'none opens without a link')
})

test('who has sent all may still give a stream up', async (t) => {
  const [a, b] = pair()
  const stream = a.link.open('client')
  stream.end('all')
  await turns()
  stream.destroy()
  await turns()
  t.ok(b.accepted[0].destroyed)
  t.alike(b.lies, [])
})

test('one device cannot open streams without end', async (t) => {
  const [a, b] = pair()
  const all = Array.from({ length: MAX_PEER_STREAMS + 3 }, () => a.link.open('client'))
  await turns()
  t.is(b.accepted.length, MAX_PEER_STREAMS)
  t.is(all.filter((stream) => stream.destroyed).length, 3)
})
