/**
 * Tells a successor whether the kernel had copied all of a request into the shared memory. The kernel copies page by
 * page, and gives up if the daemon is killed during a page fault. So each page starts with a mark until a request
 * overwrites it.
 */
const PAGE_BYTES = 4096
const MARK = 0xd7f5_9b31

export class PageMarks {
  readonly #words: Uint32Array
  /** Where requests begin. That page has no mark. */
  readonly #offset: number

  constructor(area: ArrayBuffer, offset: number) {
    this.#words = new Uint32Array(area)
    this.#offset = offset
  }

  /** Call it when a request of `length` bytes has been handled. The last page goes first, so that it counts as incomplete from then on. */
  renew(length: number): void {
    for (let at = this.#lastPage(length); at > this.#offset; at -= PAGE_BYTES) this.#words[at / 4] = MARK
  }

  isComplete(length: number): boolean {
    const at = this.#lastPage(length)
    return at <= this.#offset || this.#words[at / 4] !== MARK
  }

  #lastPage(length: number): number {
    return (this.#offset + length - 1) & -PAGE_BYTES
  }
}
