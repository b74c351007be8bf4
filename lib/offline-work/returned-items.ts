/** Remembers for a few days which items have come back from a file manager's trash, so that the status can say so. */
import type { Clock } from '../clock.js'
import type { Replica } from '../replica/replica.js'
import { pathOf } from '../vfs/conflicts.js'
import { Places } from './places.js'

const SHOWN_MS = 3 * 86_400_000
const MAX_ITEMS = 1000

type Item = [ino: number, trashing: number, atMs: number]

export class ReturnedItems {
  readonly #replica: Replica
  readonly #clock: Clock
  /** By the op that has trashed the item. */
  readonly #items: Map<number, Item>
  #isSaved = true

  constructor({ replica, clock }: { readonly replica: Replica; readonly clock: Clock }) {
    this.#replica = replica
    this.#clock = clock
    const items = JSON.parse(replica.db.getMeta('returned_items') ?? '[]') as Item[]
    this.#items = new Map(items.map((item) => [item[1], item]))
  }

  add(ino: number, trashing: number): void {
    if (this.#items.has(trashing)) return
    this.#items.set(trashing, [ino, trashing, this.#clock.nowMs()])
    this.#isSaved = false
  }

  /** Call it after a series of `add`. */
  save(): void {
    if (this.#isSaved) return
    const items = this.#recent().slice(-MAX_ITEMS)
    this.#items.clear()
    for (const item of items) this.#items.set(item[1], item)
    this.#replica.db.setMeta('returned_items', JSON.stringify(items))
    this.#replica.journal.touched('derived')
    this.#isSaved = true
  }

  /** The first paths and the number of the items that have not been deleted again. */
  list(maxPaths: number): { paths: string[]; count: number } {
    const { tree } = this.#replica
    const places = new Places(tree)
    const inodes = new Set(this.#recent().flatMap(([ino]) => tree.get(ino) ?? []))
    const present = [...inodes].filter(({ nlink, parent }) => nlink > 0 && !places.canAround(parent))
    const paths = present.slice(0, maxPaths).flatMap((inode) => pathOf(tree, inode)?.toString() ?? [])
    return { paths, count: present.length }
  }

  #recent(): Item[] {
    return [...this.#items.values()].filter(([, , atMs]) => Math.abs(this.#clock.nowMs() - atMs) < SHOWN_MS)
  }
}
