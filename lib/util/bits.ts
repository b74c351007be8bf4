/** A set of whole numbers from 0 to `last`, a bit each: for many of a table's row numbers. */
export class Bits {
  readonly #bytes: Uint8Array
  #size = 0

  constructor(last: number) {
    this.#bytes = new Uint8Array(Math.floor(last / 8) + 1)
  }

  get size(): number {
    return this.#size
  }

  has(n: number): boolean {
    return ((this.#bytes[Math.floor(n / 8)] ?? 0) & (1 << (n & 7))) !== 0
  }

  /** False: it was there. */
  add(n: number): boolean {
    if (this.has(n)) return false
    this.#bytes[Math.floor(n / 8)] |= 1 << (n & 7)
    this.#size++
    return true
  }

  /** False: it was not there. */
  delete(n: number): boolean {
    if (!this.has(n)) return false
    this.#bytes[Math.floor(n / 8)] &= ~(1 << (n & 7))
    this.#size--
    return true
  }

  /** The least that is not below `from`; -1: there is none. */
  next(from: number): number {
    for (let n = from, { length } = this.#bytes; n < length * 8;) {
      const rest = this.#bytes[Math.floor(n / 8)] >> (n & 7)
      if (rest !== 0) return n + 31 - Math.clz32(rest & -rest)
      n = (Math.floor(n / 8) + 1) * 8
    }
    return -1
  }
}
