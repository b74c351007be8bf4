/**
 * Knows where files were while the history is read backwards. The history records a name only when a file leaves it, so
 * a file was at the place that it left next, or else where it is now.
 */
import { ROOT_INO } from '../../tree/inode.js'
import type { Tree } from '../../tree/tree.js'
import { RecentMap } from '../../util/recent-map.js'
import type { PastOp, Place } from './read-ops.js'

export class Whereabouts {
  readonly #tree: Tree
  /** Null: it had no name. */
  readonly #places: RecentMap<number, Place | null>
  /** By the key of a place. */
  readonly #holders: RecentMap<string, Place & { was: number }>

  /** It remembers up to `capacity` files, and answers for the others as they are now. */
  constructor(tree: Tree, capacity: number) {
    this.#tree = tree
    this.#places = new RecentMap(capacity)
    this.#holders = new RecentMap(capacity)
  }

  placeOf(ino: number): Place | undefined {
    if (!this.#places.has(ino)) this.#places.set(ino, this.#lastPlace(ino))
    return this.#places.get(ino) ?? undefined
  }

  /** Undefined if the folder did not exist. */
  pathOf(folder: number): Buffer | undefined {
    const names = new Map<number, Buffer>()
    for (let ino = folder; ino !== ROOT_INO;) {
      const place = this.placeOf(ino)
      if (!place || names.has(ino)) return undefined
      names.set(ino, this.#tree.openName(Buffer.from(place.key, 'hex'), Buffer.from(place.sealed, 'hex')))
      ino = place.dir
    }
    return Buffer.from(
      `/${[...names.values()]
        .reverse()
        .map((name) => name.toString('latin1'))
        .join('/')}`,
      'latin1',
    )
  }

  /** The file that an op has put at a place, and that place with its name. */
  holderOf({ dir, key }: Place): { ino: number; place: Place } | undefined {
    const next = this.#holders.get(key)
    if (next) return { ino: next.was, place: next }
    const now = this.#tree.rows.named(dir, Buffer.from(key, 'hex'))
    return now && { ino: now.ino, place: { dir, key, sealed: now.name.toString('hex') } }
  }

  /** Moves to the moment before an op. */
  rewind({ names, born }: PastOp): void {
    for (const name of names) {
      const linked = name.how === 'link' ? this.holderOf(name)?.ino : undefined
      if (linked && this.#places.get(linked)?.key === name.key) this.#places.set(linked, this.#lastPlace(linked))
      if (name.was === 0) continue
      this.#places.set(name.was, name)
      this.#holders.set(name.key, name)
    }
    for (const ino of born) this.#places.set(ino, null)
  }

  #lastPlace(ino: number): Place | null {
    const { rows } = this.#tree
    const inode = rows.get(ino)
    const found = inode && (inode.nlink === 0 ? rows.orphan(ino) : rows.findName(inode.parent, ino))
    if (!found?.name.length) return null
    return { dir: found.parent, key: found.key.toString('hex'), sealed: found.name.toString('hex') }
  }
}
