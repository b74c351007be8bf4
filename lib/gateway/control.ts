/**
 * `Upgrade: dfs` at /control switches the connection to the protocol of the control socket (lib/client/protocol.ts), so
 * that a remote program can use the drive like a local one. The guard checks every call again, so a revoked token stops
 * working at its next call.
 */
import { type IncomingMessage, type Server, STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { fail } from '../errors.js'
import type { ServiceApi } from '../service/calls.js'
import { Connections } from '../service/connections.js'
import type { Guard, Verdict } from './guard.js'
import type { Host } from './host.js'
import { permit } from './permit.js'
import { scopedTo } from './scoped-drive.js'
import type { Site } from './site.js'
import type { Grant } from './tokens.js'

/** Limit on concurrent remote clients. */
const MAX_CONNECTIONS = 256
/** Idle connections are allowed. TCP keep-alive detects those whose client has disappeared. */
const KEEP_ALIVE_MS = 60_000
const NO_TOKEN = 'a token is required; create one there with dfs token create, and put it in DFS_TOKEN'

export interface ControlGateOptions {
  server: Server
  site: Site
  guard: Guard
  host: Host
  onFault(what: string, error: unknown): void
}

export class ControlGate {
  readonly #options: ControlGateOptions
  readonly #connections: Connections

  constructor(options: ControlGateOptions) {
    this.#options = options
    this.#connections = new Connections((call, error) => options.onFault(`handling the call ${call} over HTTP`, error))
    // Clients may offer other protocols, such as h2c, and accept that the offer is ignored.
    const shouldUpgradeCallback = ({ url = '/', headers }: IncomingMessage): boolean =>
      headers.upgrade?.toLowerCase() === 'dfs' && options.site.targetOf(url, headers).split('?', 1)[0] === '/control'
    Object.assign(options.server, { shouldUpgradeCallback })
    options.server.on(
      'upgrade',
      (request: IncomingMessage, socket: Socket, head: Buffer) =>
        void this.#upgrade(request, socket, head).catch(() => socket.destroy()),
    )
  }

  /** Disconnects the clients that have anything open. */
  reset(): void {
    this.#connections.reset()
  }

  close(): Promise<void> {
    return this.#connections.close()
  }

  async #upgrade(request: IncomingMessage, socket: Socket, head: Buffer): Promise<void> {
    socket.on('error', () => socket.destroy())
    const verdict = await this.#judge(request)
    if (!('scope' in verdict)) {
      const lacksToken = verdict.status === 401 && request.headers.authorization === undefined
      return refuse(socket, verdict.status, lacksToken ? NO_TOKEN : verdict.message)
    }
    if (this.#connections.count >= MAX_CONNECTIONS)
      return refuse(socket, 503, `too many connections (the limit is ${MAX_CONNECTIONS}); try again later`)
    socket.setTimeout(0)
    socket.setKeepAlive(true, KEEP_ALIVE_MS)
    // Sockets of an HTTP server allow half-open connections by default.
    socket.allowHalfOpen = false
    socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: dfs\r\n\r\n')
    if (head.length > 0) socket.unshift(head)
    this.#connections.accept(socket, this.#serviceFor(request, verdict.scope))
  }

  /** Judges the request as a write, which a browser may send only from the server's own page. */
  #judge({ headers, socket }: IncomingMessage): Promise<Verdict> {
    return this.#options.guard.judge({ method: 'POST', headers, socket })
  }

  /** Calls that concern the daemon's machine are refused by `permit`, and again here as a safeguard. */
  #serviceFor(request: IncomingMessage, { folder, binding }: Grant): ServiceApi {
    const { host } = this.#options
    const refused = (): Promise<never> =>
      Promise.reject(
        fail(
          'EACCES',
          'this operation is not available over HTTP; run the command on the machine where the daemon runs',
        ),
      )
    return {
      // The token stays the same, and so does its folder.
      get drive() {
        return scopedTo(host.drive, { folder, binding })
      },
      ready: () => host.ready?.(),
      status: () => host.status(),
      permit: async (call, args) => {
        const verdict = await this.#judge(request)
        if (!('scope' in verdict)) throw fail('EACCES', verdict.message)
        await permit(host.drive, verdict.scope, call, args)
      },
      mount: refused,
      unmount: refused,
      unmounted: refused,
      http: refused,
      stop: refused,
    }
  }
}

function refuse(socket: Socket, status: number, message: string): void {
  const body = Buffer.from(JSON.stringify({ code: 'REFUSED', message }))
  const headers = [
    'Content-Type: application/json',
    `Content-Length: ${body.length}`,
    'Connection: close',
    ...(status === 401 ? ['WWW-Authenticate: Bearer'] : []),
  ]
  socket.end(
    Buffer.concat([Buffer.from(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers.join('\r\n')}\r\n\r\n`), body]),
  )
  // Discard any further input.
  socket.resume()
}
