/**
 * Authenticates requests. Any web page in a browser can send requests to a server on the same machine, and so can any
 * user of that machine. The rules:
 *
 * - `Host` must be a name of this server on every request, because DNS rebinding can point a page's own name here.
 *   The machine's own names are accepted too, but only with a token.
 * - A request with a foreign `Origin` or `Sec-Fetch-Site` comes from another page, and is refused. An Origin that
 *   equals the Host proves nothing.
 * - A token defines its owner's permissions. It is sent in `Authorization`, never in the URL, which ends up in logs
 *   and histories. Programs that support only user names and passwords send it as the password.
 * - A browser that has logged in keeps a token in a cookie, which scripts and cross-site requests do not get. Cookies
 *   ignore ports, so another server on this machine sees it too. A session that was issued to the daemon's user on
 *   this machine is therefore valid only for that user's programs.
 * - The page itself and shared links are open to everyone who can reach the server, even by a link on another site.
 * - Over TCP, every other request needs a token. The owner of a connection proves nothing, because it may be a tunnel.
 *   The only exception is in node-upload.ts.
 * - Programs on the server's Unix socket (own-socket.ts) need no token, unless they are browsers or proxies.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { isIP, type Socket } from 'node:net'
import { isOwnSocket } from './own-socket.js'
import { userAt } from './peer-user.js'
import { isForwarded, type Site } from './site.js'
import type { TokenFolders } from './token-folders.js'
import type { Grant, Scope, TokenBook } from './tokens.js'

export interface GuardOptions {
  site: Site
  tokens: Pick<TokenBook, 'find'>
  folders: TokenFolders
  /** The daemon's user id. */
  uid: number
}

export interface Refusal {
  status: 401 | 403 | 421
  message: string
}
export type Verdict = { scope: Grant } | Refusal

type Asking = Pick<IncomingMessage, 'method' | 'headers' | 'socket'>

const ALL: Scope = { mayWrite: true, folder: '/' }

/** Whether this method is read-only. */
export function isReading(method: string): boolean {
  return ['GET', 'HEAD', 'OPTIONS'].includes(method)
}

export class Guard {
  readonly #options: GuardOptions
  /** Cached by socket, because the user at the other end does not change. */
  readonly #isOwn = new WeakMap<Socket, boolean>()
  /** The last accepted Host header, with its port. */
  #knownHost: string | undefined

  constructor(options: GuardOptions) {
    this.#options = options
  }

