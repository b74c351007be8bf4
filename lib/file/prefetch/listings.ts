/** The entries of folders, in each of the orders in which programs go through them. */
import { knob } from '../../knobs.js'
import { ROOT_INO, type Inode } from '../../tree/inode.js'
import { SystemFolder } from '../../tree/system-folder.js'
import type { Tree } from '../../tree/tree.js'

/**
 * - `listed`: as readdir returns them (grep -r, tar, find, the gateways)
 * - `bytes`: by name (git, rsync, the shell)
 * - `natural` and `reversed`: by name without case, and with numbers by their value (file managers)
 * - `inode`: by inode number (cp -r)
 */
export const ORDERS = ['listed', 'bytes', 'natural', 'inode', 'reversed'] as const
export type Order = (typeof ORDERS)[number]

/** Work in steps. It yields wherever the event loop may have a turn. */
export type Sliced<Result> = Generator<undefined, Result>

const SLICE_ENTRIES = knob('listings.SLICE_ENTRIES', 256)
/** Sorting more names would block the event loop. Inode order stands in, since files are often created by name. */
const MAX_SORTED_NAMES = 10_000
/** Entries that are remembered of one folder, and of all folders together. */
const MAX_ENTRIES = 200_000

interface Listing {
  readonly stamp: string
  readonly inos: number[]
  /** In latin1, for the first MAX_SORTED_NAMES entries. */
  readonly names: string[]
  readonly sorted: Map<Order, readonly number[]>
  /** Where to continue reading; undefined once the listing is complete. */
  cookie: number | undefined
}

export class Listings {
  readonly #tree: Tree
  readonly #listings = new Map<number, Listing>()
  #entries = 0

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /**
   * Returns the inode numbers in a folder. They may be out of date, but a changed folder is read again if it lacks
   * `expected`.
   */
  *of(ino: number, order: Order, expected?: number): Sliced<readonly number[]> {
    const dir = this.#tree.get(ino)
    if (!dir?.isDir) return []
    const stamp = `${dir.ctime}.${dir.ctimeNs}`
    let listing = this.#listings.get(ino)
    const mayLack = expected !== undefined && listing?.cookie === undefined && listing?.stamp !== stamp
    if (!listing || (mayLack && !listing.inos.includes(expected))) {
      if (this.#entries > MAX_ENTRIES) this.clear()
      listing = { stamp, inos: [], names: [], sorted: new Map(), cookie: 0 }
      this.#listings.set(ino, listing)
      this.#entries++
    }
    while (listing.cookie !== undefined) {
      this.#readSlice(dir, listing, listing.cookie)
      yield
    }
    let inos = listing.sorted.get(order)
    if (!inos) {
      listing.sorted.set(order, (inos = sort(listing, order)))
      yield
    }
    return inos
  }

  clear(): void {
    this.#listings.clear()
    this.#entries = 0
  }

  #readSlice(dir: Inode, listing: Listing, cookie: number): void {
    const hidden = dir.ino === ROOT_INO ? new SystemFolder(this.#tree).ino : 0
    let taken = 0
    this.#tree.list(dir, cookie, (name, ino, next) => {
      listing.cookie = next
      if (ino !== hidden && listing.inos.push(ino) <= MAX_SORTED_NAMES) listing.names.push(name.toString('latin1'))
      return ++taken < SLICE_ENTRIES.value
    })
    this.#entries += taken
    if (taken < SLICE_ENTRIES.value || listing.inos.length >= MAX_ENTRIES) listing.cookie = undefined
  }
}

function sort({ inos, names }: Listing, order: Order): readonly number[] {
  if (order === 'listed') return inos
  let sorted: number[]
  if (order === 'inode' || names.length < inos.length) sorted = Array.from(Float64Array.from(inos).sort())
  else {
    const keys = order === 'bytes' ? names : names.map(naturalKey)
    const indexes = keys.map((_, i) => i).sort((a, b) => (keys[a] < keys[b] ? -1 : 1))
    sorted = indexes.map((i) => inos[i])
  }
  return order === 'reversed' ? sorted.reverse() : sorted
}

function naturalKey(name: string): string {
  return name.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(20, '0'))
}
