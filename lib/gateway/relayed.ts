/**
 * Connections that arrived on the peer-to-peer port and were relayed to the HTTP server (lib/swarm/net/http-relay.ts).
 * Each begins with a PROXY line that identifies the client. The socket then reports the client's addresses, which
 * guard.ts uses to decide on access.
 */
import type { Server } from 'node:http'
import type { Socket } from 'node:net'
import type { FastifyInstance } from 'fastify'
import { protectSocket, rmSync } from '../util/store-fs.js'
import { isOwnSocket } from './own-socket.js'
import { isFromLoopback, type Refuser } from './plain-http.js'

const HEADER = /^PROXY TCP[46] (\S+) (\S+) (\d+) (\d+)\r\n/
/** The maximum length of a PROXY line. */
const MAX_HEADER_BYTES = 107

/**
 * Listens on the Unix socket `path`, replacing one left by a killed daemon. Only the daemon's user can connect. If
 * `refuse` is given, it gets the connections of other machines.
 */
export async function listenRelayed(app: FastifyInstance, path: string, refuse: Refuser | undefined): Promise<void> {
  const server: Server = app.server
  const serve = server.listeners('connection') as ((socket: Socket) => void)[]
  server.removeAllListeners('connection')
  const known = new WeakSet<Socket>()
  server.on('connection', (socket: Socket) => {
    // control.ts hands a connection back after it has declined an upgrade. Its PROXY line has been read already.
    if (known.has(socket) || isOwnSocket(socket)) return serve.forEach((listener) => listener.call(server, socket))
    socket.on('error', () => {})
    socket.once('data', (first: Buffer) => {
      socket.pause()
      if (!nameCaller(socket, first)) return socket.destroy()
      known.add(socket)
      if (refuse && !isFromLoopback(socket)) refuse(socket)
      else for (const listener of serve) listener.call(server, socket)
      socket.resume()
    })
  })
  rmSync(path, { force: true })
  await app.listen({ path })
  protectSocket(path)
}

/** Sets the socket's addresses from the PROXY line. Returns false if the line is missing. */
function nameCaller(socket: Socket, first: Buffer): boolean {
  const header = HEADER.exec(first.toString('latin1', 0, MAX_HEADER_BYTES))
  if (!header) return false
  const [line, remoteAddress, localAddress, remotePort, localPort] = header
  const caller = { remoteAddress, localAddress, remotePort: Number(remotePort), localPort: Number(localPort) }
  for (const [name, value] of Object.entries(caller)) Object.defineProperty(socket, name, { value })
  if (first.length > line.length) socket.unshift(first.subarray(line.length))
  return true
}
