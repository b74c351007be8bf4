/** Schedules background flushes: when a file is idle and, if other devices are connected, when it is closed. */
import type { Timers } from '../clock.js'
import { Pace } from '../util/adaptive-delay.js'
import { Alarm } from '../util/alarm.js'
import type { FileFlush, OpenFile } from './file.js'

/** Fresh data is flushed once it has been idle for REST_MS, or is AGE_MS old. */
const REST_MS = 150
const AGE_MS = 1000
const TICK_MS = 100
/**
 * While other devices are connected, closed files are batched for CLOSED_MS. The delay grows to CLOSED_LONGEST_MS while
 * files keep being closed.
 */
const CLOSED_MS = 4
const CLOSED_LONGEST_MS = 100
/** Up to this many closed files, each up to this size, go into the index with the commit. More are worth a segment. */
const FEW_CLOSED = 16
export const SMALL_CLOSED_BYTES = 8 << 10

/** The part of Files that the schedule uses. */
export interface ScheduledFiles {
  readonly flusher: { start(files: OpenFile[]): FileFlush[]; inline(file: OpenFile, limitBytes: number): boolean }
  readonly isLive: boolean
  isTakenAlong(file: OpenFile): boolean
  isTrickling(file: OpenFile): boolean
  flushLater(file: OpenFile): boolean
  becameFresh(file: OpenFile): void
}

export class FlushSchedule {
  /** Files with data that no flush has taken yet. */
  readonly fresh = new Set<OpenFile>()
  readonly #files: ScheduledFiles
  readonly #timers: Timers
  readonly #ticker: Alarm
  readonly #closedPace = new Pace(CLOSED_MS, CLOSED_LONGEST_MS)
  /** Set while closed files wait to be flushed. */
  readonly #closedTimer: Alarm
  /** True while closed files are being flushed. */
  #isFlushingClosed = false
  #isClosed = false

  constructor(files: ScheduledFiles, timers: Timers) {
    this.#files = files
    this.#timers = timers
    this.#ticker = new Alarm(timers)
    this.#closedTimer = new Alarm(timers)
  }

  /** Call it when the file has data that no flush has taken yet. */
  changed(file: OpenFile): void {
    const now = this.#timers.nowMs()
    if (!this.fresh.has(file)) {
      this.fresh.add(file)
      file.dirtySince = now
      this.#files.becameFresh(file)
      if (!this.#ticker.isSet) this.#ticker.after(TICK_MS, () => this.#tick())
    }
    file.lastWrite = now
  }

  /** Call it when the last handle is closed. The file's data is unlikely to change soon. */
  closed(file: OpenFile): void {
    if (!file.isFresh) return
    file.lastWrite = 0
    if (!this.#files.isLive || this.#closedTimer.isSet || this.#isFlushingClosed) return
    this.#closedTimer.after(this.#closedPace.next(this.#timers.nowMs()), () => this.#flushClosed())
  }

  /**
   * Call it before a file is truncated. If a loop rewrites a file, each closed version may last only for a moment. It is
   * flushed now, or other devices would get nothing but the empty file in between.
   */
  beforeCut(file: OpenFile | undefined): void {
    if (!this.#files.isLive || file?.version !== 'closed' || !file.isFresh || file.error) return
    const nowMs = this.#timers.nowMs()
    if (nowMs - file.keptMs < CLOSED_LONGEST_MS) return
    file.keptMs = nowMs
    const left = this.#flushFew([file])
    if (left.length > 0) this.#files.flusher.start(left)
  }

  /**
   * Flushes closed files so that other devices get them at once. A few small files are flushed inline. The rest go into
   * one flush, and only one such flush runs at a time.
   */
  #flushClosed(): void {
    this.#isFlushingClosed = false
    if (this.#isClosed) return
    const due: OpenFile[] = []
    for (const f of this.fresh)
      if (f.opens === 0 && !f.error && !this.#files.isTakenAlong(f) && !this.#files.flushLater(f)) due.push(f)
    const left = this.#flushFew(due)
    const under = left.length === 0 ? [] : this.#files.flusher.start(left)
    if (under.length === 0) return
    this.#isFlushingClosed = true
    void Promise.all(under.map((f) => f.done)).then(() => this.#flushClosed())
  }

  /** Stops scheduling flushes. */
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
      const isDue = (now - f.lastWrite >= REST_MS && !isAboutToBeFilled(f)) || now - f.dirtySince >= AGE_MS
      if (isDue && !this.#files.flushLater(f)) due.push(f)
    }
    // A segment would cost a sync for each step of a trickle.
    const left = due.every((f) => this.#files.isTrickling(f)) ? this.#flushFew(due) : due
    if (left.length > 0) this.#files.flusher.start(left)
  }

  /** Flushes the small files into the index if there are only a few. Returns the others. */
  #flushFew(due: OpenFile[]): OpenFile[] {
    try {
      return due.length > FEW_CLOSED
        ? due
        : due.filter((f) => f.isFresh && !this.#files.flusher.inline(f, SMALL_CLOSED_BYTES))
    } catch {
      // The next sync of the file reports the error, and the ticker retries.
      return []
    }
  }
}

/** Whether a program has emptied the file, and has it open. Its previous version is of more use to others. */
function isAboutToBeFilled(file: OpenFile): boolean {
  return file.cut === 0 && file.inode.size === 0 && !file.isClosed
}
