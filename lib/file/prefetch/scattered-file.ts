/**
 * A file that is read in many places, such as a git pack or a mapped program. Once the round trips for its parts have
 * cost about as much as all of it would, the rest is fetched.
 */
import { knob } from '../../knobs.js'
import type { ReadExtent } from '../../tree/rows.js'
import type { Guesser, GuesserHost } from './guesser.js'

/** Reading the header, the index at the end and one part is no pattern yet. */
const MIN_JUMPS = 4
/** Each jump justifies this many times `roundTripWorthBytes`: 1 MiB on a fast link. */
const JUMP_WORTH = 8
const SLICE_EXTENTS = knob('scattered-file.SLICE_EXTENTS', 32)

export class ScatteredFile implements Guesser {
  lastReadMs = 0
  readonly #host: GuesserHost
  readonly #ino: number
  #jumps = 0
  /** The offset up to which extents were looked up; undefined while the file is not being fetched. */
  #at: number | undefined
  /** In reverse. */
  #extents: ReadExtent[] = []

  constructor(host: GuesserHost, ino: number) {
    this.#host = host
    this.#ino = ino
  }

  /** A read at a new place had to wait. The file is fetched only if it has at most `maxBytes`. */
  jumped(size: number, maxBytes: number): void {
    const worthBytes = ++this.#jumps * JUMP_WORTH * this.#host.roundTripWorthBytes
    if (this.#jumps >= MIN_JUMPS && size <= Math.min(worthBytes, maxBytes)) this.#at ??= 0
  }

  next(): ReadExtent | 'working' | 'idle' {
    const extent = this.#extents.pop()
    if (extent) return extent
    if (this.#at === undefined) return 'idle'
    this.#extents = this.#host.tree.rows.extents(this.#ino, this.#at, Infinity, SLICE_EXTENTS.value).reverse()
    const last = this.#extents.at(0)
    this.#at = last && last.off + last.len
    if (!last) this.#jumps = 0
    return 'working'
  }
}
