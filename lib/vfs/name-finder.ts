/** Finds the names of inodes. The index can only do that by scanning a directory, so the results are cached. */
import { turn } from '../clock.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { RecentMap } from '../util/recent-map.js'
import type { Entry } from './tree-events.js'

/** The number of inodes that one call of `prepare` takes. */
export const MAX_PREPARED = 8192
/** For fewer inodes in a directory, one query each is faster than listing it. */
const MIN_LISTED = 32
const LIST_BATCH = 1024

export class NameFinder {
  readonly #tree: Tree
  readonly #known = new RecentMap<number, Entry>(4 * MAX_PREPARED)

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Returns one name of the inode, or undefined if it has none. */
  entryOf(inode: Inode): Entry | undefined {
    if (inode.nlink === 0) return undefined
    const cached = this.cached(inode.ino)
    if (cached) return cached
    const place = this.#tree.rows.findName(inode.parent, inode.ino)
    if (!place) return undefined
    const entry = { dir: place.parent, name: this.#tree.openName(place.key, place.name) }
    this.note(inode.ino, entry)
    return entry
  }

  /** Returns a name of the inode if no scan is needed to find it. */
  cached(ino: number): Entry | undefined {
    const entry = this.#known.get(ino)
    const dir = entry && this.#tree.get(entry.dir)
    return dir && this.#tree.lookup(dir, entry.name) === ino ? entry : undefined
  }

  note(ino: number, entry: Entry): void {
    this.#known.set(ino, entry)
  }

  /** Caches the names of up to MAX_PREPARED inodes, and reads each directory once. Stops as soon as `goesOn` fails. */
  async prepare(inos: readonly number[], goesOn: () => boolean): Promise<void> {
    const byDir = new Map<number, Set<number>>()
    for (const ino of inos) {
      const dir = this.cached(ino) ? undefined : this.#tree.get(ino)?.parent
      if (dir !== undefined) byDir.set(dir, (byDir.get(dir) ?? new Set<number>()).add(ino))
    }
    for (const [dir, wanted] of byDir) if (wanted.size >= MIN_LISTED) await this.#list(dir, wanted, goesOn)
  }

  async #list(dir: number, wanted: Set<number>, goesOn: () => boolean): Promise<void> {
    for (let from: Buffer = Buffer.alloc(16); wanted.size > 0 && goesOn(); await turn()) {
      const rows = this.#tree.rows.listDentries(dir, from, LIST_BATCH)
      for (const [key, sealed, ino] of rows)
        if (wanted.delete(ino)) this.note(ino, { dir, name: this.#tree.openName(key, sealed) })
      if (rows.length < LIST_BATCH) return
      from = rows.at(-1)![0]
    }
  }
}
