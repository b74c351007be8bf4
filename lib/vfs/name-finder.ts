/** Finds the names of inodes. Of several names, it prefers the one that was noted last. */
import { knob } from '../knobs.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { RecentMap } from '../util/recent-map.js'
import type { Entry } from './tree-events.js'

const CACHED_NAMES = knob('name-finder.CACHED_NAMES', 32_768)

export class NameFinder {
  readonly #tree: Tree
  readonly #known = new RecentMap<number, Entry>(CACHED_NAMES.value)

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Returns one name of the inode, or undefined if it has none. */
  entryOf(inode: Inode): Entry | undefined {
    if (inode.nlink === 0) return undefined
    const cached = this.#cached(inode.ino)
    if (cached) return cached
    const place = this.#tree.rows.findName(inode.parent, inode.ino)
    if (!place) return undefined
    const entry = { dir: place.parent, name: this.#tree.openName(place.key, place.name) }
    this.note(inode.ino, entry)
    return entry
  }

  #cached(ino: number): Entry | undefined {
    const entry = this.#known.get(ino)
    const dir = entry && this.#tree.get(entry.dir)
    return dir && this.#tree.lookup(dir, entry.name) === ino ? entry : undefined
  }

  note(ino: number, entry: Entry): void {
    this.#known.set(ino, entry)
  }
}
