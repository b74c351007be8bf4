/** When files are flushed for which nobody waits: after a rest, and with other devices listening when they are closed. */
import type { Timers } from '../clock.js'
import { Pace } from '../util/adaptive-delay.js'
import { Alarm } from '../util/alarm.js'
import type { FileFlush, OpenFile } from './file.js'

/** Fresh data is flushed when it has rested or aged this long. */
const REST_MS = 150
const AGE_MS = 1000
const TICK_MS = 100
/** With others listening, closed files are gathered for so long; at the longest while more and more are closed. */
const CLOSED_MS = 4
const CLOSED_LONGEST_MS = 100
/** So many of them, of so many bytes, go into the index with the commit; more are worth a segment. */
const FEW_CLOSED = 16
export const SMALL_CLOSED_BYTES = 8 << 10

/** As Files has them. */
export interface ScheduledFiles {
  readonly flusher: { start(files: OpenFile[]): FileFlush[]; inline(file: OpenFile, limitBytes: number): boolean }
  readonly isLive: boolean
  isTakenAlong(file: OpenFile): boolean
}

export class FlushSchedule {
  /** Files with something that no flush has taken. */
  readonly fresh = new Set<OpenFile>()
  readonly #files: ScheduledFiles
  readonly #timers: Timers
  readonly #ticker: Alarm
  readonly #closedPace = new Pace(CLOSED_MS, CLOSED_LONGEST_MS)
  /** Closed files wait to be flushed... */
  readonly #closedTimer: Alarm
  /** ...or are. */
  #isFlushingClosed = false
  #isClosed = false

  constructor(files: ScheduledFiles, timers: Timers) {
    this.#files = files
    this.#timers = timers
    this.#ticker = new Alarm(timers)
    this.#closedTimer = new Alarm(timers)
  }

  /** The file has something that no flush has taken. */
  changed(file: OpenFile): void {
    const now = this.#timers.nowMs()
    if (!this.fresh.has(file)) {
      this.fresh.add(file)
      file.dirtySince = now
      if (!this.#ticker.isSet) this.#ticker.after(TICK_MS, () => this.#tick())
    }
    file.lastWrite = now
  }

  /** The last handle went: its data is not likely to change soon. */
  closed(file: OpenFile): void {
    if (!file.isFresh) return
    file.lastWrite = 0
    if (!this.#files.isLive || this.#closedTimer.isSet || this.#isFlushingClosed) return
    this.#closedTimer.after(this.#closedPace.next(this.#timers.nowMs()), () => this.#flushClosed())
  }

  /** What was closed goes to others at once: a few small ones the short way, more in one flush, and that after the one under way. */
  #flushClosed(): void {
    this.#isFlushingClosed = false
    if (this.#isClosed) return
    const due: OpenFile[] = []
    for (const f of this.fresh) if (f.opens === 0 && !f.error && !this.#files.isTakenAlong(f)) due.push(f)
    if (due.length === 0) return
    try {
      if (due.length <= FEW_CLOSED)
        for (const f of due.splice(0)) if (!this.#files.flusher.inline(f, SMALL_CLOSED_BYTES)) due.push(f)
    } catch {
      /* told to whoever syncs the file; the ticker tries again */
    }
    const under = due.length === 0 ? [] : this.#files.flusher.start(due)
    if (under.length === 0) return
    this.#isFlushingClosed = true
    void Promise.all(under.map((f) => f.done)).then(() => this.#flushClosed())
  }

  /** Nothing is flushed any more. */
  close(): void {
    this.#isClosed = true
    this.#closedTimer.close()
    this.#ticker.close()
  }

  #tick(): void {
    if (this.fresh.size === 0) return
    this.#ticker.after(TICK_MS, () => this.#tick())
    const now = this.#timers.nowMs()
    const due: OpenFile[] = []
    for (const f of this.fresh) {
      if (f.error ? now - f.lastWrite < AGE_MS : this.#files.isTakenAlong(f)) continue
      if (now - f.lastWrite >= REST_MS || now - f.dirtySince >= AGE_MS) due.push(f)
    }
    if (due.length) this.#files.flusher.start(due)
  }
}
