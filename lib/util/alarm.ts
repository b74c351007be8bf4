import type { Timers } from '../clock.js'

/**
 * A timer that belongs to one part of a drive. It has at most one schedule: setting it replaces the previous one.
 * The methods that set it return the alarm, so that it can be created and set in one expression.
 */
export class Alarm {
  readonly #timers: Timers
  #cancel: (() => void) | undefined
  #isClosed = false

  constructor(timers: Timers) {
    this.#timers = timers
  }

  /** Whether a run is pending. An alarm that runs once is no longer set when its callback starts. */
  get isSet(): boolean {
    return this.#cancel !== undefined
  }

  /** Calls `run` once, `delayMs` from now. */
  after(delayMs: number, run: () => void): this {
    this.cancel()
    if (this.#isClosed) return this
    this.#cancel = this.#timers.after(delayMs, () => {
      this.#cancel = undefined
      run()
    })
    return this
  }

  /** Calls `run` once, after the callbacks that are already waiting on the event loop. */
  soon(run: () => void): this {
    this.cancel()
    if (this.#isClosed) return this
    // Timers.soon cannot be cancelled, so the callback checks that its schedule is still the current one.
    const schedule = (this.#cancel = () => {})
    this.#timers.soon(() => {
      if (this.#cancel !== schedule) return
      this.#cancel = undefined
      run()
    })
    return this
  }

  /** Calls `run` repeatedly, as `Timers.every` does. */
  every(periodMs: number, run: () => void): this {
    this.cancel()
    if (!this.#isClosed) this.#cancel = this.#timers.every(periodMs, run)
    return this
  }

  cancel(): void {
    this.#cancel?.()
    this.#cancel = undefined
  }

  /** Cancels the alarm and ignores later attempts to set it. May be called twice. */
  close(): void {
    this.#isClosed = true
    this.cancel()
  }
}
