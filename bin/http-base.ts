/** Finds the HTTP server of a store's daemon, for commands that print its URLs. */
import type { Client } from '../lib/client/client.js'
import type { ServerSettings } from '../lib/client/http-request.js'
import { fail } from '../lib/errors.js'
import type { AccessFile } from '../lib/gateway/access-file.js'
import { reachOf } from '../lib/gateway/reach.js'
import type { Context } from './context.js'
import { httpRequest } from './http-options.js'

/** `local`: the address for this machine. `outer`: the address for other machines, or null if they are not served. */
export interface HttpBase {
  local: string
  outer: string | null
}

export async function runningDaemon(context: Context): Promise<Client> {
  const daemon = await context.daemon()
  if (!daemon) throw fail('DAEMON_UNREACHABLE', 'the daemon is not running; start it with dfs mount DIR or dfs serve')
  return daemon
}

/** Starts the server if it is off. */
export async function httpBase(context: Context, access: AccessFile): Promise<HttpBase & { daemon: Client }> {
  const daemon = await runningDaemon(context)
  const address = (await daemon.status()).http ?? (await daemon.http(httpRequest(undefined, context.config))).address!
  return { daemon, ...baseOf(address, access.read().http) }
}

export function baseOf(address: string, settings: ServerSettings = {}): HttpBase {
  const { local, outer } = reachOf(address, settings)
  return { local, outer: outer[0] ?? null }
}

/** Explains why other machines cannot connect, and how to change that. */
export const OPEN_NETWORK =
  'this link works only on this machine; to allow access from your network, run dfs http on 0.0.0.0:4000 --tls'
