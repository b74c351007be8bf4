/** The state of a file that another device has changed, while its new content arrives (see former-content.ts). */
import type { Timers } from '../clock.js'
import type { Inode } from '../tree/inode.js'
import type { Rows } from '../tree/rows.js'
import type { Tree } from '../tree/tree.js'
import { hasOnlyGrown, type Source } from './stand-in.js'

/** Content that arrives within this time needs no stand-in. If some arrived this recently, more may follow. */
export const SOON_MS = 2000
/** Most programs refill a file that they have emptied. A writer that disconnects within this time was cut short. */
export const EMPTIED_MS = 10_000
/** A former version larger than this is probably rewritten in several log entries. */
const PIECEMEAL_BYTES = 1 << 20

export class TrackedFile {
  source: Source
  /** The file's version after the last change by others. Any other version was written here. */
  version: number
  readonly sinceMs: number
  /** When others last changed the file. */
  changedMs: number
  /** When others last changed the file, or some of the new content last arrived. */
  movedMs: number
  /** The new content is on this device up to this offset. */
  #hereTo = 0
  /** The file is empty, and its writer has disconnected. */
  isCutShort = false
  /** Since the file was replaced, others have changed it other than by appending. */
  isEdited = false
  /** It has taken over another file's path, so the former version belongs to that name alone. */
  isSuccessor = false
  wasReachable = true
  /** The inode number of the stand-in, or 0 if there is none yet. */
  standIn = 0
  /** With a cache or a share: whether the new version is fetched. 'unknown' after each change. */
  fetch: 'unknown' | 'yes' | 'no' = 'unknown'
  /** The cache space reserved for the new version while it is being fetched. */
  reservedBytes = 0
  /**
   * Handles that were open when the file was changed in place. 'idle' and 'reading' tell whether they have read since.
   * 'former': they read the stand-in while it is shown. 'none': there are none, or they may have seen new content.
   */
  handles: 'none' | 'idle' | 'reading' | 'former' = 'none'
  readonly #timers: Timers
  readonly #hasGrownFirst: boolean

  constructor(timers: Timers, source: Source, version: number) {
    this.#timers = timers
    this.source = source
    this.#hasGrownFirst = source.kind === 'prefix'
    this.version = version
    this.sinceMs = this.changedMs = this.movedMs = timers.nowMs()
  }

  /** Whether the file is probably the beginning of a rewrite whose rest is still to come. */
  isBeingFilled(file: Inode): boolean {
    const quietMs = this.#timers.nowMs() - this.changedMs
    if (file.size === 0) return quietMs < EMPTIED_MS
    return !this.isEdited && this.source.size > Math.max(file.size, PIECEMEAL_BYTES) && quietMs < SOON_MS
  }

  /** Whether the former version is just the beginning of the file. After a restart, only the stand-in can tell. */
  isBeginningOf(tree: Tree, file: Inode): boolean {
    if (this.isSuccessor) return false
    const standIn = this.standIn === 0 ? undefined : tree.get(this.standIn)
    return standIn ? hasOnlyGrown(tree, file, standIn) : this.#hasGrownFirst && !this.isEdited
  }

  /** Whether all of the file is here. */
  isWhole(rows: Rows, inode: Inode): boolean {
    if (this.isCutShort) return false
    // Content tends to arrive in order, so the search resumes where it ended. The part before may have changed since.
    const missing =
      rows.firstMissing(inode.ino, this.#hereTo, Infinity) ?? rows.firstMissing(inode.ino, 0, this.#hereTo)
    if (missing !== undefined && missing > this.#hereTo) this.movedMs = this.#timers.nowMs()
    this.#hereTo = missing ?? 0
    return missing === undefined
  }
}
