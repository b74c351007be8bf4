/** A result that takes long to compute in a large drive, for callers such as `dfs status` that ask often. */
import type { Timers } from '../clock.js'
import { within } from './wait.js'

/** After a run it rests this many times as long as the run took. */
const REST_TIMES = 20

export class Survey<T> {
  readonly #timers: Timers
  readonly #compute: () => Promise<T>
  #latest: T | undefined
  #running: Promise<void> | undefined
  #restUntilMs = 0

  constructor(timers: Timers, compute: () => Promise<T>) {
    this.#timers = timers
    this.#compute = compute
  }

  /**
   * The latest result, after waiting up to `waitMs` for a new one; undefined if there is none. If `isOutdated` says so
   * of the last one, the rest is cut short; it is still given if no other comes in time.
   */
  async get(waitMs: number, isOutdated: (result: T) => boolean = () => false): Promise<T | undefined> {
    const isDue = this.#latest === undefined || isOutdated(this.#latest) || this.#timers.nowMs() >= this.#restUntilMs
    if (isDue) this.#running ??= this.#run()
    if (this.#running) await within(waitMs, this.#running, this.#timers)
    return this.#latest
  }

  async #run(): Promise<void> {
    const startMs = this.#timers.nowMs()
    // It fails when the drive is closed meanwhile.
    this.#latest = await this.#compute().catch(() => undefined)
    this.#restUntilMs = this.#timers.nowMs() + (this.#timers.nowMs() - startMs) * REST_TIMES
    this.#running = undefined
  }
}
