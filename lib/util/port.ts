/**
 * Lets a part ask questions of a part that is built later, usually in a higher layer (docs/internals/architecture.md).
 *
 * The asking part owns the port and supplies the answers that hold without the other part. For example, a storage peer
 * has no open files, and a drive without a network has no peers.
 */
export class Port<T> {
  readonly #fallback: T
  #to: T

  constructor(fallback: T) {
    this.#fallback = this.#to = fallback
  }

  /** The part that answers. */
  get to(): T {
    return this.#to
  }

  get isBound(): boolean {
    return this.#to !== this.#fallback
  }

  /** Returns a function that unbinds the port. Throws if it is bound already. */
  bind(to: T): () => void {
    if (this.isBound) throw new Error('invariant: a port is bound twice')
    this.#to = to
    return () => {
      if (this.#to === to) this.#to = this.#fallback
    }
  }
}
