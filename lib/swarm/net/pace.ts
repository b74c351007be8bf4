/**
 * How much bulk may be on its way. What a slow link takes waits in buffers of the system, where nothing can overtake it: a megabyte there
 * keeps a note waiting for 50 s at 20 kB/s. So of bulk only so much is written that the link is busy until the next answer comes.
 *
 * A ping is a mark: its pong says that all before it has arrived, and how long that took. If it took longer than a round trip without
 * load and TARGET_MS, what was on its way shows how fast the link is, and the limit follows from that. If it did not, the limit
 * doubles: after a few round trips it is above the window (conn.ts), and says nothing any more.
 */
export const FIRST_LIMIT_BYTES = 64 * 1024
/** A few packets of a network. */
export const MIN_LIMIT_BYTES = 6 * 1024
const MAX_LIMIT_BYTES = 64 * 1024 * 1024
/** What waits on the way at most. It hides that pongs take their time. */
const TARGET_MS = 150

export class Pace {
  limitBytes = FIRST_LIMIT_BYTES
  #sentBytes = 0
  #arrivedBytes = 0
  /** Sent before the mark that is under way. */
  #markedBytes = 0
  #leastMs = Infinity
  /** It has kept bulk back since the last mark. */
  #hasHeld = false

  get onWayBytes(): number {
    return this.#sentBytes - this.#arrivedBytes
  }

  /** Of a message: so many bytes may go in the next packet; 0: none until a pong comes. */
  room(): number {
    const left = this.limitBytes - this.onWayBytes
    if (left > 0) return Math.max(MIN_LIMIT_BYTES / 4, this.limitBytes / 4)
    this.#hasHeld = true
    return 0
  }

  /** It is time for a mark: so that the next answer comes before the limit is reached. */
  get wantsMark(): boolean {
    return this.onWayBytes >= this.limitBytes / 2 && this.#sentBytes > this.#markedBytes
  }

  sent(bytes: number): void {
    this.#sentBytes += bytes
  }

  /** A ping goes out. */
  marked(): void {
    this.#markedBytes = this.#sentBytes
  }

  /** Its pong is here. */
  ponged(tookMs: number): void {
    const onWay = this.#markedBytes - this.#arrivedBytes
    this.#arrivedBytes = this.#markedBytes
    // With nothing on its way it is the way itself that took so long: it may be another one by now.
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
