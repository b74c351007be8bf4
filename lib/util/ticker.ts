/**
 * Runs a task periodically: often while there is activity, and rarely while there is none, because each run wakes the
 * CPU. Callers report activity with `touch`.
 */
import type { Timers } from '../clock.js'
import { Alarm } from './alarm.js'

export interface Pace {
  busyMs: number
  /** Well above `busyMs`. */
  idleMs: number
  /** After this long without activity, the ticker switches to `idleMs`. */
  restMs: number
}

export class Ticker {
  readonly #alarm: Alarm
  readonly #pace: Pace
  readonly #run: () => boolean
  #isIdle = false
  /** The number of runs since the last activity. */
  #quiet = 0

  /** `run` returns whether there is more work to do soon. */
  constructor(timers: Timers, pace: Pace, run: () => boolean) {
    this.#pace = pace
    this.#run = run
    this.#alarm = new Alarm(timers).every(pace.busyMs, () => this.#tick())
  }

  touch(): void {
    this.#quiet = 0
    if (this.#isIdle) this.#become(false)
  }

  /** May be called twice. */
  stop(): void {
    this.#alarm.close()
  }

  #tick(): void {
    this.#quiet++
    if (this.#run()) this.#quiet = 0
    const isIdle = this.#quiet * this.#pace.busyMs >= this.#pace.restMs
    if (isIdle !== this.#isIdle) this.#become(isIdle)
  }

  #become(isIdle: boolean): void {
    this.#isIdle = isIdle
    this.#alarm.every(isIdle ? this.#pace.idleMs : this.#pace.busyMs, () => this.#tick())
  }
}
