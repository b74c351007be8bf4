/**
 * The Unix socket on which a server takes requests from the user's own programs. They need no token, because only the
 * daemon's user can open the socket. It never uses TLS.
 */
import { createServer, type Server, type Socket } from 'node:net'
import { Server as TlsServer } from 'node:tls'
import type { FastifyInstance } from 'fastify'
import { socketAddress } from '../util/socket-address.js'
import { protectSocket, rmSync } from '../util/store-fs.js'

const own = new WeakSet<Socket>()
/** By path. A server starts before the one that it replaces is closed, so the two share the socket. The newest is last. */
const sockets = new Map<string, { servers: Server[]; close(): void }>()

export function isOwnSocket(socket: Socket): boolean {
  return own.has(socket)
}

/** Lets an HTTP or HTTPS server read requests from a connection as it is, without a TLS handshake. */
export function serveAsItIs(server: Server, socket: Socket): void {
  server.emit(server instanceof TlsServer ? 'secureConnection' : 'connection', socket)
}

/** Serves `app` at `path` too, until its server closes. Replaces a socket that a killed daemon has left. */
export async function listenOnOwnSocket({ server }: FastifyInstance, path: string): Promise<void> {
  const shared = sockets.get(path) ?? (await open(path))
  sockets.set(path, shared)
  shared.servers.push(server)
  server.once('close', () => {
    shared.servers.splice(shared.servers.indexOf(server), 1)
    if (shared.servers.length > 0) return
    sockets.delete(path)
    shared.close()
  })
}

async function open(path: string): Promise<{ servers: Server[]; close(): void }> {
  const servers: Server[] = []
  const address = socketAddress(path)
  const listener = createServer({ allowHalfOpen: true }, (socket) => {
    const server = servers.at(-1)
    if (!server?.listening) return void socket.destroy()
    own.add(socket)
    serveAsItIs(server, socket)
  })
  const close = (): void => {
    listener.close()
    address.release()
  }
  try {
    rmSync(path, { force: true })
    await new Promise<void>((resolve, reject) => listener.on('error', reject).listen(address.path, resolve))
    protectSocket(path)
  } catch (error) {
    close()
    throw error
  }
  return { servers, close }
}
