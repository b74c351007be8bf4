/**
 * Assigns the times under which the history lists ops, so that it stays in order even if a device's clock is wrong.
 *
 * An op keeps the time that its device stated, unless that time is impossible: later than the op's arrival here, or
 * earlier than the ops before it. Such an op gets an estimate from this device's clock instead. Estimates are moved
 * back to make room for later ops with credible times, because an entry may arrive long after it was written.
 *
 * A sort key is at most a day ahead of what its device had seen. The changes of a device that was off for days are
 * therefore sorted before older ones of other devices. Those keep their times too, and *overtake* them (moments.ts).
 */
import { knob } from '../knobs.js'
import type { Op } from '../log/ops.js'
import { CLOCK_TOLERANCE_MS, type Arrival } from './arrivals.js'
import { notBefore, type Step } from './steps.js'

/** The maximum age of an op when its log entry is created, regardless of the time that the op states. */
const MAX_LAG_MS = 60_000
/** A step that is further ahead of the next one is more likely from a wrong clock than from a device that was off. */
const MAX_APART_MS = 180 * 86_400_000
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

export interface StepRecorder {
  /** The time of an inode's last step so far. */
  lastMs(ino: number): number | undefined
  /**
   * Records the steps, which have their times now, and returns a function that changes the time of all of them.
   * `naturalMs` is the time that the op would have if no step were in its way.
   */
  record(naturalMs: number): (tMs: number) => void
}

interface Estimate {
  tMs: number
  move(tMs: number): void
}

export class StepClock {
  /** The latest stated time that was accepted as credible. */
  #believedMs: number
  #latestMs: number
  /** The ops since the last one with a credible time, in order. */
  #estimates: Estimate[] = []
  /** The last move of a folder that may be overtaken. */
  #folderMovedMs = -Infinity
  readonly #isFolder: (ino: number) => boolean

  /** `latestMs` is the time of the last step so far. */
  constructor(latestMs: number, isFolder: (ino: number) => boolean) {
    this.#isFolder = isFolder
    this.#believedMs = this.#latestMs = latestMs
  }

  /** An upper bound on the times of all steps. It is ahead of this device's clock if the clock was set back. */
  get latestMs(): number {
    return this.#latestMs
  }

  /** A clock that continues from here without changing this one. */
  fork(): StepClock {
    const fork = new StepClock(this.#latestMs, this.#isFolder)
    fork.#folderMovedMs = this.#folderMovedMs
    fork.#believedMs = this.#believedMs
    return fork
  }

  /** Sets the times of the steps of the next op in the order, and has them recorded. */
  place(op: Op, steps: readonly Step[], evidence: Evidence, recorder: StepRecorder): void {
    const { tMs, isBelieved } = this.#judge(op, evidence)
    if (isBelieved && this.#estimates.length > 0) this.#makeRoom(tMs)
    if (steps.length === 0) return
    const proposedMs = isBelieved ? tMs : Math.max(tMs, this.#latestMs + 1)
    const lastMs = this.#date(op, steps, proposedMs, recorder)
    if (lastMs > evidence.keyMs + MAX_LAG_MS && this.#movesFolder(steps)) this.#folderMovedMs = lastMs
    const move = recorder.record(tMs)
    this.#latestMs = Math.max(this.#latestMs, lastMs)
    if (isBelieved) this.#believedMs = Math.max(this.#believedMs, tMs)
    else if (this.#estimates.push({ tMs: lastMs, move }) > MAX_ESTIMATES.value)
      this.#estimates.splice(0, MAX_ESTIMATES.value >> 1)
  }

  /** The time of a change of permissions by the op that was placed last. `lastMs` is that of the inode's last step. */
  timeOf(op: Op, evidence: Evidence, lastMs: number | undefined): number {
    const { tMs, isBelieved } = this.#judge(op, evidence)
    return notBefore(isBelieved ? tMs : Math.max(tMs, this.#latestMs + 1), lastMs)
  }

  #judge(op: Op, evidence: Evidence): { tMs: number; isBelieved: boolean } {
    const { arrival, nowMs } = evidence
    const statedMs = Math.max(statedTime(op) ?? evidence.keyMs, (arrival?.clockMs ?? -Infinity) - MAX_LAG_MS)
    const isBelieved = this.#isCredible(statedMs, evidence)
    const tMs = Math.floor(Math.min(statedMs + (isBelieved ? 0 : (arrival?.offsetMs ?? 0)), arrival?.atMs ?? nowMs))
    return { tMs, isBelieved }
  }

  /** Dates the steps at `proposedMs`, or just after the steps that they must follow. Returns the latest of their times. */
  #date(op: Op, steps: readonly Step[], proposedMs: number, recorder: StepRecorder): number {
    let [tMs, mergedMs] = [proposedMs, proposedMs]
    for (const step of proposedMs < this.#latestMs ? steps : []) {
      const lastMs = recorder.lastMs(step.ino)
      mergedMs = notBefore(mergedMs, lastMs)
      if (!overtakes(op, step, (lastMs ?? -Infinity) - proposedMs)) tMs = notBefore(tMs, lastMs)
    }
    // Moves of folders stay in order, or two folders could contain each other at some time.
    if (tMs < this.#folderMovedMs && this.#movesFolder(steps)) tMs = notBefore(mergedMs, this.#folderMovedMs)
    // A conflict copy appears only once both versions exist.
    for (const step of steps)
      step.tMs = op.type === 'content' && step.what !== 'content' ? Math.max(tMs, mergedMs) : tMs
    return steps.reduce((latestMs, step) => Math.max(latestMs, step.tMs), tMs)
  }

  #movesFolder(steps: readonly Step[]): boolean {
    return steps.some((step) => step.what === 'name' && step.was !== 0 && !step.isGone && this.#isFolder(step.was))
  }

  #isCredible(statedMs: number, { keyMs, arrival, isRealOrder, nowMs }: Evidence): boolean {
    const clockMs = arrival?.clockMs ?? statedMs
    const atMs = arrival?.atMs ?? nowMs
    if (clockMs > atMs + CLOCK_TOLERANCE_MS) return false
    // Without its entry's clock, allow for the time that an op waits for its entry.
    const slackMs = arrival ? CLOCK_TOLERANCE_MS : MAX_LAG_MS
    if (clockMs >= this.#believedMs - slackMs) return true
    // Concurrent entries are not always ordered by their clocks. A raised key shows that the clock is behind.
    return !isRealOrder && keyMs <= clockMs + slackMs && (arrival !== undefined || nowMs >= this.#believedMs)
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

/** Whether a step keeps its time although the last step of its inode is later by `gapMs`. */
function overtakes(op: Op, step: Step, gapMs: number): boolean {
  const hasSeenIt = op.type === 'content' && step.what === 'content' && op.base === step.version
  return gapMs > MAX_LAG_MS && gapMs <= MAX_APART_MS && !hasSeenIt
}

function statedTime(op: Op): number | undefined {
  const time = 'time' in op ? op.time : 'ctime' in op ? op.ctime : undefined
  return time && time.sec * 1000 + Math.floor(time.nsec / 1e6)
}
