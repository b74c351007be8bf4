/**
 * Limits the bulk data in flight. On a slow link, written data waits in the system's buffers, where nothing can
 * overtake it: at 20 kB/s, a megabyte there delays a note by 50 s. So only enough bulk data is written to keep the link
 * busy until the next answer arrives.
 *
 * A ping serves as a mark: its pong shows that everything before it has arrived, and how long that took. If it took
 * longer than an unloaded round trip plus TARGET_MS, the data in flight gives the speed of the link, and the limit is
 * computed from that. Otherwise the limit doubles. After a few round trips it exceeds the window (conn.ts), and no
 * longer has an effect.
 */
export const FIRST_LIMIT_BYTES = 64 * 1024
/** A few network packets. */
export const MIN_LIMIT_BYTES = 6 * 1024
const MAX_LIMIT_BYTES = 64 * 1024 * 1024
/** The target for the queueing delay. It also covers the time that a pong takes. */
const TARGET_MS = 150

export class Pace {
  limitBytes = FIRST_LIMIT_BYTES
  #sentBytes = 0
  #arrivedBytes = 0
  /** Bytes sent before the outstanding mark. */
  #markedBytes = 0
  #leastMs = Infinity
  /** Bulk data was held back since the last mark. */
  #hasHeld = false

  get onWayBytes(): number {
    return this.#sentBytes - this.#arrivedBytes
  }

  /** How many bytes of a message may go into the next packet. 0 means none until a pong arrives. */
  room(): number {
    const left = this.limitBytes - this.onWayBytes
    if (left > 0) return Math.max(MIN_LIMIT_BYTES / 4, this.limitBytes / 4)
    this.#hasHeld = true
    return 0
  }

  /** Whether to send a mark now, so that its answer arrives before the limit is reached. */
  get wantsMark(): boolean {
    return this.onWayBytes >= this.limitBytes / 2 && this.#sentBytes > this.#markedBytes
  }

  sent(bytes: number): void {
    this.#sentBytes += bytes
  }

  /** Call when a ping is sent. */
  marked(): void {
    this.#markedBytes = this.#sentBytes
  }

  /** Call when its pong arrives. */
  ponged(tookMs: number): void {
    const onWay = this.#markedBytes - this.#arrivedBytes
    this.#arrivedBytes = this.#markedBytes
    // With almost nothing in flight, this is the unloaded round trip. It replaces the minimum, since the route may have
    // changed.
    this.#leastMs = onWay < MIN_LIMIT_BYTES ? tookMs : Math.min(tookMs, this.#leastMs)
    const waitedMs = tookMs - this.#leastMs
    if (waitedMs > TARGET_MS)
      this.limitBytes = Math.min(
        MAX_LIMIT_BYTES,
        Math.max(MIN_LIMIT_BYTES, (onWay / waitedMs) * (2 * this.#leastMs + TARGET_MS)),
      )
    else if (this.#hasHeld) this.limitBytes = Math.min(MAX_LIMIT_BYTES, this.limitBytes * 2)
    this.#hasHeld = false
  }
}
