/** Derives the URLs of the HTTP server from the address that it listens on. */
import { formatAddress, isLoopback, ownAddresses, parseAddress } from '../swarm/net/address.js'
import { refusesNetwork, tlsOf, type Endpoint } from './transport.js'

export interface Reach {
  /** The URL for this machine. */
  local: string
  /** The URLs for other machines, the best first. Empty if the server serves only this machine. */
  outer: string[]
}

export function reachOf(endpoint: Endpoint): Reach {
  const { address, publicUrl } = endpoint
  if (publicUrl !== undefined) return { local: publicUrl, outer: [publicUrl] }
  const { host, port } = parseAddress(address, 0)
  const isAny = host === '0.0.0.0' || host === '::'
  const hosts = (isAny ? ownAddresses(host) : [host]).filter((one) => one !== 'localhost' && !isLoopback(one))
  const urlOf = (one: string): string => `${tlsOf(endpoint) ? 'https' : 'http'}://${formatAddress({ host: one, port })}`
  return {
    local: urlOf(isAny || hosts.length === 0 ? 'localhost' : host),
    outer: refusesNetwork(endpoint) ? [] : hosts.map(urlOf),
  }
}
