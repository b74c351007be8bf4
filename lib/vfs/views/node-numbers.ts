/**
 * The numbers under which programs know inodes. A node has the number of its inode, unless an open file was moved to
 * another inode: the kernel cannot renumber an open file, so the two inodes then trade numbers.
 *
 * A trade with the clone of a view ends with the daemon. A trade with the copy in a folder's version is lasting: the
 * daemon that takes the mounts over continues it.
 *
 * Invariant: the mapping is a permutation, so no inode has two nodes and no node has two inodes.
 */
export type LastingTrades = [node: number, ino: number][]

export class NodeNumbers {
  /** From a node to the inode that it would have without views. */
  readonly #lasting = new Permutation()
  /** From that inode to the one that it has. */
  readonly #views = new Permutation()

  /** The nodes that views have traded, each with its inode for the next daemon and for this one. */
  get traded(): { node: number; inos: number[] }[] {
    return this.#views.pairs.map((inos) => ({ node: this.#lasting.back(inos[0]), inos }))
  }

  get lasting(): LastingTrades {
    return this.#lasting.pairs
  }

  get isIdentity(): boolean {
    return this.#lasting.isIdentity && this.#views.isIdentity
  }

  /** Continues the lasting trades of the previous daemon. Call it before any other trade. */
  inherit(trades: LastingTrades): void {
    for (const [node, ino] of trades) this.#lasting.set(node, ino)
  }

  inodeOf(node: number): number {
    return this.#views.of(this.#lasting.of(node))
  }

  nodeOf(ino: number): number {
    return this.#lasting.back(this.#views.back(ino))
  }

  /** Two inodes trade their nodes. */
  swap(a: number, b: number, isLasting: boolean): void {
    if (isLasting) this.#lasting.swap(this.#views.back(a), this.#views.back(b))
    else this.#views.swap(a, b)
  }

  /** Ends a view's trade, unless `isKnown` reports that either of the two inodes is still in use. */
  restore(ino: number, isKnown: (ino: number) => boolean): void {
    const other = this.#views.of(ino)
    if (other !== ino && !isKnown(ino) && !isKnown(other)) this.#views.swap(ino, other)
  }

  /** As `restore`, for all lasting trades. The result has to be stored before the kernel learns of any number. */
  restoreLasting(isKnown: (ino: number) => boolean): void {
    for (const [node] of this.lasting) {
      const [own, present] = [this.#views.of(node), this.inodeOf(node)]
      if (!isKnown(own) && !isKnown(present)) this.swap(own, present, true)
    }
  }
}

class Permutation {
  readonly #forth = new Map<number, number>()
  readonly #back = new Map<number, number>()

  get isIdentity(): boolean {
    return this.#forth.size === 0
  }

  /** Each number that is not mapped to itself, with its image. */
  get pairs(): [number, number][] {
    return [...this.#forth]
  }

  of(from: number): number {
    return this.isIdentity ? from : (this.#forth.get(from) ?? from)
  }

  back(to: number): number {
    return this.isIdentity ? to : (this.#back.get(to) ?? to)
  }

  /** Exchanges two images. */
  swap(a: number, b: number): void {
    const [fromA, fromB] = [this.back(a), this.back(b)]
    this.set(fromA, b)
    this.set(fromB, a)
  }

  set(from: number, to: number): void {
    if (from === to) {
      this.#forth.delete(from)
      this.#back.delete(to)
    } else {
      this.#forth.set(from, to)
      this.#back.set(to, from)
    }
  }
}
