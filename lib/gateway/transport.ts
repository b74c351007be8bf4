/**
 * Decides whether a server uses TLS. Invariant: a server exchanges plain HTTP with another machine only if the user has
 * declined TLS, or has named a proxy for a server with a port of its own. Settings are stored as the user gave them, so
 * the rule also applies to a server that an earlier release has remembered.
 */
import type { ServerSettings, TlsSettings } from '../client/http-request.js'
import { isLoopback, parseAddress } from '../swarm/net/address.js'

export interface Endpoint extends ServerSettings {
  /** HOST:PORT. */
  address: string
  /** The server shares the port of the devices. That port cannot use TLS, and listens wherever the devices do. */
  isShared?: boolean | undefined
}

/** The certificate that the server uses, or undefined if it has no TLS. */
export function tlsOf({ address, tls, publicUrl, isShared }: Endpoint): TlsSettings | undefined {
  if (tls !== undefined) return tls === 'off' ? undefined : tls
  return isShared || publicUrl !== undefined || !isNetworkAddress(address) ? undefined : 'own'
}

/** Whether the server refuses all requests of other machines, because it cannot encrypt them. */
export function refusesNetwork({ tls, isShared }: Omit<Endpoint, 'address'>): boolean {
  return isShared === true && tls !== 'off'
}

/** Whether other machines may be able to reach HOST:PORT. Any name but localhost can stand for such an address. */
export function isNetworkAddress(address: string): boolean {
  const { host } = parseAddress(address, 0)
  return host !== 'localhost' && !isLoopback(host)
}

/** What to do about `refusesNetwork`. */
export const SHARED_PORT_ADVICE =
  'to serve them with TLS, give HTTP a port of its own, such as 0.0.0.0:4443 in dfs http on or HTTP_PORT; to serve them unencrypted, use --no-tls or DFS_TLS=off'
