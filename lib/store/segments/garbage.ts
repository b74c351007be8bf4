/**
 * Tracks the garbage in each segment, that is, the space that collection would free. The chunk table reports chunks
 * that lose their last reference, and the totals are corrected whenever the compactor has scanned all chunks. They are
 * kept in memory only, so after a start they are unknown until the first scan.
 */
import { sealedLength } from '../../seal/chunk.js'
import { HEADER_BYTES, RECORD_BYTES } from './record.js'

/** The fraction of a segment that must be garbage for compaction to be worthwhile when space is needed. */
export const WORTH_SHARE = 0.1

export class Garbage {
  readonly #bytes = new Map<number, number>()
  readonly #usage: () => ReadonlyMap<number, number>
  readonly #isOnlyHere: (segment: number) => boolean
  /** All chunks have been scanned since the start. */
  isMeasured = false
  /** The garbage that was noted since the collector last reset this. */
  newBytes = 0

  /** `usage`: the size of each existing segment. `isOnlyHere`: whether it is on this disk and in no back end. */
  constructor(usage: () => ReadonlyMap<number, number>, isOnlyHere: (segment: number) => boolean = () => true) {
    this.#usage = usage
    this.#isOnlyHere = isOnlyHere
  }

  /** Notes that a chunk of `plainBytes` has lost its last reference, or is referenced again. */
  note(segment: number, plainBytes: number, isUsed: boolean): void {
    const bytes = sealedLength(plainBytes) + RECORD_BYTES
    if (!isUsed) this.newBytes += bytes
    this.#bytes.set(segment, Math.max(0, (this.#bytes.get(segment) ?? 0) + (isUsed ? -bytes : bytes)))
  }

  /** Call after a scan of all chunks. `live`: the bytes in use in each segment. */
  measured(live: ReadonlyMap<number, number>): void {
    this.#bytes.clear()
    this.isMeasured = true
    for (const [segment, bytes] of this.#usage()) {
      const dead = bytes - HEADER_BYTES - (live.get(segment) ?? 0)
      if (dead > 0) this.#bytes.set(segment, dead)
    }
  }

  /** Total garbage. */
  get bytes(): number {
    const usage = this.#usage()
    let sum = 0
    for (const [segment, bytes] of this.#bytes) if (usage.has(segment)) sum += bytes
    return sum
  }

  bytesIn(segments: readonly number[]): number {
    return segments.reduce((sum, segment) => sum + (this.#bytes.get(segment) ?? 0), 0)
  }

  /** The space that a requested collection would free. Segments with little garbage are not compacted. */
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
