/** The trash: deletions that are still in the drive's history, and undoing them (docs/reference/history.md). */
import type { OnProgress, Path } from './basics.js'

/** One deleted file, or one deleted folder together with its contents. */
export interface TrashEntry {
  path: Buffer
  type: 'file' | 'directory' | 'symlink' | 'fifo' | 'socket' | 'chardev' | 'blockdev'
  /** When it was deleted. */
  timeMs: number
  /** For a folder, when the first of its contents was deleted. Otherwise the same as `timeMs`. */
  startMs: number
  /** The number of files and folders, including the entry itself. Symlinks and special files count as files. */
  files: number
  directories: number
  bytes: number
  /** The ID and name of the device that deleted it; null and '' if unknown. */
  device: string | null
  deviceName: string
  isThisDevice: boolean
  /** Programs use its name for temporary files, or it was the backup during a save. Listed only with `all`. */
  isTemporary: boolean
  /** Another file was renamed over it, or took its name during a save. Listed only with `all`. */
  isReplaced: boolean
  /** Something has this path now. Without `all`, only a file whose name has a different file now is listed. */
  existsAgain: boolean
}

export interface TrashListing {
  /** Where the history starts; null if history is off. */
  fromMs: number | null
  /** Newest first. */
  entries: TrashEntry[]
  /** There are more entries than `limit`. */
  hasMore: boolean
}

export interface TrashOptions {
  /** Also list temporary files, replaced files, and paths that exist again. */
  all?: boolean
  /** The maximum number of entries: 1,000 by default, and at most 100,000. */
  limit?: number
  /** List only what was deleted at or before this time. */
  untilMs?: number
  signal?: AbortSignal
}

export interface UndeleteOptions {
  /** The `timeMs` of an entry of the trash. Later deletions and replacements of the path are passed over. */
  deletedMs?: number
  /** Restore to this path instead of the original one. */
  to?: Path
  /** Replace files that have taken the place of deleted ones, and restore files whose contents are unavailable. */
  force?: boolean
  /** Changes nothing, and reports what would be restored. */
  dryRun?: boolean
  /** Stops between two files with EINTR. */
  signal?: AbortSignal
}

/** Each list has at most 1000 entries. */
/** What an exact restore does besides restoring contents. The lists have at most 1,000 paths. */
export interface RewindPlan {
  /** Files and folders that get their former names back. */
  moved: number
  /** Newer files and folders, which go to the trash. */
  removed: number
  movedPaths: { from: string; to: string }[]
  /** Without the contents of folders. */
  removedPaths: string[]
}

export interface RestoreDetails {
  /** Only in a dry run: the paths that would be created or changed. */
  paths?: string[]
  /** Newer journals that would have corrupted a restored database. Absent if there were none. */
  renamedJournals?: { from: string; to: string }[]
}

export interface UndeleteReport extends RestoreDetails {
  /** Files and folders that came back. */
  files: number
  directories: number
  bytes: number
  /** Files and folders that were already there. */
  unchanged: number
  /** When the deletion began. */
  startMs: number
  /** The number of paths that were left alone because something else is there now, and the first 20 of them. */
  skipped: number
  skippedPaths: Buffer[]
  /**
   * Up to 20 git directories, whole folders and journals whose removals were not undone, because their own program has
   * probably made them. Undeleting such a path with `force` undoes them. Absent if there are none.
   */
  leftAlone?: string[]
  /** The trash has older deletions below the folder, which were not undone. */
  hasOlder: boolean
  /** Some files of the deletion may have expired, or may have been dropped for lack of space. */
  mayBeIncomplete: boolean
}

export interface TrashApi {
  /**
   * Lists what was deleted at or below `path`, by default in the whole drive. Throws ENOENT if the path neither exists
   * nor is in the history.
   */
  trash(path?: Path, options?: TrashOptions): Promise<TrashListing>
  /**
   * Undoes the latest deletion of `path`, or the latest deletion below it if it is an existing folder. Missing parent
   * folders come back too. Throws ENOENT if there is no such deletion, EEXIST if a different file has the path now,
   * EIO if no connected device has the contents of a file, EINVAL if history is off, and EROFS.
   */
  undelete(path: Path, options?: UndeleteOptions, onProgress?: OnProgress): Promise<UndeleteReport>
}
