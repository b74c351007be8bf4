/** Finds the HTTP server of a store's daemon, for commands that print its URLs. */
import type { Client } from '../lib/client/client.js'
import { fail } from '../lib/errors.js'
import type { AccessFile } from '../lib/gateway/access-file.js'
import { reachOf } from '../lib/gateway/reach.js'
import type { Endpoint } from '../lib/gateway/transport.js'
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
export async function httpBase(context: Context, access: AccessFile): Promise<HttpBase & { isShared: boolean }> {
  const daemon = await runningDaemon(context)
  const { http, servers } = await daemon.status()
  const { address, isShared = false } = http
    ? { ...servers?.http, address: http }
    : await daemon.http(httpRequest(undefined, context.config))
  return { isShared, ...baseOf({ ...access.read().http, address: address!, isShared }) }
}

export function baseOf(endpoint: Endpoint): HttpBase {
  const { local, outer } = reachOf(endpoint)
  return { local, outer: outer[0] ?? null }
}

/** Says that other machines cannot use a link, and how to change that. */
export function localLinkNotice(isShared: boolean): string {
  const port = isShared ? '4443' : '4000'
  return `this link works only on this machine; to allow access from your network, run dfs http on 0.0.0.0:${port}`
}