  /** Returns the permissions of a request, or the reason for refusing it. */
  async judge(request: Asking): Promise<Verdict> {
    const { method = 'GET', headers } = request
    const refusal = this.#refuse(request, false)
    if (refusal) return refusal
    const { origin, authorization } = headers
    const site = headers['sec-fetch-site']
    if (authorization !== undefined) {
      const secret = secretIn(authorization)
      const scope = secret && (await this.#grantOf(secret, request))
      return scope
        ? { scope }
        : { status: 401, message: 'the token is invalid, expired or revoked; create a new one with dfs token create' }
    }
    const cookie = cookieIn(headers)
    const session = cookie === undefined ? undefined : await this.#grantOf(cookie, request)
    if (session?.token?.kind === 'session') {
      // A browser without Sec-Fetch-Site is old, but sends Origin with every request that changes something.
      const isOwnOrigin =
        origin !== undefined && (hostOf(origin) === headers.host || origin === this.#options.site.publicUrl?.origin)
      const isOwnPage = isReading(method) || site === 'same-origin' || (site === undefined && isOwnOrigin)
      return isOwnPage
        ? { scope: session }
        : { status: 403, message: 'a browser session can change data only from the web page of this server' }
    }
    if (isOwnSocket(request.socket) && !isBrowser(headers) && !isForwarded(headers)) return { scope: ALL }
    return {
      status: 401,
      message: 'a token is required; create one with dfs token create, and send it as Authorization: Bearer TOKEN',
    }
  }

  async #grantOf(secret: string, request: Asking): Promise<Grant | undefined> {
    const token = this.#options.tokens.find(secret)
    return token && (!token.isLocal || (await this.isOwnUser(request)))
      ? { mayWrite: token.mayWrite, folder: token.folder, token, binding: this.#options.folders.of(token) }
      : undefined
  }

  /** For public routes: returns the reason for refusing the request, if there is one. */
  refusePublic(request: Asking): Refusal | undefined {
    return this.#refuse(request, true)
  }

  #refuse({ method = 'GET', headers, socket }: Asking, isPublic: boolean): Refusal | undefined {
    const { host, origin } = headers
    if (
      host === undefined ||
      !(this.#isOurs(host) || isAddressOf(socket, host) || this.#options.site.isMachineName(host))
    ) {
      return {
        status: 421,
        message: `the host name ${JSON.stringify(host ?? '')} is not allowed; to allow it, start the server with --allow-host NAME`,
      }
    }
    // The user has followed a link.
    if (
      isPublic &&
      method === 'GET' &&
      headers['sec-fetch-mode'] === 'navigate' &&
      headers['sec-fetch-dest'] === 'document'
    )
      return undefined
    const site = headers['sec-fetch-site']
    const isForeign =
      (site !== undefined && site !== 'none' && site !== 'same-origin') ||
      (origin !== undefined && !this.#isOurOrigin(origin, host))
    return isForeign ? { status: 403, message: 'cross-site requests are not allowed' } : undefined
  }

  /** Ignores the port, because the server may be reached through a forwarded one. */
  #isOurs(host: string): boolean {
    if (host === this.#knownHost) return true
    const isOurs = this.#options.site.names.has(host.toLowerCase().replace(/:\d*$/, ''))
    if (isOurs) this.#knownHost = host
    return isOurs
  }

  #isOurOrigin(origin: string, host: string): boolean {
    const from = hostOf(origin)
    if (from === undefined) return false
    return this.#isOurs(from) || (from === host && (isIP(nameOf(host)) !== 0 || this.#options.site.isMachineName(host)))
  }

  /** Whether a request without credentials comes over loopback from a program of the daemon's user, which may be a tunnel. */
  async isTokenlessProgram(request: Asking): Promise<boolean> {
    const { headers } = request
    return headers.authorization === undefined && !isBrowser(headers) && (await this.isOwnUser(request))
  }

  /** Whether the daemon's own user is at the other end of a TCP connection. It does not tell who has made the request. */
  async isOwnUser({ headers, socket }: Asking): Promise<boolean> {
    if (this.#options.site.mayBeProxied(headers)) return false
    let isOwn = this.#isOwn.get(socket)
    if (isOwn === undefined) this.#isOwn.set(socket, (isOwn = (await userAt(socket)) === this.#options.uid))
    return isOwn
  }
}

function isBrowser(headers: IncomingHttpHeaders): boolean {
  return headers.origin !== undefined || headers['sec-fetch-site'] !== undefined
}

function secretIn(authorization: string): string | undefined {
  const [, kind, value] = /^(Bearer|Basic) +(\S+)$/i.exec(authorization) ?? []
  if (kind?.toLowerCase() !== 'basic') return value
  return Buffer.from(value, 'base64')
    .toString()
    .replace(/^[^:]*:/, '')
}

/** The name includes the port, so that two servers on one machine have separate cookies. */
export function cookieName(host: string | undefined): string {
  return `dfs_${/:(\d+)$/.exec(host ?? '')?.[1] ?? '80'}`
}

/** `name` defaults to the session cookie. */
export function cookieIn({ cookie, host }: IncomingHttpHeaders, name?: string): string | undefined {
  if (cookie === undefined) return undefined
  const wanted = name ?? cookieName(host)
  for (const pair of cookie.split(';')) {
    const at = pair.indexOf('=')
    if (at > 0 && pair.slice(0, at).trim() === wanted) return pair.slice(at + 1).trim()
  }
  return undefined
}

function hostOf(origin: string): string | undefined {
  try {
    return new URL(origin).host
  } catch {
    return undefined
  }
}

function nameOf(host: string): string {
  return host.replace(/:\d*$/, '').replace(/^\[|\]$/g, '')
}

/** Whether `host` is the socket's own IP address. DNS rebinding needs a name, so it cannot produce such a request. */
function isAddressOf(socket: Pick<Socket, 'localAddress'>, host: string): boolean {
  const name = nameOf(host)
  return isIP(name) !== 0 && name === socket.localAddress?.replace(/^::ffff:/, '')
}
