/**
 * Limits the guessed bytes that are requested and have not arrived. Bytes that are already on the link cannot be
 * overtaken, so the limit is kept near what the link needs to stay busy: it grows while answers take little longer than
 * the quickest one, and shrinks once they queue up. LEDBAT (RFC 6817) yields to other traffic by the same signal.
 */
const FIRST_BYTES = 256 << 10
const MIN_BYTES = 64 << 10
const MAX_BYTES = 8 << 20
/** An answer has queued if it took this many times as long as the quickest, plus JITTER_MS. */
const QUEUED_TIMES = 1.5
const JITTER_MS = 20
const MAX_WORTH_BYTES = 128 << 10

export class FlightLimit {
  #limitBytes = FIRST_BYTES
  #flyingBytes = 0
  #quickestMs = Infinity

  get hasRoom(): boolean {
    return this.#flyingBytes < this.#limitBytes
  }

  /** How many bytes may be wasted to save one round trip. It is less on a slow link. */
  get roundTripWorthBytes(): number {
    return Math.min(MAX_WORTH_BYTES, this.#limitBytes / 2)
  }

  requested(bytes: number): void {
    this.#flyingBytes += bytes
  }

  arrived(bytes: number, tookMs: number): void {
    this.#flyingBytes -= bytes
    this.#quickestMs = Math.min(this.#quickestMs, tookMs)
    const hasQueued = tookMs > this.#quickestMs * QUEUED_TIMES + JITTER_MS
    this.#limitBytes = Math.max(MIN_BYTES, Math.min(MAX_BYTES, this.#limitBytes + (hasQueued ? -bytes / 2 : bytes)))
  }

  failed(bytes: number): void {
    this.#flyingBytes -= bytes
  }

  /** Forgets the measurements, because the device may be on another network by the next use. */
  reset(): void {
    this.#limitBytes = FIRST_BYTES
    this.#quickestMs = Infinity
  }
}
