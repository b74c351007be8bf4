/** Runs a task for many events at once: soon after an event that comes alone, and less often while events keep coming. */
import type { Timers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'

/** The pause after a run that follows a quiet time. It doubles with each further run. */
const FIRST_PAUSE_MS = 10

export class Gatherer {
  readonly #timers: Timers
  readonly #alarm: Alarm
  readonly #longestMs: () => number
  readonly #run: () => void
  #pauseMs = 0
  #ranMs = -Infinity

  /** `longestMs` is the longest pause between two runs. */
  constructor(timers: Timers, longestMs: () => number, run: () => void) {
    this.#timers = timers
    this.#alarm = new Alarm(timers)
    this.#longestMs = longestMs
    this.#run = run
  }

  request(): void {
    if (this.#alarm.isSet) return
    const sinceMs = this.#timers.nowMs() - this.#ranMs
    const longestMs = this.#longestMs()
    if (sinceMs > this.#pauseMs + longestMs) this.#pauseMs = 0
    const run = (): void => {
      this.#pauseMs = Math.min(longestMs, Math.max(FIRST_PAUSE_MS, 2 * this.#pauseMs))
      this.#ranMs = this.#timers.nowMs()
      this.#run()
    }
    if (sinceMs >= this.#pauseMs) this.#alarm.soon(run)
    else this.#alarm.after(this.#pauseMs - sinceMs, run)
  }

  close(): void {
    this.#alarm.close()
  }
}
