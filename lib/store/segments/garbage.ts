/**
 * How much of each segment nothing needs any more: what collecting would give back to the disk. Told by the chunk table as
 * chunks lose their last reference, and set right whenever the compactor has looked at all chunks. In memory alone:
 * after a start it is known once that was done.
 */
import { sealedLength } from '../../seal/chunk.js'
import { HEADER_BYTES, RECORD_BYTES } from './record.js'

/** Of a segment, what must be garbage for it to be worth copying the rest, where somebody waits for room. */
export const WORTH_SHARE = 0.1

export class Garbage {
  readonly #bytes = new Map<number, number>()
  readonly #usage: () => ReadonlyMap<number, number>
  readonly #isOnlyHere: (segment: number) => boolean
  /** All chunks were looked at since the start. */
  isMeasured = false

  /** `usage`: bytes of each segment that is there. `isOnlyHere`: whether it is on this disk, and in no back end. */
  constructor(usage: () => ReadonlyMap<number, number>, isOnlyHere: (segment: number) => boolean = () => true) {
    this.#usage = usage
    this.#isOnlyHere = isOnlyHere
  }

  /** A chunk of so many plaintext bytes has lost its last reference, or has one again. */
  note(segment: number, plainBytes: number, isUsed: boolean): void {
    const bytes = sealedLength(plainBytes) + RECORD_BYTES
    this.#bytes.set(segment, Math.max(0, (this.#bytes.get(segment) ?? 0) + (isUsed ? -bytes : bytes)))
  }

  /** All chunks were looked at: `live` bytes of each segment are in use. */
  measured(live: ReadonlyMap<number, number>): void {
    this.#bytes.clear()
    this.isMeasured = true
    for (const [segment, bytes] of this.#usage()) {
      const dead = bytes - HEADER_BYTES - (live.get(segment) ?? 0)
      if (dead > 0) this.#bytes.set(segment, dead)
    }
  }

  /** All of it. */
  get bytes(): number {
    const usage = this.#usage()
    let sum = 0
    for (const [segment, bytes] of this.#bytes) if (usage.has(segment)) sum += bytes
    return sum
  }

  /** What a collection gives back to the disk that was asked for: a segment with little garbage is left as it is. */
  get reclaimable(): number {
    const usage = this.#usage()
    let sum = 0
    for (const [segment, bytes] of this.#bytes) {
      const size = usage.get(segment)
      if (size !== undefined && this.#isOnlyHere(segment) && bytes > (size - HEADER_BYTES) * WORTH_SHARE)
        sum += Math.min(bytes, size)
    }
    return sum
  }
}
