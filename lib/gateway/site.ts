/** How clients see a server: under which names and path, whether through a proxy, and whether over TLS. */
import type { IncomingHttpHeaders } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { hostname } from 'node:os'
import type { ServerSettings } from '../client/http-request.js'
import { parseAddress } from '../swarm/net/address.js'
import { isOwnSocket } from './own-socket.js'

type Asking = { headers: IncomingHttpHeaders; socket: Socket }

const LOCAL_NAMES = ['localhost', '127.0.0.1', '[::1]']
/** Headers that only a proxy or a tunnel adds. */
const FORWARDING =
  /^(forwarded|via|x-forwarded-.*|x-real-ip|x-original-.*|x-client-ip|true-client-ip|cf-connecting-ip)$/

export class Site {
  /** The path of the public URL, without a slash at its end; empty at the root. Paths in responses begin with it. */
  readonly base: string
  readonly publicUrl: URL | undefined
  /** The configured names of the server, in lower case and without a port. */
  readonly names: ReadonlySet<string>
  /** The configured names by which other machines reach the server. */
  readonly #outerNames: ReadonlySet<string>
  /** The machine's own names. They are not in `names`, so that a new host name does not replace a pinned certificate. */
  readonly #machineNames: ReadonlySet<string>

  /** `address` is HOST:PORT, where the server listens. */
  constructor(address: string, { allowHosts = [], publicUrl }: ServerSettings) {
    this.publicUrl = publicUrl === undefined ? undefined : new URL(publicUrl)
    this.base = this.publicUrl?.pathname.replace(/\/+$/, '') ?? ''
    const { host } = parseAddress(address, 0)
    const outer = [...allowHosts, ...(this.publicUrl ? [this.publicUrl.hostname] : [])].map(nameIn)
    this.#outerNames = new Set(outer.filter((name) => !LOCAL_NAMES.includes(name)))
    this.names = new Set([
      ...LOCAL_NAMES,
      ...outer,
      ...(/^(0\.0\.0\.0|\[?::\]?)$/.test(host) ? [] : [host.toLowerCase()]),
    ])
    const machine = hostname().toLowerCase()
    const [short] = machine.split('.')
    this.#machineNames = new Set([machine, short, `${short}.local`].filter((name) => !this.names.has(name)))
  }

  /** Whether a Host header has a name of this machine that is not configured. */
  isMachineName(host: string): boolean {
    return this.#machineNames.has(nameIn(host))
  }

  /** Whether a request may have been forwarded for someone other than the program that made the connection. */
  mayBeProxied(headers: IncomingHttpHeaders): boolean {
    if (this.publicUrl || (this.#outerNames.size > 0 && this.#outerNames.has(nameIn(headers.host ?? '')))) return true
    // Anybody on the local network can answer for such a name, and so serve a page under it before pointing it here.
    if (this.isMachineName(headers.host ?? '')) return true
    return isForwarded(headers)
  }

  /** Whether a request came over HTTPS, to this server or to the proxy that the owner has named. Headers prove nothing. */
  isHttps({ socket }: Asking): boolean {
    return socket instanceof TLSSocket || this.publicUrl?.protocol === 'https:'
  }

  /** Whether the client seems to use HTTPS. Use it only for cookies and addresses, where a lie harms only the liar. */
  isSecure(request: Asking): boolean {
    const { headers } = request
    const proto = `${String(headers['x-forwarded-proto'])} ${/\bproto="?(\w+)/i.exec(headers.forwarded ?? '')?.[1]}`
    return this.isHttps(request) || /\bhttps\b/i.test(proto)
  }

  /** The address of the server's root for the client of a request, without a slash at its end. */
  urlFor(request: Asking): string {
    if (isOwnSocket(request.socket)) return `http://${request.headers.host}${this.base}`
    return this.publicUrl
      ? this.publicUrl.origin + this.base
      : `${this.isSecure(request) ? 'https' : 'http'}://${request.headers.host}`
  }

  /**
   * The target of a request without `base`. Proxies either pass the path on or remove `base` from it. If the rest of
   * the path also begins with `base`, the two cases differ only if the proxy names the removed part in
   * X-Forwarded-Prefix.
   */
  targetOf(url: string, headers: IncomingHttpHeaders): string {
    return this.base !== '' && String(headers['x-forwarded-prefix']).replace(/\/+$/, '') === this.base
      ? url
      : this.#withoutBase(url)
  }

  /**
   * The target that a header such as Destination names, without `base`. Undefined if it is on another server. Proxies
   * do not change such headers, and many drop the port from Host, so any name of this server is accepted.
   */
  targetIn(address: string, headers: IncomingHttpHeaders): string | undefined {
    const [, host, rest] = /^https?:\/\/([^/?#]*)(.*)$/is.exec(address) ?? [address, undefined, address]
    const isOurs = host === undefined || this.names.has(nameIn(host)) || nameIn(host) === nameIn(headers.host ?? '')
    return isOurs ? this.#withoutBase(rest || '/') : undefined
  }

  #withoutBase(url: string): string {
    if (this.base === '' || !url.startsWith(this.base)) return url
    const rest = url.slice(this.base.length)
    return rest.startsWith('/') ? rest : /^($|\?)/.test(rest) ? `/${rest}` : url
  }
}

/** Whether a request says that a proxy has passed it on. */
export function isForwarded(headers: IncomingHttpHeaders): boolean {
  return Object.keys(headers).some((name) => FORWARDING.test(name))
}

/** The name in a Host header. */
export function nameIn(host: string): string {
  return host.toLowerCase().replace(/:\d*$/, '')
}
