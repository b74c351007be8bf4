/** Decides how long after a change the journal commits. */
import type { Timers } from '../clock.js'
import { Pace } from '../util/adaptive-delay.js'
import { Alarm } from '../util/alarm.js'

/** A commit comes at the latest this long after the first change in it. */
const COMMIT_AFTER_MS = 1000
/** While other devices listen: the delay after a single change, and the longest one while changes keep coming. */
const LIVE_COMMIT_MS = 4
const LIVE_COMMIT_LONGEST_MS = 80
/** The longest delay while many devices write. The commit is synced at once, so a power cut loses no more than otherwise. */
const ROUND_COMMIT_MS = 3000
/** The delay for changes that may wait: a trickle, and bookkeeping. Any other change takes them along. */
const PATIENT_COMMIT_MS = 3000
/** The delay while other devices listen, if a quorum has all changes anyway. */
const KEPT_MS = 200
/** The interval between checks whether a program has finished the file that it is making. */
export const LOOK_AGAIN_MS = 2

/** The part of `Journal` that this module uses. The members are documented there. */
export interface ScheduledJournal {
  readonly isLive: boolean
  readonly isKeptElsewhere: boolean
  readonly roundMs: number
}

export class CommitSchedule {
  readonly #journal: ScheduledJournal
  readonly #timers: Timers
  readonly #onDue: () => void
  readonly #timer: Alarm
  readonly #patientTimer: Alarm
  readonly #livePace = new Pace(LIVE_COMMIT_MS, LIVE_COMMIT_LONGEST_MS)

  constructor(journal: ScheduledJournal, timers: Timers, onDue: () => void) {
    this.#journal = journal
    this.#timers = timers
    this.#onDue = onDue
    this.#timer = new Alarm(timers)
    this.#patientTimer = new Alarm(timers)
  }

  get hasPatientChanges(): boolean {
    return this.#patientTimer.isSet
  }

  get hasOnlyPatientChanges(): boolean {
    return this.#patientTimer.isSet && !this.#timer.isSet
  }

  changed(mayWait: boolean): void {
    if (this.#timer.isSet) return
    if (mayWait && this.#journal.isLive) this.patiently()
    else this.#timer.after(this.#nextDelayMs(), this.#onDue)
  }

  #nextDelayMs(): number {
    const { isLive, isKeptElsewhere, roundMs } = this.#journal
    if (!isLive) return COMMIT_AFTER_MS
    if (isKeptElsewhere) return KEPT_MS
    return Math.min(roundMs, ROUND_COMMIT_MS) || this.#livePace.next(this.#timers.nowMs())
  }

  patiently(): void {
    if (!this.#patientTimer.isSet) this.#patientTimer.after(PATIENT_COMMIT_MS, this.#onDue)
  }

  /** The commit is due, but would part a file from its content. */
  lookAgain(): void {
    this.#timer.after(LOOK_AGAIN_MS, this.#onDue)
  }

  /** A commit begins. `leavesPatient`: some changes that may wait are not in it. */
  committing(leavesPatient: boolean): void {
    this.#timer.cancel()
    if (leavesPatient) this.patiently()
    else this.#patientTimer.cancel()
  }

  cancel(): void {
    this.committing(false)
  }
}
