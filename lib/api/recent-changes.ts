/** The recent changes of a drive, one for each save or bulk change, and undoing them (docs/reference/web.md). */
import type { Path } from './basics.js'

export interface ChangedItem {
  what: 'added' | 'changed' | 'moved' | 'deleted'
  /** The name that it had then, in the folder's present path. */
  path: Buffer
  /** Where it was moved from; otherwise null. */
  from: Buffer | null
  isFolder: boolean
  /** Something has this path now. */
  exists: boolean
}

/** What one device did without a pause. Temporary files are left out, and so are changes of attributes. */
export interface RecentChange {
  /** For `undoChange` on this device. Null in the listing of a folder, and if the change has nothing to undo. */
  id: string | null
  startMs: number
  endMs: number
  /** The ID and name of the device; null and '' if unknown. */
  device: string | null
  deviceName: string
  isThisDevice: boolean
  /** The innermost folder that holds all items. */
  folder: Buffer
  /** The path that this folder had before the change, if it was another. Only in the listing of the root. */
  formerFolder?: Buffer
  /** The number of items of each kind. A folder that was added or deleted with its contents is one item. */
  counts: Record<ChangedItem['what'], number>
  /** The number of files, including those in such folders. */
  files: number
  /** Up to 20 of the items. */
  items: ChangedItem[]
  /** The change is too large to be counted, so these fields describe only a part of it. `id` stands for all of it. */
  isPartial: boolean
}

export interface RecentChanges {
  /** Where the history starts; null if history is off. */
  fromMs: number | null
  /** Newest first. */
  changes: RecentChange[]
  hasMore: boolean
}

export type SummaryKind =
  'followed' | 'returned' | 'repositories' | 'copied' | 'separated' | 'withdrawn' | 'strays' | 'copies' | 'joined'

/** The changes of one kind that dfs has made by itself. */
export interface SummaryLine {
  /** Later versions may add kinds. */
  kind: SummaryKind
  /** Such as "12 edits followed their files". It names no file. */
  text: string
  why: string
  count: number
  /** Up to 20 of them. */
  items: ChangedItem[]
  /** For `changeItems` and `undoChange` on this device. Null if the line cannot be undone. */
  id: string | null
}

/** What dfs did by itself when devices met. */
export interface MergeSummary {
  startMs: number
  endMs: number
  lines: SummaryLine[]
}

export interface KeptItem {
  path: Buffer
  /**
   * 'changed': it was changed, moved or deleted later, or is open for writing. 'blocked': its former path is taken, or
   * its folder is gone. 'managed': it belongs to a git directory, a whole folder or a database. 'expired': the history
   * no longer has its former state.
   */
  why: 'changed' | 'blocked' | 'managed' | 'expired'
}

export interface UndoReport {
  /** The number of files and folders that were put back as they were. */
  undone: number
  /** The number of those that were left alone, and the first 20 of them. */
  kept: number
  keptItems: KeptItem[]
}

export interface UndoOptions {
  /** Leaves these paths alone, and everything below them. They are written as `changeItems` lists them. */
  except?: string[]
  /** Undoes only the items at and below these paths. */
  only?: string[]
  /** Stops the undo only until it has begun to change files. */
  signal?: AbortSignal
}

export interface RecentChangesApi {
  /**
   * Lists the latest changes below a folder: 50 by default, and at most 1,000. A token for one folder may call it, so
   * for any folder but the root it names only paths that exist in that folder, and has no IDs of changes or devices.
   * Throws ENOENT and ENOTDIR.
   */
  recentChanges(path: Path, options?: { limit?: number; signal?: AbortSignal }): Promise<RecentChanges>
  /** The summaries of the last week, newest first. There are none if history is off. */
  mergeSummaries(options?: { signal?: AbortSignal }): Promise<MergeSummary[]>
  /**
   * Call it before an action, and afterwards with the `mark` that it gave. `id` then stands for all that this device has
   * changed in between, and is null if the history has nothing. Other programs may have contributed, so undo it with `only`.
   */
  changeSince(mark?: string): Promise<{ mark: string; id: string | null }>
  /** Lists all items that `undoChange` would try to undo. Throws ENOENT, E2BIG and EINVAL. */
  changeItems(id: string, options?: { signal?: AbortSignal }): Promise<ChangedItem[]>
  /**
   * Undoes a change, except for the items that the report lists as kept. `id` may be up to 1,000 IDs with commas between
   * them, which are undone newest first. The undo is a new change, and can be repeated after a failure. Throws ENOENT if
   * the history no longer has a change, EIO if no connected device has the former contents of a file, EINVAL, and EROFS.
   */
  undoChange(id: string, options?: UndoOptions): Promise<UndoReport>
}
