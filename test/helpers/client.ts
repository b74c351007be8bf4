import { Client } from '../../lib/client/client.js'

/**
 * Connects to the daemon of a store, also if it belongs to a release, which `Client.connect` refuses. Such a daemon
 * ignores the arguments that it does not know.
 */
export function clientOf(store: string): Promise<Client | undefined> {
  return Client.connectAny(store) as Promise<Client | undefined>
}
