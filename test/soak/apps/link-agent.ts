/**
 * Runs in the network namespace of one device and hands its sockets to links.ts, because Node cannot enter a namespace.
 * Arguments: the device's own port, then the ports at which it dials the other devices.
 */
import { connect, createServer } from 'node:net'

/** `accepted` and `connected` come with a socket. */
export type AgentMessage =
  { type: 'ready' } | { type: 'accepted'; port: number } | { type: 'connected' | 'refused'; id: number }

const [ownPort, ...otherPorts] = process.argv.slice(2).map(Number)

process.on('disconnect', () => process.exit(0))
process.on('message', ({ id }: { id: number }) => {
  const socket = connect(ownPort, '127.0.0.1').pause()
  socket.once('connect', () => process.send!({ type: 'connected', id } satisfies AgentMessage, socket))
  socket.on('error', () => process.send!({ type: 'refused', id } satisfies AgentMessage))
})
await Promise.all(
  otherPorts.map(
    (port) =>
      new Promise<void>((resolve) => {
        createServer({ pauseOnConnect: true }, (socket) => {
          process.send!({ type: 'accepted', port } satisfies AgentMessage, socket)
        }).listen(port, '127.0.0.1', resolve)
      }),
  ),
)
process.send!({ type: 'ready' } satisfies AgentMessage)
