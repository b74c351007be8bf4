/** Shared by the HTTP servers of a node: connection limits, listening, and the reporting of internal errors. */
import Fastify, { type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import type { IncomingMessage } from 'node:http'
import type { Server as HttpsServer } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { Readable } from 'node:stream'
import { ownSocketPath } from '../client/http-request.js'
import { systemTimers } from '../clock.js'
import { fail } from '../errors.js'
import { HTTP_LINGER_MS } from '../limits.js'
import { formatAddress, parseAddress } from '../swarm/net/address.js'
import { Alarm } from '../util/alarm.js'
import type { AccessFile } from './access-file.js'
import { limitBodies } from './body-memory.js'
import type { Host, OnFault } from './host.js'
import { lingeringClose } from './lingering-close.js'
import { listenOnOwnSocket } from './own-socket.js'
import { detectPlainHttp, type RefusalFormat } from './plain-http.js'
import { Site } from './site.js'
import { Certificate } from './tls.js'
import { listTokens } from './tokens.js'
import { isNetworkAddress, tlsOf, type Endpoint } from './transport.js'

const RENEWAL_CHECK_MS = 3_600_000

declare module 'fastify' {
  interface FastifyInstance {
    site: Site
    certificate: Certificate | undefined
  }
}

/** Port 0 in `address` picks a free port. */
export interface ListenOptions extends Endpoint {
  host: Host
  access: AccessFile
  /** The device is a node (docs/reference/cluster.md). It serves plain HTTP to its own machine, even with TLS. */
  isNode?: boolean | undefined
  /** A connection that is idle for this long is closed. The default is 2 minutes. */
  idleMs?: number
  onFault: OnFault
}

/** Closing idle connections frees the slots of dead ones. Live clients simply reconnect. */
const IDLE_MS = 120_000
const MAX_CONNECTIONS = 8192
const MAX_BODY_BYTES = 1 << 20
/** A request for an archive may list many names. */
const MAX_HEADER_BYTES = 64 << 10

const sentUrls = new WeakMap<IncomingMessage, string>()

/**
 * `request.originalUrl` is the target without the path of the public URL, and `routeOf` maps it to a route. Throws
 * USAGE if the certificate cannot be used.
 */
export async function makeApp(
  options: ListenOptions,
  routeOf: (url: string) => string,
  format?: RefusalFormat,
): Promise<FastifyInstance> {
  const { address, access, isNode = false, idleMs = IDLE_MS, onFault } = options
  const tls = tlsOf(options)
  const site = new Site(address, options)
  const certificate = tls && (await Certificate.open(tls, access, site.names))
  const http = { maxHeaderSize: MAX_HEADER_BYTES, ...lingeringClose(HTTP_LINGER_MS) }
  const app = Fastify({
    ...((certificate ? { https: { ...http, ...certificate.pem, handshakeTimeout: idleMs } } : { http }) as object),
    // Node's request timeout would cut off long uploads. The idle timeout detects stalled ones instead.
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
  limitBodies(app, MAX_BODY_BYTES)
  app.decorate('site', site).decorate('certificate', certificate)
  if (certificate) {
    detectPlainHttp(app, { servesLoopback: isNode, idleMs, format })
    keepTls(app, certificate, onFault)
  }
  return app
}

/** The target of a request as it arrived. */
export function sentUrlOf(request: FastifyRequest): string {
  return sentUrls.get(request.raw) ?? request.originalUrl
}

function keepTls(app: FastifyInstance, certificate: Certificate, onFault: OnFault): void {
  const server = app.server as unknown as HttpsServer
  // The HTTP server does not track a connection until its handshake is done, so closing would wait for it.
  const sockets = new Set<Socket>()
  const renew = (): void =>
    void certificate
      .renew()
      .then((isRenewed) => isRenewed && server.setSecureContext(certificate.pem))
      .catch((error: unknown) => onFault('renewing the TLS certificate', error))
  const renewal = new Alarm(systemTimers).every(RENEWAL_CHECK_MS, renew)
  app.addHook('preClose', async () => {
    renewal.close()
    for (const socket of sockets) socket.destroy()
  })
  server.prependListener('connection', (socket: Socket) => {
    // Timers stand still while the machine is suspended.
    renew()
    sockets.add(socket.once('close', () => sockets.delete(socket)))
    try {
      if (certificate.reload()) server.setSecureContext(certificate.pem)
    } catch (error) {
      // Keep the previous certificate: a renewal replaces the two files one after the other.
      onFault('reloading the TLS certificate', error)
    }
  })
}

/**
 * Creates the server for a protocol other than the node's own. All requests go to the route `/`, with their bodies as
 * streams. A client that sends Expect: 100-continue is either told to continue by `goOn`, or gets a response without
 * having sent its body.
 */
export async function makeGateway(options: ListenOptions, format?: RefusalFormat): Promise<FastifyInstance> {
  const app = await makeApp(options, () => '/', format)
  app.server.on('checkContinue', (request, response) => app.server.emit('request', request, response))
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', (_request, payload, done) => done(null, payload))
  return app
}

/** The body of a gateway request, or an empty stream if it has none. */
export function streamOf({ body }: FastifyRequest): Readable {
  return (body as Readable | null | undefined) ?? Readable.from([])
}

export function goOn({ headers }: FastifyRequest, { raw }: FastifyReply): void {
  if (headers.expect !== undefined) raw.writeContinue()
}

/** Call it before responding without reading the request's body. A long body is cut off by closing the connection. */
export function leaveBody({ raw, headers }: FastifyRequest, reply: FastifyReply): void {
  const isShort =
    Number(headers['content-length'] ?? (headers['transfer-encoding'] === undefined ? 0 : Infinity)) <= MAX_BODY_BYTES
  if (!raw.complete && (!isShort || headers.expect !== undefined)) reply.header('connection', 'close')
}

/** Throws USAGE if other machines can reach the address but no token exists that would let them in. */
export function checkTokens({ address, access }: ListenOptions): void {
  if (isNetworkAddress(address) && listTokens(access).length === 0) {
    throw fail(
      'USAGE',
      `${address} is reachable from other machines, which need a token, but no token exists; create one with dfs token create`,
    )
  }
}

/** A listening server. `address` is HOST:PORT. Closing it aborts requests in progress; their uploads leave nothing. */
export interface Listening {
  readonly address: string
  readonly publicUrl: string | undefined
  /** The fingerprint of its certificate, if it uses TLS. */
  readonly fingerprint: string | undefined
  close(): Promise<void>
}

/** If the address cannot be bound, closes the app and throws USAGE. */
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
          ? 'requires root privileges'
          : `is not available (${code})`
    throw fail('USAGE', `the address ${address} for ${what} ${why}; choose another HOST:PORT`, error)
  }
  return listening(app, formatAddress({ host, port: (app.server.address() as AddressInfo).port }))
}

/** Adds the Unix socket of a server that is listening. Closes the app if that fails. */
export async function addOwnSocket(
  app: FastifyInstance,
  { access }: ListenOptions,
  kind: 'http' | 'webdav',
): Promise<void> {
  try {
    await listenOnOwnSocket(app, ownSocketPath(access.store, kind))
  } catch (error) {
    await app.close()
    throw error
  }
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
