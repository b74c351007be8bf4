/** A drive by whichever way there is: the daemon of its store, or else the store itself. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DriveApi } from '../api.js'
import { loadConfig } from '../config.js'
import { fail, isDfsError } from '../errors.js'
import { Client } from './client.js'
import type { DriveFs } from '../node-fs/drive-fs.js'
import { isNodeUrl } from './node.js'

/** Another program that holds the store is over soon, and so is the one after it; a long one is reported. */
const LOCKED_TIMEOUT_MS = 3000
const RETRY_INTERVAL_MS = 50

export interface ConnectedDrive extends DriveApi {
  /** The drive with the functions of node:fs/promises. */
  readonly fs: DriveFs
}

export interface ConnectOptions {
  /** Asked for only if no daemon runs, and the store's key file needs one. */
  passphrase?: () => Promise<Buffer>
  /** For the node of another machine: what `dfs token create` has printed there. */
  token?: string
  /** For a node with `--tls`: the fingerprint of its certificate, as `dfs status` shows it there. */
  fingerprint?: string
}

/**
 * A drive: that of the store in the directory `where`, or that of another machine's node, `http://HOST:PORT`. By default what the command
 * line takes. Close it: a store that was opened here is free for others only then. Throws as Drive.open; of a node EACCES, DAEMON_UNREACHABLE.
 */
export async function connect(
  where?: string,
  { passphrase, token, fingerprint }: ConnectOptions = {},
): Promise<ConnectedDrive> {
  if (where !== undefined && isNodeUrl(where))
    return Client.connectNode({
      url: where,
      ...(token !== undefined && { token }),
      ...(fingerprint !== undefined && { fingerprint }),
    })
  if ((token ?? fingerprint) !== undefined)
    throw fail('USAGE', 'a token or a fingerprint is for the address of a node, http://HOST:PORT')
  const { store, node } = where === undefined ? loadConfig() : { store: where }
  return node ? Client.connectNode(node) : connectStore(store, passphrase)
}

async function connectStore(storeDir: string, passphrase: ConnectOptions['passphrase']): Promise<ConnectedDrive> {
  let deadlineMs = Infinity
  let holder = ''
  for (;;) {
    const client = await Client.connect(storeDir)
    if (client) return client
    // Loaded when it is needed: it takes longer than to ask a daemon.
    const { openStore } = await import('../open-store.js')
    try {
      return await openStore(storeDir, passphrase ? { passphrase } : {})
    } catch (error) {
      if (!isDfsError(error, 'STORE_LOCKED')) throw error
      // It names who holds it: the store has gone from one to the next.
      if (error.message !== holder) deadlineMs = performance.now() + LOCKED_TIMEOUT_MS
      holder = error.message
      if (performance.now() > deadlineMs) throw error
    }
    await sleep(RETRY_INTERVAL_MS)
  }
}
