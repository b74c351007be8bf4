/**
 * Wall-clock time to the microsecond. Rooms that must be deterministic (tree,
 * order, placement) take a Clock as an argument, so that a simulator can drive
 * them.
 */
// The global of this name is a getter.
import { performance } from 'node:perf_hooks'
import { MAX_TIME_S, MIN_TIME_S } from './limits.js'

const MAX_NSEC = 999_999_999

export interface Time {
  /** Seconds since 1970; negative before. */
  sec: number
  /** Nanoseconds, 0..999,999,999. */
  nsec: number
}

/** Whether a log entry can hold it. */
export function isStorableTime({ sec, nsec }: Time): boolean {
  return Number.isInteger(sec) && sec >= MIN_TIME_S && sec <= MAX_TIME_S && Number.isInteger(nsec) && nsec >= 0 && nsec <= MAX_NSEC
}

/** The nearest time that can be kept: what file systems of Linux make of a time beyond theirs (timestamp_truncate in fs/inode.c). */
export function nearestTime(time: Time): Time {
  if (time.sec > MAX_TIME_S) return { sec: MAX_TIME_S, nsec: MAX_NSEC }
  if (time.sec < MIN_TIME_S) return { sec: MIN_TIME_S, nsec: 0 }
  return time
}

export interface Clock {
  now(): Time
  /** Milliseconds since 1970. */
  nowMs(): number
}

/** A step of the system's clock larger than this is followed; smaller ones are the two sources' own jitter. */
const STEP_MS = 3
/** The two are compared at most so often. */
const COMPARE_MS = 1

/**
 * The system's clock. Never goes backwards unless the system's does by more
 * than STEP_MS, so that two writes in a row have ordered mtimes.
 */
export class SystemClock implements Clock {
  #baseMs = performance.timeOrigin
  #lastMs = 0
  #comparedMs = -Infinity

  nowMs(): number {
    const steadyMs = performance.now()
    if (steadyMs - this.#comparedMs >= COMPARE_MS) this.#compare(steadyMs)
    const ms = this.#baseMs + steadyMs
    if (ms < this.#lastMs) return this.#lastMs
    this.#lastMs = ms
    return ms
  }

  now(): Time {
    return fromMs(this.nowMs())
  }

  #compare(steadyMs: number): void {
    this.#comparedMs = steadyMs
    const aheadMs = this.#baseMs + steadyMs - Date.now()
    if (aheadMs >= -STEP_MS && aheadMs <= 1 + STEP_MS) return
    this.#baseMs -= aheadMs
    this.#lastMs = 0
  }
}

/** Whatever waits on the loop has its turn first. */
export function turn(): Promise<void> { return new Promise((resolve) => setImmediate(resolve)) }

/** For work on many rows: call it after each. It gives what to await when the loop was held for `limitMs`. */
export function slicer(limitMs = 8, timers: Pick<Timers, 'nowMs'> = systemTimers): () => Promise<void> | undefined {
  let isOver = timeSlice(limitMs, timers)
  return () => (isOver() ? turn().then(() => { isOver = timeSlice(limitMs, timers) }) : undefined)
}

/** Starts a time slice for synchronous work. The returned function tells whether it is over. */
export function timeSlice(limitMs: number, timers: Pick<Timers, 'nowMs'>): () => boolean {
  const endMs = timers.nowMs() + limitMs
  return () => timers.nowMs() >= endMs
}

export function fromMs(ms: number): Time {
  const sec = Math.floor(ms / 1000)
  const nsec = Math.min(MAX_NSEC, Math.max(0, Math.round((ms - sec * 1000) * 1e6)))
  return { sec, nsec }
}

export function toMs(sec: number, nsec: number): number {
  return sec * 1000 + nsec / 1e6
}

/**
 * What happens later, and how long something takes. The system's in a daemon;
 * a simulator puts its own in place, so that one seed decides all of it.
 */
export interface Timers {
  /** Milliseconds of a clock that only goes forward, at a steady pace. */
  nowMs(): number
  /** Once, `ms` from now. Gives what cancels it. */
  after(ms: number, run: () => void): () => void
  /** Every `ms`, while the process has anything else to do; the first time after half of that at least. Gives what ends it. */
  every(ms: number, run: () => void): () => void
  /** When what waits on the loop has had its turn. */
  soon(run: () => void): void
}

/** What is done less often is done together with other such things: each time wakes the processor. */
const TOGETHER_MS = 1000
/** What is due within this time is done now. */
const EARLY_MS = 20

interface Repeated { everyMs: number; dueMs: number; run: () => void }

/** Things that are done at whole multiples of their periods, so that they come together. */
class Beat {
  readonly #all = new Set<Repeated>()
  #timer: NodeJS.Timeout | undefined
  #atMs = Infinity

  add(everyMs: number, run: () => void): () => void {
    const one = { everyMs, dueMs: next(everyMs), run }
    this.#all.add(one)
    if (one.dueMs < this.#atMs) this.#wait()
    return () => { this.#all.delete(one) }
  }

  #wait(): void {
    clearTimeout(this.#timer)
    this.#atMs = Math.min(...[...this.#all].map((one) => one.dueMs))
    if (this.#atMs !== Infinity) this.#timer = setTimeout(() => this.#beat(), Math.max(1, Math.ceil(this.#atMs - performance.now()))).unref()
  }

  #beat(): void {
    const due = [...this.#all].filter((one) => one.dueMs <= performance.now() + EARLY_MS)
    for (const one of due) one.dueMs = next(one.everyMs)
    this.#wait()
    for (const one of due) if (this.#all.has(one)) one.run()
  }
}

/** The multiple of `everyMs` that is nearest to being so far away. */
function next(everyMs: number): number { return Math.round(performance.now() / everyMs + 1) * everyMs }

const beat = new Beat()

export const systemTimers: Timers = {
  nowMs: () => performance.now(),
  after: (ms, run) => {
    const timer = setTimeout(run, ms)
    return () => clearTimeout(timer)
  },
  every: (ms, run) => {
    if (ms >= TOGETHER_MS) return beat.add(ms, run)
    const timer = setInterval(run, ms)
    timer.unref()
    return () => clearInterval(timer)
  },
  soon: (run) => { setImmediate(run) },
}
