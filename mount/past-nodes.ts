/**
 * Numbers the inodes of the folders in `.dfs/at`. A node number is computed from the view and the inode, so it stays the
 * same when the kernel forgets the node, and no memory is needed for each file.
 */
import { INO_HIGH } from '../lib/tree/inode.js'
import { BoundedMap } from '../lib/util/bounded-map.js'

/** Node numbers from here on are not inodes of the tree. The first 2^32 are for fixed folders. */
export const FIRST_VIRTUAL_NODE = 2 ** 52
/** Above the usual incarnation numbers, so that `ino32` keeps live and past files apart. */
const FIRST_SLOT = 128
const SLOT_COUNT = 2 ** 20 - FIRST_SLOT
/** The nodes of older slots become stale. */
const MAX_SLOTS = 16_384

/** One folder in `.dfs/at`. */
export interface View {
  readonly atMs: number
  /** The slot of each incarnation whose inodes were shown. */
  readonly slots: Map<number, number>
  usedMs: number
  openFiles: number
}

export class PastNodes {
  /** A slot takes the place of the high part of an inode number. */
  readonly #slots = new BoundedMap<number, { view: View; incarnation: number }>(MAX_SLOTS, ({ view, incarnation }) =>
    view.slots.delete(incarnation),
  )
  #count: number

  /** Each `generation` starts with other slots than the previous ones, whose nodes are stale. */
  constructor(generation = 0) {
    this.#count = generation * MAX_SLOTS
  }

  nodeOf(view: View, ino: number): number {
    const incarnation = Math.floor(ino / INO_HIGH)
    let slot = view.slots.get(incarnation)
    if (slot === undefined) {
      do slot = FIRST_SLOT + (this.#count++ % SLOT_COUNT)
      while (this.#slots.has(slot))
      this.#slots.set(slot, { view, incarnation })
      view.slots.set(incarnation, slot)
    }
    return FIRST_VIRTUAL_NODE + slot * INO_HIGH + (ino % INO_HIGH)
  }

  find(node: number): { view: View; ino: number } | undefined {
    const slot = this.#slots.touch(Math.floor((node - FIRST_VIRTUAL_NODE) / INO_HIGH))
    return slot && { view: slot.view, ino: slot.incarnation * INO_HIGH + (node % INO_HIGH) }
  }
}
