/** Tells the user how other machines reach the servers that a command has started. */
import { Client } from '../lib/client/client.js'
import type { HttpRequest } from '../lib/client/http-request.js'
import { isNetworkAddress, refusesNetwork, SHARED_PORT_ADVICE, tlsOf, type Endpoint } from '../lib/gateway/transport.js'
import type { Context } from './context.js'

/** Says if a server on a network address is unencrypted, or refuses other machines. */
export function tellTransport(context: Context, endpoint: Endpoint): void {
  const { address, tls, publicUrl } = endpoint
  if (!isNetworkAddress(address)) return
  if (refusesNetwork(endpoint))
    context.notice(
      `${address} is also the port for devices and cannot use TLS, so it refuses HTTP from other machines; ${SHARED_PORT_ADVICE}`,
    )
  else if (tls === 'off' && publicUrl === undefined)
    context.notice(`TLS is off, so the tokens and files of ${address} cross the network unencrypted`)
}

/** For `dfs serve`, after the daemon has started the servers of its options. */
export async function tellServers(context: Context, requests: readonly (HttpRequest | undefined)[]): Promise<void> {
  const endpoints = requests.flatMap((one) => (one?.address ? [{ ...one, address: one.address }] : []))
  if (!endpoints.some((one) => isNetworkAddress(one.address) || tlsOf(one))) return
  const client = await Client.connect(context.config.store)
  if (!client) return
  try {
    const { servers = {} } = await client.status()
    const fingerprint = endpoints.map(({ kind = 'http' }) => servers[kind]?.fingerprint).find(Boolean)
    if (fingerprint) context.say(`The SHA-256 fingerprint of the TLS certificate is ${fingerprint}`)
    for (const one of endpoints) tellTransport(context, { ...one, isShared: servers[one.kind ?? 'http']?.isShared })
  } finally {
    await client.close()
  }
}
