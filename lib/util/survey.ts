/** Caches a result that is slow to compute on a large drive, for frequent callers such as `dfs status`. */
import type { Timers } from '../clock.js'
import { within } from './wait.js'

/** The pause after a run, as a multiple of the run's duration. */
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
   * Returns the latest result after waiting up to `waitMs` for a new one, or undefined if there is none. If
   * `isOutdated` is true for the cached result, a run starts despite the pause. The outdated result is still returned
   * if that run does not finish in time.
   */
  async get(waitMs: number, isOutdated: (result: T) => boolean = () => false): Promise<T | undefined> {
    const isDue = this.#latest === undefined || isOutdated(this.#latest) || this.#timers.nowMs() >= this.#restUntilMs
    if (isDue) this.#running ??= this.#run()
    if (this.#running) await within(waitMs, this.#running, this.#timers)
    return this.#latest
  }

  async #run(): Promise<void> {
    const startMs = this.#timers.nowMs()
    // The computation fails if the drive is closed meanwhile.
    this.#latest = await this.#compute().catch(() => undefined)
    this.#restUntilMs = this.#timers.nowMs() + (this.#timers.nowMs() - startMs) * REST_TIMES
    this.#running = undefined
  }
}
