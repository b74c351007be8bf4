import { firstIndex } from './search.js'

const PAGE_BITS = 4096

/**
 * A bit set for large sets of row numbers. It allocates only the pages that have members, because the numbers in an old
 * table are far higher than its count of rows.
 */
export class Bits {
  readonly #pages = new Map<number, Uint8Array>()
  /** The keys of `#pages` in order, computed on demand. */
  #sorted: number[] | undefined
  #size = 0

  get size(): number {
    return this.#size
  }

  has(n: number): boolean {
    return ((this.#pages.get(pageOf(n))?.[byteOf(n)] ?? 0) & (1 << (n & 7))) !== 0
  }

  /** Returns false if `n` was already in the set. */
  add(n: number): boolean {
    if (this.has(n)) return false
    let page = this.#pages.get(pageOf(n))
    if (!page) {
      this.#pages.set(pageOf(n), (page = new Uint8Array(PAGE_BITS / 8)))
      this.#sorted = undefined
    }
    page[byteOf(n)] |= 1 << (n & 7)
    this.#size++
    return true
  }

  /** Returns false if `n` was not in the set. */
  delete(n: number): boolean {
    if (!this.has(n)) return false
    this.#pages.get(pageOf(n))![byteOf(n)] &= ~(1 << (n & 7))
    this.#size--
    return true
  }

  /** Returns the smallest member that is at least `from`, or -1 if there is none. */
  next(from: number): number {
    const keys = (this.#sorted ??= [...this.#pages.keys()].sort((a, b) => a - b))
    for (let i = firstIndex(keys, (key) => key >= pageOf(from)); i < keys.length; i++) {
      const [page, start] = [this.#pages.get(keys[i])!, keys[i] * PAGE_BITS]
      for (let bit = Math.max(0, from - start); bit < PAGE_BITS; bit = (bit | 7) + 1) {
        const rest = page[bit >> 3] >> (bit & 7)
        if (rest !== 0) return start + bit + 31 - Math.clz32(rest & -rest)
      }
    }
    return -1
  }
}

function pageOf(n: number): number {
  return Math.floor(n / PAGE_BITS)
}

function byteOf(n: number): number {
  return (n % PAGE_BITS) >> 3
}
