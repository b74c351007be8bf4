/** Where the HTTP server is reached, by the address that it listens on. */
import type { ServerSettings } from '../client/http-request.js'
import { formatAddress, isLoopback, ownAddresses, parseAddress } from '../swarm/net/address.js'

export interface Reach {
  /** For this machine. */
  local: string
  /** For others, the best first; none while it serves this one alone. */
  outer: string[]
}

export function reachOf(address: string, { publicUrl, tls }: ServerSettings = {}): Reach {
  if (publicUrl !== undefined) return { local: publicUrl, outer: [publicUrl] }
  const { host, port } = parseAddress(address, 0)
  const isAny = host === '0.0.0.0' || host === '::'
  const hosts = (isAny ? ownAddresses(host) : [host]).filter((one) => one !== 'localhost' && !isLoopback(one))
  const urlOf = (one: string): string => `${tls ? 'https' : 'http'}://${formatAddress({ host: one, port })}`
  return { local: urlOf(isAny || hosts.length === 0 ? 'localhost' : host), outer: hosts.map(urlOf) }
}
