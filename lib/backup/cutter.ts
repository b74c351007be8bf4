/**
 * Divides a sequence of items into runs of about the same size. A run ends after an item that is chosen by the hash of
 * its key, so adding, changing or removing an item rarely affects another run than its own.
 */
const MIN_SHARE = 0.5
const MAX_TIMES = 4
const FNV_OFFSET = 0x811c9dc5
const FNV_PRIME = 0x01000193

export class Cutter {
  readonly #averageBytes: number
  #bytes = 0

  constructor(averageBytes: number) {
    this.#averageBytes = averageBytes
  }

  /** Adds the next item, whose key is `source` from `start` to `end`. Returns whether the run ends with it. */
  add(itemBytes: number, source: Buffer, start = 0, end = source.length): boolean {
    const minBytes = this.#averageBytes * MIN_SHARE
    this.#bytes += itemBytes
    if (this.#bytes < minBytes) return false
    const isChosen = fractionOf(source, start, end) < itemBytes / (this.#averageBytes - minBytes)
    if (!isChosen && this.#bytes < this.#averageBytes * MAX_TIMES) return false
    this.#bytes = 0
    return true
  }
}

/** Maps a key to a number from 0 up to 1. Keys are often consecutive numbers, so FNV-1a is followed by more mixing. */
function fractionOf(source: Buffer, start: number, end: number): number {
  let hash = FNV_OFFSET
  for (let at = start; at < end; at++) hash = Math.imul(hash ^ source[at], FNV_PRIME)
  for (let round = 0; round < 2; round++) hash = Math.imul(hash ^ (hash >>> 15), 0x9e3779b1)
  return (hash >>> 0) / 2 ** 32
}
