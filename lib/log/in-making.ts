/**
 * Files that programs are making while the journal gathers ops: what others are to see is a file with its content, never an empty
 * one that is filled a moment later. So an entry ends between files, and takes along what was written to those that it makes.
 *
 * It waits for a file as long as something happens to it, and never longer than LONGEST_MS.
 */
import { S_IFMT, S_IFREG } from './fields.js'
import type { Op } from './ops.js'
import type { Port } from '../util/port.js'
import type { PendingContent } from './pending-content.js'

/** A program that has a file open and does nothing with it is waited for so long. */
export const IDLE_MS = 200
/** All together, from when the entry was due. */
export const LONGEST_MS = 1000

/** What is known of files that are open, or have unflushed writes. */
export class InMaking {
  readonly #files: Port<PendingContent>
  readonly #nowMs: () => number
  /** Made, or written anew from the start, by ops of the open batch. */
  #made = new Set<number>()
  /** Those of them that were not seen finished yet. */
  readonly #open = new Set<number>()
  /** The batch is to end since then. */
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

  /** An op of the batch. */
  note(op: Op): void {
    const isMade = (op.type === 'create' && (op.mode & S_IFMT) === S_IFREG) || (op.type === 'content' && op.cut === 0)
    if (!isMade) return
    this.#made.add(op.ino)
    this.#open.add(op.ino)
  }

  /** The batch is to end: whether it can without cutting a file off from its content. */
  mayEnd(): boolean {
    if (this.isEmpty) return true
    const nowMs = this.#nowMs()
    this.#dueMs ??= nowMs
    return nowMs - this.#dueMs >= LONGEST_MS || this.isWhole(this.#dueMs)
  }

  /** Whether nobody is in the middle of making one of the files, as far as something has happened to it since then. */
  isWhole(sinceMs: number): boolean {
    for (const ino of this.#open) {
      if (this.#files.to.isBeingWritten(ino, sinceMs)) return false
      this.#open.delete(ino)
    }
    return true
  }

  /** Before the batch ends; `but` one inode. */
  flush(but: number): void {
    for (const ino of this.#made) if (ino !== but) this.#files.to.flush(ino)
  }

  /** The batch has ended. Gives its files. */
  clear(): ReadonlySet<number> {
    const made = this.#made
    this.#dueMs = undefined
    if (made.size === 0) return made
    this.#made = new Set()
    this.#open.clear()
    return made
  }
}
