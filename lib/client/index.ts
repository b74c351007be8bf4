/**
 * The package's public entry point, documented in docs/reference/library.md. Its types do not refer to the rest of lib/, which may
 * change.
 */
import type { DriveApi } from '../api.js'
import { isStore } from '../store/segments/directory.js'
import type { DriveFs } from '../node-fs/drive-fs.js'

export type * from '../api.js'
export { DfsError, isDfsError, type DfsErrorCode } from '../errors.js'
export { connect, type ConnectedDrive, type ConnectOptions } from './connect.js'
export type { DriveFs } from '../node-fs/drive-fs.js'
export type { DriveFileHandle } from '../node-fs/file-handle.js'
export { readFile, writeFile } from './whole-file.js'

export interface CreateOptions {
  /** Shown by `dfs status`. */
  name?: string
  /** The ordering mode, as for `dfs create --order`. It is fixed for the life of the drive. Default 'causal'. */
  order?: string
  /** Required whenever the store is opened. */
  passphrase?: Buffer
  /** Owner of the root directory; default: the user of this process. */
  uid?: number
  gid?: number
  /** Copies of each chunk; default: everything on every device. */
  replication?: string
}

export interface OpenOptions {
  /** Called only if the key file needs a passphrase. */
  passphrase?: () => Promise<Buffer>
  /** How long a read waits for content that other devices have; default 30,000. */
  readDeadlineMs?: number
}

/** A store that this program has opened directly and exclusively. Use `connect` to work alongside a daemon. */
export interface Drive extends DriveApi {
  /** The drive with the functions of node:fs/promises. */
  readonly fs: DriveFs
  /** Called once if the store has to stop, as after a failed write. Every later call fails with STORE_STOPPED. */
  onStop: (error: Error) => void
  /** Called with notices for the user. */
  onNotice: (text: string) => void
}

export const Drive: {
  /** Whether there is a drive in a directory. */
  exists(storeDir: string): boolean
  /** Creates a new drive. Throws STORE_EXISTS or STORE_LOCKED. */
  create(storeDir: string, options?: CreateOptions): Promise<Drive>
  /**
   * Throws STORE_MISSING, STORE_LOCKED, STORE_NEWER, STORE_DAMAGED, STORE_JOINING, PASSPHRASE_NEEDED, PASSPHRASE_WRONG
   * or KEY_KIND.
   */
  open(storeDir: string, options?: OpenOptions): Promise<Drive>
} = {
  exists: isStore,
  // A program that only connects to a daemon should not wait for this code, which is nearly all of dfs.
  create: async (...args) => (await import('../drive.js')).Drive.create(...args),
  open: async (...args) => (await import('../drive.js')).Drive.open(...args),
}
