/** Finds out how many of some lines a stream has, in their order. The stream may have other lines between them. */
const NEWLINE = 0x0a

export class LineSearch {
  /** The length of the first lines, which have been found. */
  foundBytes = 0
  readonly #lines: Buffer
  /** How much of the stream's current line equals the next wanted one. Undefined if they differ. */
  #equalBytes: number | undefined = 0

  constructor(lines: Buffer) {
    this.#lines = lines
  }

  /** Takes the next part of the stream. Returns whether all lines have been found. */
  take(part: Buffer): boolean {
    for (let at = 0; at < part.length && this.foundBytes < this.#lines.length;) {
      const end = part.indexOf(NEWLINE, at) + 1
      this.#compare(part.subarray(at, end || part.length))
      if (end === 0) break
      this.foundBytes += this.#equalBytes ?? 0
      this.#equalBytes = 0
      at = end
    }
    return this.foundBytes === this.#lines.length
  }

  #compare(piece: Buffer): void {
    if (this.#equalBytes === undefined) return
    const from = this.foundBytes + this.#equalBytes
    const isEqual = piece.equals(this.#lines.subarray(from, from + piece.length))
    this.#equalBytes = isEqual ? this.#equalBytes + piece.length : undefined
  }
}
