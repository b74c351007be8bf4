/** Derives the URLs of the HTTP server from the address that it listens on. */
import type { ServerSettings } from '../client/http-request.js'
import { formatAddress, isLoopback, ownAddresses, parseAddress } from '../swarm/net/address.js'

export interface Reach {
  /** The URL for this machine. */
  local: string
  /** The URLs for other machines, the best first. Empty if the server serves only this machine. */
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
