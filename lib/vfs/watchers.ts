/** Tells mounts what has changed behind their back: their kernels cache names, attributes and pages. */
import { isSame, seen, type ChangeSet } from '../tree/changes.js'
import { S_IFDIR, S_IFMT, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { within } from '../util/wait.js'

/** Who changed something and looks at it through a mount waits no longer for that to be told. */
const TOLD_MS = 500

/** Somebody who keeps copies of what it was told. */
export interface Watcher {
  /** The name means something else now, or nothing. `moved`: the number of a directory that had it, and has another name now. */
  entryChanged(parent: number, name: Buffer, moved?: number): void
  /** Attributes, and content in [from, from + length); length 0: to the end; from < 0: attributes alone. `sizeBefore`: if it is known. */
  inodeChanged(ino: number, from: number, length: number, isShorter?: boolean, sizeBefore?: number): void
  /** Another device has made a name of the inode `was` mean `is`; either may be 0. After `entryChanged`. */
  rebound?(was: number, is: number): void
  /** The directory with the number `from` is one with `to` from now on, before anything else is told of it. */
  merged?(from: number, to: number): void
  /** All that programs wrote to the file is in the tree: from now on the room that it takes is exact. */
  flushed?(inode: Inode): void
  /** It goes by all that it was told so far. */
  told?(): Promise<void>
}

export class Watchers {
  /** Rises whenever a watcher is told of a change. */
  count = 0
  readonly #all = new Set<Watcher>()
  readonly #host: { readonly tree: Tree }

  constructor(host: { readonly tree: Tree }) {
    this.#host = host
  }

  /** Until the function that it gives is called. */
  add(watcher: Watcher): () => void {
    this.#all.add(watcher)
    return () => {
      this.#all.delete(watcher)
    }
  }

  /** Whether there is one besides `by`. */
  isAny(by: Watcher | null): boolean {
    return this.#all.size > (by && this.#all.has(by) ? 1 : 0)
  }

  /** Tells all but `by`, through whom the change came: its kernel knows. After the change is made. */
  tell(by: Watcher | null, what: (w: Watcher) => void): void {
    if (this.isAny(by)) this.count++
    for (const w of this.#all) if (w !== by) what(w)
  }

  flushed(inode: Inode): void {
    for (const w of this.#all) w.flushed?.(inode)
  }

  /** All go by what they were told so far; or `limitMs` later, for there may be more all the time. */
  async told(limitMs = TOLD_MS): Promise<void> {
    if (this.#all.size === 0) return
    const all = Promise.all([...this.#all].map(async (w) => w.told?.()))
    await within(limitMs, all)
  }

  /** Tells all what ops of other devices have changed. */
  changed(changes: ChangeSet): void {
    if (this.#all.size === 0) return
    const { tree } = this.#host
    const { rows } = tree
    for (const [ino, old] of changes.inodes) {
      const to = old ? rows.resolve(ino) : ino
      if (to !== ino) this.tell(null, (w) => w.merged?.(ino, to))
    }
    for (const [parent, names] of changes.dentries) {
      for (const [k, old] of names) {
        const key = Buffer.from(k, 'latin1')
        const now = rows.named(parent, key)
        if ((now?.ino ?? 0) === (old?.ino ?? 0)) continue
        const name = tree.openName(key, (now ?? old)!.name)
        const before = old && changes.inodes.get(old.ino)
        const dir = before && (before.mode & S_IFMT) === S_IFDIR ? tree.get(old.ino) : undefined
        const moved = dir && dir.nlink > 0 ? dir.ino : 0
        this.tell(null, (w) => {
          w.entryChanged(parent, name, moved)
          w.rebound?.(old?.ino ?? 0, now?.ino ?? 0)
        })
      }
    }
    for (const [ino, old] of changes.inodes) {
      const now = old && tree.get(ino)
      if (!now) continue
      const range = changes.ranges.get(ino)
      if (old.size !== now.size)
        this.tell(null, (w) =>
          w.inodeChanged(ino, Math.min(range?.from ?? Infinity, old.size, now.size), 0, now.size < old.size, old.size),
        )
      else if (old.version !== now.version && range)
        this.tell(null, (w) => w.inodeChanged(ino, range.from, range.to - range.from))
      else if (!isSame(old, seen(now))) this.tell(null, (w) => w.inodeChanged(ino, -1, 0))
    }
  }
}
