/** What the HTTP servers of a node share: the limits of their connections, where they listen, and who hears of a fault. */
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import type { IncomingMessage } from 'node:http'
import type { Server as HttpsServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { Readable } from 'node:stream'
import type { ServerSettings } from '../client/http-request.js'
import { fail } from '../errors.js'
import { formatAddress, parseAddress } from '../swarm/net/address.js'
import type { AccessFile } from './access-file.js'
import type { Host, OnFault } from './host.js'
import { isLoopback } from './peer-user.js'
import { Site } from './site.js'
import { Certificate } from './tls.js'
import { listTokens } from './tokens.js'

declare module 'fastify' {
  interface FastifyInstance {
    site: Site
    certificate: Certificate | undefined
  }
}

export interface ListenOptions extends ServerSettings {
  host: Host
  access: AccessFile
  /** HOST:PORT; port 0 takes any that is free. */
  address: string
  /** A connection over which nothing moves for so long is closed (2 minutes). */
  idleMs?: number
  onFault: OnFault
}

/** Programs ask again, and what is dead takes up no place. */
const IDLE_MS = 120_000
const MAX_CONNECTIONS = 8192
const MAX_BODY_BYTES = 1 << 20
/** An archive may be asked for with many names. */
const MAX_HEADER_BYTES = 64 << 10

const sentUrls = new WeakMap<IncomingMessage, string>()

/**
 * `request.originalUrl` is the target without the path of the public URL, and `routeOf` gives the route for that.
 * USAGE if the certificate cannot be used.
 */
export async function makeApp(options: ListenOptions, routeOf: (url: string) => string): Promise<FastifyInstance> {
  const { address, access, tls, idleMs = IDLE_MS, onFault } = options
  const site = new Site(address, options)
  const certificate = tls && (await Certificate.open(tls, access, site.names))
  const limits = { maxHeaderSize: MAX_HEADER_BYTES }
  const app = Fastify({
    ...((certificate
      ? { https: { ...limits, ...certificate.pem, handshakeTimeout: idleMs } }
      : { http: limits }) as object),
    // Node ends requests whose body takes longer than its limit: a stalled one is found by its silence instead.
    requestTimeout: 0,
    connectionTimeout: idleMs,
    forceCloseConnections: true,
    bodyLimit: MAX_BODY_BYTES,
    ajv: { customOptions: { removeAdditional: false, coerceTypes: true } },
    rewriteUrl: (request) => {
      const sent = request.url ?? '/'
      const originalUrl = site.targetOf(sent, request.headers)
      if (originalUrl !== sent) sentUrls.set(Object.assign(request, { originalUrl }), sent)
      return routeOf(originalUrl)
    },
  })
  app.server.maxConnections = MAX_CONNECTIONS
  app.decorate('site', site).decorate('certificate', certificate)
  if (certificate) keepTls(app, certificate, onFault)
  return app
}

/** The target of a request as it arrived. */
export function sentUrlOf(request: FastifyRequest): string {
  return sentUrls.get(request.raw) ?? request.originalUrl
}

function keepTls(app: FastifyInstance, certificate: Certificate, onFault: OnFault): void {
  const server = app.server as unknown as HttpsServer
  // The HTTP server does not know a connection until its handshake is over, and would wait for it when it closes.
  const sockets = new Set<Socket>()
  app.addHook('preClose', async () => {
    for (const socket of sockets) socket.destroy()
  })
  server.prependListener('connection', (socket: Socket) => {
    sockets.add(socket.once('close', () => sockets.delete(socket)))
    try {
      if (certificate.reload()) server.setSecureContext(certificate.pem)
    } catch (error) {
      // The former certificate stays: a renewal replaces the two files one after the other.
      onFault('reading the certificate again', error)
    }
  })
}

/**
 * For another protocol than the node's own: all requests are for the route `/`, and get their bodies as streams. Clients that wait with
 * theirs (Expect: 100-continue) are told to send it by `goOn`, or get an answer without having sent it.
 */
export async function makeGateway(options: ListenOptions): Promise<FastifyInstance> {
  const app = await makeApp(options, () => '/')
  app.server.on('checkContinue', (request, response) => app.server.emit('request', request, response))
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', (_request, payload, done) => done(null, payload))
  return app
}

/** Of a gateway; empty if there is none. */
export function streamOf({ body }: FastifyRequest): Readable {
  return (body as Readable | null | undefined) ?? Readable.from([])
}

export function goOn({ headers }: FastifyRequest, { raw }: FastifyReply): void {
  if (headers.expect !== undefined) raw.writeContinue()
}

/** Before an answer to a request whose body nobody wants: a long one is cut off with the connection. */
export function leaveBody({ raw, headers }: FastifyRequest, reply: FastifyReply): void {
  const isShort =
    Number(headers['content-length'] ?? (headers['transfer-encoding'] === undefined ? 0 : Infinity)) <= MAX_BODY_BYTES
  if (!raw.complete && (!isShort || headers.expect !== undefined)) reply.header('connection', 'close')
}

/** USAGE if others can reach the address and nothing would let them in. */
export function checkTokens({ address, access }: ListenOptions): void {
  const { host } = parseAddress(address, 0)
  if (!isLoopback(host) && host !== 'localhost' && listTokens(access).length === 0) {
    throw fail(
      'USAGE',
      `${address} can be reached by others, and there is no token that would let them in; make one with dfs token create`,
    )
  }
}

/** A server that can be reached; `address`: HOST:PORT. What is under way when it is closed is cut off: uploads leave nothing. */
export interface Listening {
  readonly address: string
  readonly publicUrl: string | undefined
  /** Of its certificate, if it uses TLS. */
  readonly fingerprint: string | undefined
  close(): Promise<void>
}

/** USAGE if the address cannot be had; the app is closed then. */
export async function listen(app: FastifyInstance, address: string, what: string): Promise<Listening> {
  const { host, port } = parseAddress(address, 0)
  try {
    await app.listen({ host, port })
  } catch (error) {
    await app.close()
    const { code } = error as NodeJS.ErrnoException
    const why =
      code === 'EADDRINUSE'
        ? 'is in use by another program'
        : code === 'EACCES'
          ? 'is for root alone'
          : `cannot be had (${code})`
    throw fail('USAGE', `the address ${address} for ${what} ${why}; name another HOST:PORT`, error)
  }
  return listening(app, formatAddress({ host, port: (app.server.address() as AddressInfo).port }))
}

export function listening(app: FastifyInstance, address: string): Listening {
  const {
    site: { publicUrl, base },
    certificate,
  } = app
  return {
    address,
    publicUrl: publicUrl && publicUrl.origin + base,
    get fingerprint() {
      return certificate?.fingerprint
    },
    close: () => app.close(),
  }
}
