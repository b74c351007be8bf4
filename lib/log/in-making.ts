/**
 * Tracks the files that programs are creating while the journal collects ops. Other devices should see a file together
 * with its content, never an empty file that is filled a moment later. So an entry ends between files, and includes the
 * data written to the files that it creates.
 *
 * The journal waits for a file as long as it is being written, but never longer than LONGEST_MS.
 */
import { S_IFMT, S_IFREG } from './fields.js'
import type { Op } from './ops.js'
import type { Port } from '../util/port.js'
import type { PendingContent } from './pending-content.js'

/** How long to wait for a program that has a file open but does not write to it. */
export const IDLE_MS = 200
/** Longest total wait, counted from when the entry was due. */
export const LONGEST_MS = 1000

export class InMaking {
  readonly #files: Port<PendingContent>
  readonly #nowMs: () => number
  /** Files that ops of the open batch have created, or rewritten from the start, and not completed. */
  #made = new Set<number>()
  /** The files in `#made` that are not yet known to be finished. */
  readonly #open = new Set<number>()
  /** When the batch became due to end. */
  #dueMs: number | undefined

  constructor(files: Port<PendingContent>, nowMs: () => number) {
    this.#files = files
    this.#nowMs = nowMs
  }

  get isEmpty(): boolean {
    return this.#made.size === 0
  }
  get isDue(): boolean {
    return this.#dueMs !== undefined
  }
  has(ino: number): boolean {
    return this.#made.has(ino)
  }

  /** Call this for each op of the batch. */
  note(op: Op): void {
    // The entry must not wait for the next rewrite of a closed version, which would hide that version.
    if (op.type === 'content' && op.facts?.isClosed) {
      this.#made.delete(op.ino)
      this.#open.delete(op.ino)
      return
    }
    const isMade = (op.type === 'create' && (op.mode & S_IFMT) === S_IFREG) || (op.type === 'content' && op.cut === 0)
    if (!isMade) return
    this.#made.add(op.ino)
    this.#open.add(op.ino)
  }

  /** Marks the batch as due, and returns whether it can end without separating a file from its content. */
  mayEnd(): boolean {
    if (this.isEmpty) return true
    const nowMs = this.#nowMs()
    this.#dueMs ??= nowMs
    return nowMs - this.#dueMs >= LONGEST_MS || this.isWhole(this.#dueMs)
  }

  /** Whether none of the files is still being written. A file's idle time counts from `sinceMs` at the earliest. */
  isWhole(sinceMs: number): boolean {
    for (const ino of this.#open) {
      if (this.#files.to.isBeingWritten(ino, sinceMs)) return false
      this.#open.delete(ino)
    }
    return true
  }

  /** Flushes the batch's files, except the inode `but`. Call this before the batch ends. */
  flush(but: number): void {
    for (const ino of this.#made) if (ino !== but) this.#files.to.flush(ino)
  }

  /** Call this when the batch has ended. Returns the files that it created. */
  clear(): ReadonlySet<number> {
    const made = this.#made
    this.#dueMs = undefined
    if (made.size === 0) return made
    this.#made = new Set()
    this.#open.clear()
    return made
  }
}
