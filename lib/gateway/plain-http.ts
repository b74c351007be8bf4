/**
 * Handles plain HTTP where transport.ts does not allow it. Such a connection never reaches a server's routes. It gets one
 * response that says what to do.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { FastifyInstance } from 'fastify'
import { HTTP_LINGER_MS } from '../limits.js'
import { isLoopback } from '../swarm/net/address.js'
import { lingeringClose } from './lingering-close.js'
import { serveAsItIs } from './own-socket.js'
import { SHARED_PORT_ADVICE } from './transport.js'

/** The type of the first record that a TLS client sends (RFC 8446, 5.1). */
const TLS_HANDSHAKE = 22
/** A refused connection is closed after this time, whatever it sends. */
const REFUSED_MS = 30_000
const MESSAGES = {
  'has-tls': 'this server uses TLS; connect with https://, or turn the server on with --no-tls',
  'shared-port': `this port cannot use TLS, so it refuses other machines; ${SHARED_PORT_ADVICE}`,
}

/** Formats a refusal for the clients of a protocol. */
export type RefusalFormat = (message: string) => { type: string; body: string }

const asJson: RefusalFormat = (message) => ({
  type: 'application/json',
  body: JSON.stringify({ code: 'REFUSED', message }),
})

export function isFromLoopback({ remoteAddress }: Socket): boolean {
  return remoteAddress !== undefined && isLoopback(remoteAddress)
}

/** Takes over a connection, and refuses its request. */
export type Refuser = (socket: Socket) => void

/** Call it before `app` is ready. Closing `app` ends the refused connections. */
export function plainRefuser(app: FastifyInstance, reason: keyof typeof MESSAGES, format = asJson): Refuser {
  const refuse = (request: IncomingMessage, response: ServerResponse): void => {
    const location = reason === 'has-tls' ? secureAddressOf(request) : undefined
    const { type, body } = format(MESSAGES[reason])
    response.writeHead(location ? 307 : 403, {
      connection: 'close',
      'content-type': type,
      'content-length': Buffer.byteLength(body),
      ...(location && { location }),
      // Tells a page that was loaded before TLS was turned on (RFC 2817, 4.1).
      ...(reason === 'has-tls' && { upgrade: 'TLS/1.2, HTTP/1.1' }),
    })
    response.end(body)
  }
  const server = createServer(lingeringClose(HTTP_LINGER_MS), refuse).on('checkContinue', refuse)
  const sockets = new Set<Socket>()
  app.addHook('preClose', async () => {
    for (const socket of sockets) socket.destroy()
  })
  return (socket) => {
    const timer = setTimeout(() => socket.destroy(), REFUSED_MS).unref()
    sockets.add(socket)
    socket.once('close', () => {
      clearTimeout(timer)
      sockets.delete(socket)
    })
    server.emit('connection', socket)
  }
}

/**
 * Where to send a browser that has opened an address with http://. Programs are not redirected: they would follow
 * silently, and keep sending their tokens unencrypted.
 */
function secureAddressOf({ method, url = '', headers }: IncomingMessage): string | undefined {
  const isBrowsing = method === 'GET' && headers.accept?.includes('text/html') && headers.authorization === undefined
  const address = `https://${headers.host}${url}`
  if (!isBrowsing || headers.host === undefined || !url.startsWith('/') || !URL.canParse(address)) return undefined
  return new URL(address).href
}

export interface PlainOptions {
  /** Whether plain HTTP is served to this machine. */
  servesLoopback: boolean
  /** How long a client may stay silent. */
  idleMs: number
  format: RefusalFormat | undefined
}

/** Lets an HTTPS server tell plain HTTP from TLS, by the first byte of a connection. */
export function detectPlainHttp(app: FastifyInstance, { servesLoopback, idleMs, format }: PlainOptions): void {
  const server: Server = app.server
  const refuse = plainRefuser(app, 'has-tls', format)
  const handshake = server.listeners('connection') as ((socket: Socket) => void)[]
  server.removeAllListeners('connection')
  server.on('connection', (socket: Socket) => {
    const destroy = (): void => void socket.destroy()
    socket.on('error', destroy).setTimeout(idleMs, destroy)
    socket.once('data', (first: Buffer) => {
      socket.setTimeout(0, destroy).pause().unshift(first)
      if (first[0] === TLS_HANDSHAKE) return handshake.forEach((listener) => listener.call(server, socket))
      // As on a plain HTTP server.
      socket.allowHalfOpen = true
      if (servesLoopback && isFromLoopback(socket)) serveAsItIs(server, socket)
      else refuse(socket)
      socket.resume()
    })
  })
}
