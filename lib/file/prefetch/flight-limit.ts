/**
 * Limits the guessed bytes that are requested and have not arrived. Bytes that are already on the link cannot be
 * overtaken, so the limit is twice what the link carries in a round trip, as in TCP BBR. It is computed from the highest
 * rate and the quickest answer, which a busy processor does not distort.
 */
const FIRST_BYTES = 256 << 10
const MIN_BYTES = 64 << 10
const MAX_BYTES = 8 << 20
/** Added to the round trip, so that a very short link stays busy while either device does other work. */
const JITTER_MS = 5
/** After this time, a lower rate replaces the highest one. */
const RATE_MS = 3000
const MAX_WORTH_BYTES = 128 << 10

/** A request in flight. */
export interface Flight {
  readonly bytes: number
  readonly sentMs: number
  /** All bytes that had arrived when it was sent. */
  readonly arrivedBytes: number
  /** It used up the limit. Otherwise a low rate only shows that little was requested. */
  readonly isFilling: boolean
}

export class FlightLimit {
  #flyingBytes = 0
  #arrivedBytes = 0
  #minBytes = FIRST_BYTES
  #quickestMs = Infinity
  #highest: { bytesPerMs: number; atMs: number } | undefined

  get hasRoom(): boolean {
    return this.#flyingBytes < this.#limitBytes
  }

  /** How many bytes may be wasted to save one round trip. It is less on a slow link. */
  get roundTripWorthBytes(): number {
    return Math.min(MAX_WORTH_BYTES, this.#limitBytes / 2)
  }

  requested(bytes: number, nowMs: number): Flight {
    this.#flyingBytes += bytes
    return { bytes, sentMs: nowMs, arrivedBytes: this.#arrivedBytes, isFilling: !this.hasRoom }
  }

  arrived(flight: Flight, nowMs: number): void {
    this.#flyingBytes -= flight.bytes
    this.#arrivedBytes += flight.bytes
    const tookMs = Math.max(1, nowMs - flight.sentMs)
    const bytesPerMs = (this.#arrivedBytes - flight.arrivedBytes) / tookMs
    this.#quickestMs = Math.min(this.#quickestMs, tookMs)
    if (flight.isFilling) this.#minBytes = MIN_BYTES
    const highest = this.#highest
    if (!highest || bytesPerMs >= highest.bytesPerMs || (flight.isFilling && nowMs - highest.atMs > RATE_MS))
      this.#highest = { bytesPerMs, atMs: nowMs }
  }

  failed(flight: Flight): void {
    this.#flyingBytes -= flight.bytes
  }

  /** Forgets the measurements, because the device may be on another network by the next use. */
  reset(): void {
    this.#minBytes = FIRST_BYTES
    this.#quickestMs = Infinity
    this.#highest = undefined
  }

  get #limitBytes(): number {
    const carriedBytes = this.#highest ? this.#highest.bytesPerMs * (this.#quickestMs + JITTER_MS) : 0
    return Math.max(this.#minBytes, Math.min(MAX_BYTES, 2 * carriedBytes))
  }
}
