/** The API for named snapshots (docs/reference/history.md#named-snapshots). */
import type { OnProgress, Path } from './basics.js'

export interface Snapshot {
  /** The snapshot is the folder `/.dfs/snapshots/NAME`. */
  name: string
  /** The file or folder that was saved. It has the same path inside the snapshot. */
  path: Buffer
  /** When it was taken, by the clock of the device that took it, in milliseconds since 1970. */
  createdMs: number
  /** The number of entries other than folders. */
  files: number
  /** The total size of the files. Contents that the drive or another snapshot also has take no extra space. */
  bytes: number
  /** The id of the device that took it; null if unknown. */
  device: string | null
  deviceName: string
  /**
   * Set only by `createSnapshot`, and only while a device is set aside: the number of files whose contents no connected
   * device has. The snapshot does not keep the absent device from deleting them.
   */
  missingFiles?: number
}

export interface CreateSnapshotOptions {
  /** The file or folder to save. The default is the whole drive. Symlinks are not followed. */
  path?: Path | undefined
  /** Cancels the call, which then throws EINTR and leaves no snapshot. */
  signal?: AbortSignal | undefined
}

export interface SnapshotsApi {
  /** Lists the snapshots, oldest first. */
  snapshots(): Promise<Snapshot[]>
  /**
   * Saves the current state of the drive as the read-only folder `/.dfs/snapshots/NAME`, without copying file contents.
   * The snapshot is complete and on disk when the call returns. Throws EEXIST if the name is in use or the drive has a
   * `/.dfs` of its own, EINVAL for an invalid name, ENOENT, EROFS and ENOSPC. Throws EBUSY if a file changed meanwhile
   * whose contents are not on this device, and EOPNOTSUPP if a device of the drive needs an upgrade.
   */
  createSnapshot(name: string, options?: CreateSnapshotOptions, onProgress?: OnProgress): Promise<Snapshot>
  /** Deletes a snapshot on all devices. Throws ENOENT and EROFS. */
  removeSnapshot(name: string): Promise<void>
}
