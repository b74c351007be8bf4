/**
 * Gives ops the times under which the history lists them, so that it is in order although a device's clock is wrong.
 *
 * An op keeps the time that its device stated, unless that is impossible: later than its arrival here, or earlier than
 * the ops before it. Such an op gets an estimate from this device's clock instead. An estimate gives way to later ops
 * with credible times, because an entry may arrive long after it was written.
 */
import type { Op } from '../log/ops.js'
import { CLOCK_TOLERANCE_MS, type Arrival } from './arrivals.js'

/** An op is not older than this when its log entry is made, whatever it says. */
const MAX_LAG_MS = 60_000
/** Estimates that can still be corrected. Older ones stay as they are. */
const MAX_ESTIMATES = 16_384

/** What is known about the time of an op. */
export interface Evidence {
  /** The key of its log entry, which is the device's clock unless that is behind what the device had seen. */
  keyMs: number
  /** Undefined if it was made here, or arrived at the time that it states. */
  arrival: Arrival | undefined
  /** The order is the one in which things really happened, as on a drive with a quorum. */
  isRealOrder: boolean
  nowMs: number
}

/**
 * Records the steps of an op at `tMs`, or later if one of its inodes has a later step. Returns the time that it used
 * and a function that changes it; undefined if the op has no steps. `naturalMs` is the time that the op would have
 * if no step were in its way.
 */
export type Recorder = (tMs: number, naturalMs: number) => Recorded | undefined
export interface Recorded {
  tMs: number
  move(tMs: number): void
}

export class StepClock {
  /** The latest time that was believed. */
  #believedMs: number
  #latestMs: number
  /** The ops since the last believed one, in order. */
  #estimates: Recorded[] = []

  /** `latestMs` is the time of the last step so far. */
  constructor(latestMs: number) {
    this.#believedMs = this.#latestMs = latestMs
  }

  /** No step is later. It is ahead of this device's clock after that was set back. */
  get latestMs(): number {
    return this.#latestMs
  }

  /** A clock that continues from here without changing this one. */
  fork(): StepClock {
    const fork = new StepClock(this.#latestMs)
    fork.#believedMs = this.#believedMs
    return fork
  }

  /** Finds the time of the next op in the order, and has it recorded. */
  place(op: Op, evidence: Evidence, record: Recorder): void {
    const { arrival, nowMs } = evidence
    const statedMs = Math.max(statedTime(op) ?? evidence.keyMs, (arrival?.clockMs ?? -Infinity) - MAX_LAG_MS)
    const isBelieved = this.#isCredible(statedMs, evidence)
    const tMs = Math.floor(Math.min(statedMs + (isBelieved ? 0 : (arrival?.offsetMs ?? 0)), arrival?.atMs ?? nowMs))
    if (isBelieved && this.#estimates.length > 0) this.#makeRoom(tMs)
    const recorded = record(isBelieved ? tMs : Math.max(tMs, this.#latestMs + 1), tMs)
    if (!recorded) return
    this.#latestMs = Math.max(this.#latestMs, recorded.tMs)
    if (isBelieved) this.#believedMs = Math.max(this.#believedMs, tMs)
    else if (this.#estimates.push(recorded) > MAX_ESTIMATES) this.#estimates.splice(0, MAX_ESTIMATES / 2)
  }

  #isCredible(statedMs: number, { keyMs, arrival, isRealOrder, nowMs }: Evidence): boolean {
    const clockMs = arrival?.clockMs ?? statedMs
    const atMs = arrival?.atMs ?? nowMs
    if (clockMs > atMs + CLOCK_TOLERANCE_MS) return false
    // Without its entry's clock, allow for the time that an op waits for its entry.
    const slackMs = arrival ? CLOCK_TOLERANCE_MS : MAX_LAG_MS
    if (clockMs >= this.#believedMs - slackMs) return true
    // Concurrent entries are not always ordered by their clocks. A raised key shows that the clock is behind.
    return !isRealOrder && keyMs <= clockMs + slackMs && atMs >= this.#believedMs
  }

  /** Moves the estimates that are not earlier than `tMs` to the milliseconds before it. */
  #makeRoom(tMs: number): void {
    const estimates = this.#estimates
    this.#estimates = []
    let limitMs = tMs
    for (let i = estimates.length - 1; i >= 0 && estimates[i].tMs >= limitMs; i--) {
      limitMs = Math.max(limitMs - 1, this.#believedMs + 1 + i)
      if (limitMs >= estimates[i].tMs) return
      estimates[i].move(limitMs)
      if (i === estimates.length - 1) this.#latestMs = Math.max(limitMs, this.#believedMs)
    }
  }
}

function statedTime(op: Op): number | undefined {
  const time = 'time' in op ? op.time : 'ctime' in op ? op.ctime : undefined
  return time && time.sec * 1000 + Math.floor(time.nsec / 1e6)
}
