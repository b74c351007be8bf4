/** A bit set of the integers from 0 to `last`, for large sets of row numbers. */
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

  /** Returns false if `n` was already in the set. */
  add(n: number): boolean {
    if (this.has(n)) return false
    this.#bytes[Math.floor(n / 8)] |= 1 << (n & 7)
    this.#size++
    return true
  }

  /** Returns false if `n` was not in the set. */
  delete(n: number): boolean {
    if (!this.has(n)) return false
    this.#bytes[Math.floor(n / 8)] &= ~(1 << (n & 7))
    this.#size--
    return true
  }

  /** Returns the smallest member that is at least `from`, or -1 if there is none. */
  next(from: number): number {
    for (let n = from, { length } = this.#bytes; n < length * 8;) {
      const rest = this.#bytes[Math.floor(n / 8)] >> (n & 7)
      if (rest !== 0) return n + 31 - Math.clz32(rest & -rest)
      n = (Math.floor(n / 8) + 1) * 8
    }
    return -1
  }
}
