/**
 * Assigns the times under which the history lists ops, so that it stays in order even if a device's clock is wrong.
 *
 * An op keeps the time that its device stated, unless that time is impossible: later than the op's arrival here, or
 * earlier than the ops before it. Such an op gets an estimate from this device's clock instead. Estimates are moved
 * back to make room for later ops with credible times, because an entry may arrive long after it was written.
 */
import { knob } from '../knobs.js'
import type { Op } from '../log/ops.js'
import { CLOCK_TOLERANCE_MS, type Arrival } from './arrivals.js'

/** The maximum age of an op when its log entry is created, regardless of the time that the op states. */
const MAX_LAG_MS = 60_000
/** The number of estimates that can still be corrected. Older ones stay as they are. */
const MAX_ESTIMATES = knob('step-clock.MAX_ESTIMATES', 16_384, 2)

/** The available evidence for the time of an op. */
export interface Evidence {
  /** The key of the op's log entry: the device's clock, unless that is behind the entries that the device had seen. */
  keyMs: number
  /** Undefined if the op was made here, or arrived at the time that it states. */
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
  /** The latest stated time that was accepted as credible. */
  #believedMs: number
  #latestMs: number
  /** The ops since the last one with a credible time, in order. */
  #estimates: Recorded[] = []

  /** `latestMs` is the time of the last step so far. */
  constructor(latestMs: number) {
    this.#believedMs = this.#latestMs = latestMs
  }

  /** An upper bound on the times of all steps. It is ahead of this device's clock if the clock was set back. */
  get latestMs(): number {
    return this.#latestMs
  }

  /** A clock that continues from here without changing this one. */
  fork(): StepClock {
    const fork = new StepClock(this.#latestMs)
    fork.#believedMs = this.#believedMs
    return fork
  }

  /** Determines the time of the next op in the order, and passes it to `record`. */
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
    else if (this.#estimates.push(recorded) > MAX_ESTIMATES.value) this.#estimates.splice(0, MAX_ESTIMATES.value >> 1)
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
