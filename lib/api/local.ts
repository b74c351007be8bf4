/** The API for folders that stay on one device (docs/reference/local-folders.md). */
import type { OnProgress, Path } from './basics.js'
import type { IndexDamage } from './index-damage.js'

export interface LocalFolder {
  /** Identifies the folder in `moveLocal` and `deleteLocal`. */
  id: number
  /** For an orphaned folder, its last known path. If several folders have the same path, " (2)" and so on is added. */
  path: Buffer
  /** The number of regular files, and their total size. */
  files: number
  bytes: number
  /** Its parent was removed from the drive, so mounts do not show it. */
  isOrphaned: boolean
  /** The drive has a shared file or folder at the same path, which mounts show as "NAME (shared)". */
  hidesShared: boolean
}

export interface LocalPatterns {
  /** A new folder whose name matches one of these is local. They are the same on all devices. */
  patterns: string[]
}

/** The totals of this device's local folders, including the orphaned ones. */
export interface LocalStatus {
  folders: number
  orphans: number
  files: number
  bytes: number
  /** The part of the drive's `dirtyBytes` that is in local folders. */
  dirtyBytes: number
  /** Some of their data is known to be damaged. `fsck` names the files. */
  isDamaged: boolean
  indexDamage?: IndexDamage
}

export interface ConvertOptions {
  /** Only checks the folder and counts its files. */
  dryRun?: boolean | undefined
  /** Cancels the copy. The call then throws EINTR, and the folder stays as it was. */
  signal?: AbortSignal | undefined
}

export interface Conversion {
  /** The number of regular files, and their total size. */
  files: number
  bytes: number
  /**
   * Whether the original is gone. Files that change at the last moment are kept: after `makeLocal` in "NAME (shared)",
   * and after `shareLocal` in an orphaned folder.
   */
  isOriginalRemoved: boolean
}

export interface LocalApi {
  /** Lists the patterns, and this device's local folders by path. Throws EIO if their store cannot be opened. */
  localFolders(): Promise<LocalPatterns & { folders: LocalFolder[] }>
  /** The path of the local folder that is or contains `path`, if there is one. */
  localFolderAt(path: Path): Promise<string | undefined>
  /** Adds names of folders, which may contain `*` and `?`. Existing folders stay as they are. Throws USAGE and EROFS. */
  addLocalPatterns(patterns: string[]): Promise<LocalPatterns>
  /** Existing local folders stay local. Throws ENOENT for an unknown pattern, and EROFS. */
  removeLocalPatterns(patterns: string[]): Promise<LocalPatterns>
  /**
   * Copies a shared folder into a local one at the same path, and then deletes it from the drive, on all devices.
   * Throws EBUSY if the folder changes meanwhile or has a file open for writing, EEXIST if it is local already, EIO if
   * its contents are unavailable, EINVAL if git needs the folder, ENOENT, ENOTDIR, ENOSPC and EROFS.
   */
  makeLocal(path: Path, options?: ConvertOptions, onProgress?: OnProgress): Promise<Conversion>
  /** The reverse of `makeLocal`, with the same errors. Throws EEXIST if the drive has a shared entry at the path. */
  shareLocal(path: Path, options?: ConvertOptions, onProgress?: OnProgress): Promise<Conversion>
  /** Puts an orphaned folder at `path`, where it is a local folder again. Throws ENOENT, EEXIST and EINVAL. */
  moveLocal(id: number, path: Path): Promise<void>
  /** Deletes an orphaned folder for good. Throws ENOENT, and EINVAL if the folder is not orphaned. */
  deleteLocal(id: number): Promise<void>
}
