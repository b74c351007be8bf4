/**
 * Traffic between quorum members is tunnelled from socket to socket over the link between their devices
 * (lib/swarm/net/member-streams.ts).
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { streamMessageIn } from '../../lib/swarm/net/stream-messages.js'
import { addressOf, place, type Node, type Seen } from '../helpers/net.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

/** Reads a socket to its end. An async iterator would close the socket, which may still be written to. */
async function allOf(socket: Socket): Promise<Buffer> {
  const parts: Buffer[] = []
  socket.on('data', (part: Buffer) => {
    parts.push(part)
  })
  await once(socket, 'end')
  return Buffer.concat(parts)
}

/**
 * Two devices. The first one's member reaches the second one's through the socket at `path`. `opened` waits for the
 * second device's `count`th message, which must open a stream, and returns the stream's id.
 */
async function members(
  t: Parameters<typeof place>[0],
): Promise<{ a: Node; b: Node; atB: Seen; path: string; dir: string; opened(count: number): Promise<number> }> {
  const { node } = await place(t, 'tcp')
  const a = await node({ members: true })
  const b = await node({ members: true, peers: [addressOf(a)] })
  const dir = scratchDir(t)
  const path = join(dir, 'peer')
  a.net.listenForMember(b.device.publicKey.toString('hex'), path)
  await until('the socket exists', () => existsSync(path))
  const [, atB] = await Promise.all([a.linked(b), b.linked(a)])
  const opened = async (count: number): Promise<number> => {
    await b.until(() => atB.messages.length === count)
    const m = streamMessageIn(atB.messages[count - 1])
    if (m?.type !== 'streamOpen' || m.end !== 'member') throw new Error('another message')
    return m.stream
  }
  return { a, b, atB, path, dir, opened }
}

test('bytes go from socket to socket, both ways, also those that were sent before the other device has agreed', async (t) => {
  const { atB, path, dir, opened } = await members(t)
  const listening = join(dir, 'own')
  const server = createServer({ allowHalfOpen: true }).listen(listening)
  t.teardown(() => server.close())
  const question = randomBytes(3_000_000)
  const answer = randomBytes(2_000_000)
  const asker = connect({ path, allowHalfOpen: true })
  asker.end(question)
  const stream = await opened(1)
  const asked = once(server, 'connection') as Promise<[Socket]>
  atB.link.acceptMember!(stream, listening)
  const [socket] = await asked
  t.ok((await allOf(socket)).equals(question))
  socket.end(answer)
  t.ok((await allOf(asker)).equals(answer))
  t.is(atB.messages.length, 1, 'the main thread hears of the opening alone')
})

test('who may not reach the member finds the connection closed; so does everybody when the link ends', async (t) => {
  const { a, atB, path, dir, opened } = await members(t)
  const refused = connect(path)
  atB.link.acceptMember!(await opened(1), undefined)
  await once(
    refused.on('error', () => {}),
    'close',
  )

  const listening = join(dir, 'own')
  const server = createServer().listen(listening)
  t.teardown(() => server.close())
  const asked = once(server, 'connection') as Promise<[Socket]>
  const asker = connect(path)
  atB.link.acceptMember!(await opened(2), listening)
  const [socket] = await asked
  const closed = Promise.all([asker, socket].map((one) => once(one.on('error', () => {}).resume(), 'close')))
  await a.net.close()
  await closed
  t.absent(existsSync(path), 'nobody listens there any more')
})
