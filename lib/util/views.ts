/** Caches views of one buffer, because creating a Buffer takes longer than answering a small request. */

/** A power of two. */
const SLOTS = 1024

export class Views {
  readonly #bytes: Buffer
  readonly #views = new Array<Buffer | undefined>(SLOTS).fill(undefined)
  readonly #starts = new Int32Array(SLOTS)

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  /** Like `subarray(start, start + length)`. */
  of(start: number, length: number): Buffer {
    const slot = (start * 37 + length) & (SLOTS - 1)
    const view = this.#views[slot]
    if (view !== undefined && view.length === length && this.#starts[slot] === start) return view
    this.#starts[slot] = start
    return (this.#views[slot] = this.#bytes.subarray(start, start + length))
  }
}
