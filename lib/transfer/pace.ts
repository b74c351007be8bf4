/**
 * Chooses between synchronous calls and Node's thread pool for local files. A call that the page cache can answer costs a
 * tenth of a trip through the pool. Calls that wait for a disk or a server are faster in the pool, where they overlap.
 */
const SLOW_MS = 1
/** A single slow call may only have waited for the processor. */
const SLOW_IN_A_ROW = 2
const CALLS_IN_POOL = 64

export class Pace {
  #slowCalls = 0
  #leftForPool = 0

  /** Whether the next call should be synchronous. Ask once for each call. */
  isQuick(): boolean {
    if (this.#leftForPool === 0) return true
    this.#leftForPool--
    return false
  }

  /** Makes a synchronous call, and learns from its duration. */
  time<T>(call: () => T): T {
    const startMs = performance.now()
    const result = call()
    this.#slowCalls = performance.now() - startMs > SLOW_MS ? this.#slowCalls + 1 : 0
    if (this.#slowCalls >= SLOW_IN_A_ROW) this.#leftForPool = CALLS_IN_POOL
    return result
  }
}
