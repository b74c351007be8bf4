/** Connects to a drive through the daemon of its store, or opens the store directly if no daemon is running. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DriveApi } from '../api.js'
import { loadConfig, refuseStoreInDrive } from '../config.js'
import { fail, isDfsError } from '../errors.js'
import { Client } from './client.js'
import type { DriveFs } from '../node-fs/drive-fs.js'
import { isNodeUrl } from './node.js'
import { connectAfterRestart } from './await-restart.js'

/** How long to wait for each program that holds the store's lock. Most finish soon; one that does not is reported. */
const LOCKED_TIMEOUT_MS = 3000
const RETRY_INTERVAL_MS = 50

export interface ConnectedDrive extends DriveApi {
  /** The drive with the functions of node:fs/promises. */
  readonly fs: DriveFs
}

export interface ConnectOptions {
  /** Called only if no daemon is running and the store's key file needs a passphrase. */
  passphrase?: () => Promise<Buffer>
  /** For a remote node: the token that `dfs token create` printed there. */
  token?: string
  /** For a node with a self-signed certificate: its fingerprint, as `dfs status` shows it there. */
  fingerprint?: string
}

/**
 * Connects to the drive at `where`: a store directory, or a remote node as `http://HOST:PORT`. The default is the same
 * as on the command line. Close the drive when you are done: a store that was opened here stays locked until then.
 * Throws the errors of Drive.open, EACCES for a node, and DAEMON_UNREACHABLE, also for a daemon of an older version.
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
    throw fail('USAGE', 'a token or fingerprint requires the URL of a remote device, such as http://HOST:PORT')
  if (where !== undefined) return connectStore(where, passphrase)
  const config = loadConfig()
  if (config.node) return Client.connectNode(config.node)
  refuseStoreInDrive(config)
  return connectStore(config.store, passphrase)
}

async function connectStore(storeDir: string, passphrase: ConnectOptions['passphrase']): Promise<ConnectedDrive> {
  let deadlineMs = Infinity
  let holder = ''
  for (let isFirst = true; ; isFirst = false) {
    const client = await (isFirst ? connectAfterRestart(storeDir) : Client.connect(storeDir))
    if (client) return client
    // Imported lazily, because loading it takes longer than a call to a daemon.
    const { openStore } = await import('../open-store.js')
    try {
      return await openStore(storeDir, passphrase ? { passphrase } : {})
    } catch (error) {
      if (!isDfsError(error, 'STORE_LOCKED')) throw error
      // The message names the holder. Restart the timeout when the lock has passed to another program.
      if (error.message !== holder) deadlineMs = performance.now() + LOCKED_TIMEOUT_MS
      holder = error.message
      if (performance.now() > deadlineMs) throw error
    }
    await sleep(RETRY_INTERVAL_MS)
  }
}
