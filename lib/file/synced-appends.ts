/**
 * Combines the appends of a program that syncs each of them in quick succession, on a drive with other devices. They
 * are made durable in the redo file, and many of them become one op and one chunk.
 *
 * Invariant: no commit, and no flush in the background, begins while the tree lacks such appends. Other devices
 * therefore never see a later change without them, and no merge happens beneath them.
 */
import type { Timers } from '../clock.js'
import { knob } from '../knobs.js'
import type { Journal } from '../log/journal.js'
import type { Space } from '../store/space.js'
import type { OpenFile } from './file.js'
import type { Flusher, JournaledAppends } from './files.js'
import { areLines, hasOnlyLines } from './lines.js'

/** Appends are combined after this many fsyncs of one file, each within STREAK_GAP_MS of the one before. */
const STREAK_SYNCS = knob('synced-appends.STREAK_SYNCS', 16)
const STREAK_GAP_MS = 100
/** The op for this many bytes still fits into a record of the redo file. */
const MAX_BYTES = knob('synced-appends.MAX_BYTES', 96 << 10, 64)

export interface SyncedAppendsHost {
  readonly flusher: Pick<Flusher, 'inline'>
  readonly journal: Pick<Journal, 'touched' | 'stop'>
  readonly space: Pick<Space, 'isLow'>
  readonly timers: Pick<Timers, 'nowMs'>
}

export class SyncedAppends implements JournaledAppends {
  readonly #host: SyncedAppendsHost
  readonly #streak = { ino: 0, syncs: 0, lastMs: 0 }
  #pending: { file: OpenFile; hasLines: boolean } | undefined

  constructor(host: SyncedAppendsHost) {
    this.#host = host
  }

  get file(): OpenFile | undefined {
    return this.#pending?.file
  }

  mayJournal(file: OpenFile): boolean {
    const [streak, nowMs] = [this.#streak, this.#host.timers.nowMs()]
    streak.syncs = streak.ino === file.inode.ino && nowMs - streak.lastMs < STREAK_GAP_MS ? streak.syncs + 1 : 1
    streak.ino = file.inode.ino
    streak.lastMs = nowMs
    if (streak.syncs < STREAK_SYNCS.value || (this.file ?? file) !== file) return false
    return file.appendedAt !== undefined && file.flushes.length === 0 && !this.#host.space.isLow
  }

  journaled(file: OpenFile): void {
    if (this.#pending) return
    this.#pending = { file, hasLines: hasOnlyLines(file) }
    // This schedules the commit that sends the appends to other devices.
    this.#host.journal.touched('derived')
  }

  mayAdd(data: Uint8Array): boolean {
    const { file, hasLines } = this.#pending!
    // Half a line would keep the whole lines before it from merging with those of other devices.
    return file.dirty.freshBytes + data.length <= MAX_BYTES.value && (!hasLines || areLines(data))
  }

  taken(file: OpenFile): void {
    if (file === this.file) this.#pending = undefined
  }

  /** A failure stops the store, which then recovers the appends from the redo file. */
  submit(): void {
    const { file } = this
    try {
      if (file && !this.#host.flusher.inline(file, Infinity)) throw new Error('invariant: synced appends are held up')
    } catch (error) {
      this.#host.journal.stop(error as Error)
    }
  }
}
