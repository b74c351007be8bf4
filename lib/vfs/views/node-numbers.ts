/**
 * The numbers under which programs know inodes. A node has the number of its inode, unless an open file was moved to
 * another inode: the kernel cannot renumber an open file, so the two inodes then trade numbers.
 *
 * Invariant: the mapping is a permutation, so no inode has two nodes and no node has two inodes.
 */
export class NodeNumbers {
  readonly #inodes = new Map<number, number>()
  readonly #nodes = new Map<number, number>()

  /** The numbers that were traded. Each is both a node and an inode. */
  get traded(): number[] {
    return [...this.#inodes.keys()]
  }

  get isIdentity(): boolean {
    return this.#inodes.size === 0
  }

  inodeOf(node: number): number {
    return this.#inodes.size === 0 ? node : (this.#inodes.get(node) ?? node)
  }

  nodeOf(ino: number): number {
    return this.#nodes.size === 0 ? ino : (this.#nodes.get(ino) ?? ino)
  }

  /** Two inodes trade their nodes. */
  swap(a: number, b: number): void {
    const [nodeOfA, nodeOfB] = [this.nodeOf(a), this.nodeOf(b)]
    this.#set(nodeOfA, b)
    this.#set(nodeOfB, a)
  }

  /** Restores an inode's own number, unless `isKnown` reports that either of the two inodes is still in use. */
  restore(ino: number, isKnown: (ino: number) => boolean): void {
    const other = this.inodeOf(ino)
    if (other !== ino && !isKnown(ino) && !isKnown(other)) this.swap(ino, other)
  }

  #set(node: number, ino: number): void {
    if (node === ino) {
      this.#inodes.delete(node)
      this.#nodes.delete(ino)
    } else {
      this.#inodes.set(node, ino)
      this.#nodes.set(ino, node)
    }
  }
}
