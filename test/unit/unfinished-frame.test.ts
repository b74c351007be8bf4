/** A damaged length makes the receiver take all later frames for parts of one, so bytes arrive but nothing is read. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { DriveKeys } from '../../lib/keys/derive.js'
import { Conn, type ConnOwner, type EncryptedStream } from '../../lib/swarm/net/conn.js'
import { FrameGuard } from '../../lib/swarm/net/frame-guard.js'
import { encodeGreeting, NO_LINK, proofPacket } from '../../lib/swarm/net/handshake.js'
import { KIND, numbered } from '../../lib/swarm/net/packet.js'

test('a connection ends if bytes keep arriving for a minute without completing a frame', async (t) => {
  const [member, handshakeHash, guard] = [DriveKeys.create(), randomBytes(64), new FrameGuard()]
  const sink = { remotePublicKey: randomBytes(32), handshakeHash, write: () => true, end() {}, destroy() {} }
  const stream = Object.assign(new EventEmitter(), sink)
  const greeting = { instance: Buffer.alloc(16), ended: NO_LINK, port: 0, hosts: [], hello: Buffer.alloc(0) }
  const exceptions: string[] = []
  const owner: Partial<ConnOwner> = {
    member,
    greet: async () => greeting,
    onReady() {},
    onClosed: () => stream.emit('close'),
    onException: (_, { name }) => exceptions.push(name),
  }
  const origin = { transport: 'tcp', role: 'dialler', host: '127.0.0.1', port: 1 } as const
  const conn = new Conn(stream as unknown as EncryptedStream, guard, origin, owner as ConnOwner)
  stream.emit('data', proofPacket(member, 'answerer', handshakeHash))
  stream.emit('data', encodeGreeting(greeting))
  await nextTurn()

  let nowMs = performance.now()
  const trickle = (seconds: number): void => {
    for (let i = 0; i < seconds; i++) conn.tick((guard.heardMs = nowMs += 1000), 0)
  }
  trickle(55)
  stream.emit('data', numbered(KIND.ping, 1))
  trickle(55)
  conn.tick((guard.heardMs = nowMs += 100_000), 100_000)
  t.is(conn.state, 'ready', 'a slow frame, and a thread that was not running, are tolerated')
  trickle(10)
  t.alike([conn.state, exceptions], ['closed', ['DamagedFrame']])
})
