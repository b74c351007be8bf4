/**
 * Decides which removals make up one deletion. A file system sees `rm -rf` only as a series of single removals, so the
 * decision rests on their times. When in doubt it includes a removal: an extra file does less harm than a missing one.
 * docs/internals/history.md states the rules.
 */
import type { Removal } from './removals.js'

/** Removals that follow each other within this time are uninterrupted. */
export const BURST_GAP_MS = 1000
/** A longer pause separates two deletions. */
export const MAX_PAUSE_MS = 60_000
/** Fewer removals than this, before a larger uninterrupted deletion, are taken to be separate from it. */
const FEW = 10

export class Deletion {
  /** The time of the earliest removal that belongs to the deletion. */
  startMs: number
  readonly #take: (removal: Removal) => void
  /** The time of the earliest removal that belongs to the deletion or still may. */
  #reachMs: number
  /** `final-burst` until the first pause, `doubtful` while only a few removals precede it, and then `slow`. */
  #phase: 'final-burst' | 'doubtful' | 'slow' = 'final-burst'
  #finalBurstFiles = 0
  #doubtful: Removal[] = []
  /** Files that were in use. They belong to the deletion only if it was already under way. */
  #inUse: Removal[] = []
  readonly #rejected: Removal[] = []
  /** The times at which files of the deletion were written shortly before it. */
  readonly #recentWritesMs: number[] = []
  /** The last of these that a pause followed. The folder was in use until then, so earlier removals were ordinary work. */
  #usedUntilMs = -Infinity

  /** `last` is the removal that ended the deletion. `take` receives the removals that belong to it, newest first. */
  constructor(last: Removal, take: (removal: Removal) => void) {
    this.#take = take
    this.startMs = this.#reachMs = last.timeMs
    this.#accept(last)
  }

  /** No removal before this time can belong to the deletion, unless a later one extends it. */
  get horizonMs(): number {
    return Math.max(this.#reachMs - MAX_PAUSE_MS, this.#usedUntilMs)
  }

  /** Offers the next older removal, which must not be before `horizonMs`. */
  add(removal: Removal): void {
    const quietMs = this.#reachMs - BURST_GAP_MS
    if (removal.timeMs < quietMs)
      for (const ms of this.#recentWritesMs.splice(0))
        if (ms < quietMs) this.#usedUntilMs = Math.max(this.#usedUntilMs, ms)
    if (removal.timeMs < this.#usedUntilMs) {
      this.#rejected.push(removal)
      return
    }
    if (wasInUse(removal)) {
      this.#inUse.push(removal)
      return
    }
    if (this.#phase === 'final-burst' && this.#reachMs - removal.timeMs > BURST_GAP_MS) this.#phase = 'doubtful'
    this.#reachMs = Math.min(this.#reachMs, removal.timeMs)
    for (const later of this.#inUse.splice(0)) {
      if (wasDeletedAlong(later, removal)) this.#accept(later)
      else this.#rejected.push(later)
    }
    this.#accept(removal)
  }

  #accept(removal: Removal): void {
    if (!removal.isDir && removal.mtimeMs > this.horizonMs) this.#recentWritesMs.push(removal.mtimeMs)
    if (this.#phase !== 'doubtful') {
      if (this.#phase === 'final-burst' && !removal.isDir) this.#finalBurstFiles++
      return this.#commit(removal)
    }
    const count = this.#doubtful.push(removal)
    if (count < FEW && 2 * count <= this.#finalBurstFiles) return
    this.#phase = 'slow'
    for (const doubtful of this.#doubtful.splice(0)) this.#commit(doubtful)
  }

  #commit(removal: Removal): void {
    this.startMs = Math.min(this.startMs, removal.timeMs)
    this.#take(removal)
  }

  /** Ends the deletion, and returns the removals that were offered but do not belong to it, newest first. */
  finish(): Removal[] {
    return [...this.#doubtful.splice(0), ...this.#rejected.splice(0), ...this.#inUse.splice(0)].sort(
      (a, b) => b.timeMs - a.timeMs,
    )
  }
}

/**
 * Whether the program that wrote the file has probably deleted it too. Such a file must not come back: a lock would
 * block git, and a rollback journal would undo SQLite's last transaction. A write-ahead log is safe to apply again.
 */
function wasInUse({ isTemporary, isInTemporaryFolder, isDir, name, timeMs, mtimeMs }: Removal): boolean {
  return isTemporary && !isInTemporaryFolder && !isDir && timeMs - mtimeMs < MAX_PAUSE_MS && !endsWith(name, '-wal')
}

/** Whether a file that was in use fell victim to the same command as `previous`. A lock is never worth the risk. */
function wasDeletedAlong({ name, timeMs, mtimeMs }: Removal, previous: Removal): boolean {
  return timeMs - previous.timeMs <= BURST_GAP_MS && mtimeMs <= previous.timeMs && !endsWith(name, '.lock')
}

function endsWith(name: Buffer, suffix: string): boolean {
  return name.toString('latin1').endsWith(suffix)
}
