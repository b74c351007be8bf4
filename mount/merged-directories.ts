/**
 * Directories that were made on two devices, and are one since. The tree has one number for it; the kernel may have the
 * other, and programs stand in it. As long as the kernel knows that one, the mount shows the directory under it: else the
 * inode number of an open directory would change, and a program's current folder would no longer be the one of that name.
 */
export class MergedDirs {
  /** By the number in the tree: those under which the kernel has the directory. The first is the one that names show. */
  readonly #nodes = new Map<number, number[]>()
  readonly #resolve: (ino: number) => number
  readonly #isHeld: (ino: number) => boolean

  /** `resolve` gives the number in the tree; `isHeld`: whether the kernel knows a number. */
  constructor(resolve: (ino: number) => number, isHeld: (ino: number) => boolean) {
    this.#resolve = resolve
    this.#isHeld = isHeld
  }

  /** What had the number `from` is part of the directory `to` from now on. */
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

  /** All numbers under which the kernel may have what the tree has as `ino`. */
  nodes(ino: number): readonly number[] {
    if (this.#nodes.size === 0) return [ino]
    const real = this.#resolve(ino)
    // Merging may have been taken back.
    const nodes = this.#nodes.get(real)?.filter((node) => this.#resolve(node) === real)
    return nodes?.length ? nodes : [real]
  }

  /** The number under which names show the inode. */
  shown(ino: number): number {
    return this.#nodes.size === 0 ? ino : (this.nodes(ino)[0] ?? ino)
  }
}
