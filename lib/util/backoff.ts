/** Exponential backoff: a delay that starts at `firstMs` and grows by `factor` with each retry, up to `longestMs`. */
export class Backoff {
  readonly #delayMs: (retries: number) => number
  #retries = 0

  constructor(firstMs: number, longestMs: number, factor = 2) {
    this.#delayMs = (retries) => Backoff.delayMs(firstMs, longestMs, retries, factor)
  }

  /** The delay after `retries` earlier ones, for callers that keep the count themselves. */
  static delayMs(firstMs: number, longestMs: number, retries: number, factor = 2): number {
    return Math.min(longestMs, firstMs * factor ** retries)
  }

  /** Returns the delay before the next retry, and counts that retry. */
  next(): number {
    return this.#delayMs(this.#retries++)
  }

  reset(): void {
    this.#retries = 0
  }
}
