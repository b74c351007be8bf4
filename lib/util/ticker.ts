/**
 * Does something again and again: often while things happen, and seldom while nothing does, for each time wakes the
 * processor. Whoever makes something happen says so by `touch`.
 */
import type { Timers } from '../clock.js'
import { Alarm } from './alarm.js'

export interface Pace {
  busyMs: number
  /** Well above `busyMs`. */
  idleMs: number
  /** Nothing has happened for so long: it is seldom done from now on. */
  restMs: number
}

export class Ticker {
  readonly #alarm: Alarm
  readonly #pace: Pace
  readonly #run: () => boolean
  #isIdle = false
  /** Runs since something happened. */
  #quiet = 0

  /** `run` gives whether there is more to be done soon. */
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
