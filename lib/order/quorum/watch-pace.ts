/**
 * When the watch of the quorum is read. A call that wakes the daemon by itself costs several times as much as one of a
 * batch, and takes that time from the programs on this machine. So while calls keep coming and no program here waits for
 * one, the watch rests between reads. The first calls after a quiet time are read at once.
 */
import type { Timers } from '../../clock.js'

/** A device sees the changes of others at most this much later. */
export const REST_MS = 20
/** The watch rests after so many reads without a pause of QUIET_MS. */
export const EAGER_READS = 8
export const QUIET_MS = 200
/** A read of this size is a batch already, and a socket's buffer might not hold the next one. */
export const BATCH_BYTES = 32 << 10

export interface WatchPaceParts {
  readonly timers: Timers
  setReading(isReading: boolean): void
  /** Whether a program here waits for a call that the watch brings. */
  isAwaited(): boolean
}

export class WatchPace {
  readonly #p: WatchPaceParts
  /** Bytes of calls in this turn of the loop. */
  #bytes = 0
  #reads = 0
  /** When the watch was last read. */
  #lastMs = -Infinity
  #cancelRest: (() => void) | null = null

  constructor(parts: WatchPaceParts) {
    this.#p = parts
  }

  /** The watch has brought calls of `bytes` > 0 in all. */
  received(bytes: number): void {
    if (this.#bytes === 0) this.#p.timers.soon(() => this.#afterRead())
    this.#bytes += bytes
  }

  /** Ends a rest. */
  wake(): void {
    if (!this.#cancelRest) return
    this.#cancelRest()
    this.#cancelRest = null
    this.#p.setReading(true)
  }

  #afterRead(): void {
    const { timers } = this.#p
    const nowMs = timers.nowMs()
    const isBatch = this.#bytes >= BATCH_BYTES
    this.#reads = nowMs - this.#lastMs < QUIET_MS ? this.#reads + 1 : 1
    this.#lastMs = nowMs
    this.#bytes = 0
    if (this.#reads < EAGER_READS || isBatch || this.#cancelRest || this.#p.isAwaited()) return
    this.#p.setReading(false)
    this.#cancelRest = timers.after(REST_MS, () => this.wake())
  }
}
