/**
 * Tracks directories that were created on two devices and then merged. The tree has one number for such a directory,
 * but the kernel may have the other, and programs may be using it. The mount shows the directory under the old number
 * for as long as the kernel knows that number. Otherwise the inode number of an open directory would change, and a
 * program's working directory would no longer be the directory with that name.
 */
export class MergedDirs {
  /** Maps a directory's number in the tree to its numbers in the kernel. Lookups return the first of them. */
  readonly #nodes = new Map<number, number[]>()
  readonly #resolve: (ino: number) => number
  readonly #isHeld: (ino: number) => boolean

  /** `resolve` returns the number in the tree. `isHeld` returns whether the kernel knows a number. */
  constructor(resolve: (ino: number) => number, isHeld: (ino: number) => boolean) {
    this.#resolve = resolve
    this.#isHeld = isHeld
  }

  /** Records that the directory `from` was merged into `to`. */
  merged(from: number, to: number): void {
    const own = this.#nodes.get(from) ?? []
    this.#nodes.delete(from)
    const others = this.#nodes.get(to) ?? (this.#isHeld(to) ? [to] : [])
    const all = [...new Set([...others, from, ...own])].filter((ino) => this.#isHeld(ino))
    if (all.length > 0) this.#nodes.set(to, all)
  }

  /** The kernel no longer knows the number. */
  forget(ino: number): void {
    if (this.#nodes.size === 0) return
    const real = this.#resolve(ino)
    const left = this.#nodes.get(real)?.filter((node) => node !== ino)
    if (left?.length === 0) this.#nodes.delete(real)
    else if (left) this.#nodes.set(real, left)
  }

  /** Returns all numbers under which the kernel may know the tree's inode `ino`. */
  nodes(ino: number): readonly number[] {
    if (this.#nodes.size === 0) return [ino]
    const real = this.#resolve(ino)
    // The merge may have been undone.
    const nodes = this.#nodes.get(real)?.filter((node) => this.#resolve(node) === real)
    return nodes?.length ? nodes : [real]
  }

  /** Returns the number that lookups report for the inode. */
  shown(ino: number): number {
    return this.#nodes.size === 0 ? ino : (this.nodes(ino)[0] ?? ino)
  }
}
