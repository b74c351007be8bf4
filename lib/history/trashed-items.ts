/** Presents the items of a file manager's trash (desktop-trash.ts) as deletions from their original paths. */
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { BURST_GAP_MS } from './deletion.js'
import type { TrashedItem } from './desktop-trash.js'
import type { Removal } from './removals.js'
import type { Named } from './restorer.js'

export type PlacedItem = TrashedItem & { origin: string }

/** Paths are in Latin-1, and that of the root is empty. */
export class TrashedItems {
  readonly #tree: Tree
  readonly #items: readonly TrashedItem[]
  readonly #placed: PlacedItem[]
  readonly #inos: Set<number>
  /** What emptying has removed from each folder, by name. */
  readonly #emptied = new Map<number, Map<string, Named>>()

  constructor(tree: Tree, items: readonly TrashedItem[]) {
    this.#tree = tree
    this.#items = items
    this.#placed = items.filter((item): item is PlacedItem => Boolean(item.origin))
    this.#inos = new Set(
      this.#placed.flatMap(({ state, inode, info }) => (state === 'emptied' ? [info.ino, inode.ino] : info.ino)),
    )
  }

  /** The items that were at or below a path, newest first. */
  below(path: string): PlacedItem[] {
    return this.#placed.filter(({ origin }) => isAtOrBelow(origin, path))
  }

  /** Whether a removal is a part of emptying or restoring an item. */
  explains({ ino, folder }: Removal): boolean {
    for (let at: Removal['folder'] | undefined = folder; at; at = at.parent) if (this.#inos.has(at.ino)) return true
    return this.#inos.has(ino)
  }

  /** Whether a recent item of unknown origin has the name of `path`. File managers add a number to a name that is taken. */
  mayHave(path: string, sinceMs: number): boolean {
    const plain = (name: string): string => name.replace(/\.\d+| \(\d+\)/g, '')
    const wanted = plain(path.slice(path.lastIndexOf('/') + 1))
    return this.#items.some(
      ({ origin, name, state, timeMs }) =>
        origin === undefined && state !== 'restored' && timeMs >= sinceMs && plain(name) === wanted,
    )
  }

  /**
   * The deletions that a restore of `path` could undo, newest first. For an existing folder, that is the last items that
   * were moved out of it together. Otherwise it is each item with that path, and each folder that may contain it.
   */
  deletionsAt(path: string, isFolder: boolean): PlacedItem[][] {
    if (!isFolder)
      return this.#placed
        .filter(({ origin, state }) => state !== 'restored' && isAtOrBelow(path, origin))
        .map((item) => [item])
    const all = this.below(path)
    const end = all.findIndex((item, i) => i > 0 && all[i - 1].timeMs - item.timeMs > BURST_GAP_MS)
    return all.length === 0 ? [] : [end < 0 ? all : all.slice(0, end)]
  }

  /** Call it before `list` and `totals`. `removalsIn` reads the removals below a can, newest first. */
  async load(items: readonly PlacedItem[], removalsIn: (can: string) => AsyncIterable<Removal>): Promise<void> {
    const folders = items.filter(({ state, inode }) => state === 'emptied' && inode.isDir)
    const trashedMs = new Map(folders.map(({ inode, timeMs }) => [inode.ino, timeMs]))
    for (const can of new Set(folders.map((item) => item.can))) {
      for await (const { folder, name, ino, timeMs, isDir } of removalsIn(can)) {
        const fromMs = trashedMs.get(folder.ino) ?? Infinity
        if (timeMs < fromMs) continue
        const names = this.#emptied.get(folder.ino) ?? new Map<string, Named>()
        this.#emptied.set(folder.ino, names)
        if (!names.has(name.toString('latin1'))) names.set(name.toString('latin1'), { name, ino })
        if (isDir) trashedMs.set(ino, fromMs)
      }
    }
  }

  list(dir: number): Iterable<Named> {
    return this.#emptied.get(dir)?.values() ?? entriesOf(this.#tree, dir)
  }

  /** The inodes from the item down to `path`, or none if the item does not contain it. */
  wayTo({ inode, origin }: PlacedItem, path: string): number[] {
    const way = [inode.ino]
    for (const wanted of path.slice(origin.length).split('/').slice(1)) {
      const child = [...this.list(way.at(-1)!)].find(({ name }) => name.toString('latin1') === wanted)
      if (!child) return []
      way.push(child.ino)
    }
    return way
  }

  /** The file that had `path`, if it was trashed in `item` or at the same time. */
  beside(item: PlacedItem, path: string): { item: PlacedItem; ino: number } | undefined {
    const isAlong = ({ origin, state, timeMs }: PlacedItem): boolean =>
      origin === path && state !== 'restored' && Math.abs(timeMs - item.timeMs) <= BURST_GAP_MS
    const found = isAtOrBelow(path, item.origin) ? item : this.#placed.find(isAlong)
    const ino = found && this.wayTo(found, path).at(-1)
    return ino ? { item: found, ino } : undefined
  }

  async totals(
    top: Inode,
    pause: () => Promise<void> | undefined,
  ): Promise<{ files: number; directories: number; bytes: number }> {
    const totals = { files: 0, directories: 0, bytes: 0 }
    for (const open = [top.ino]; open.length > 0; await pause()) {
      const inode = this.#tree.get(open.pop()!)
      if (inode) totals[inode.isDir ? 'directories' : 'files']++
      if (inode?.isFile) totals.bytes += inode.size
      if (inode?.isDir) for (const { ino } of this.list(inode.ino)) open.push(ino)
    }
    return totals
  }
}

function isAtOrBelow(path: string, folder: string): boolean {
  return `${path}/`.startsWith(`${folder}/`)
}
