/** Notifies mounts of changes made elsewhere, because their kernels cache names, attributes and pages. */
import { isSame, seen, type ChangeSet } from '../tree/changes.js'
import { S_IFDIR, S_IFMT, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { within } from '../util/wait.js'
import { UnfinishedFiles } from './file-closes.js'
import { remoteEvents, type Rebinding } from './remote-events.js'
import { EventReporter, type TreeEvent } from './tree-events.js'
import type { Tasks } from '../faults/tasks.js'

/** Longest wait for kernel cache invalidation after an API call. */
const TOLD_MS = 500

/** A view (views/file-view.ts), as far as it makes programs see something other than the tree. */
export interface Diverging {
  /** The inodes and names that are affected. The first name is the one by which programs know the main file. */
  readonly divergence: { inos: number[]; places: { dir: number; name: Buffer }[] } | undefined
}

/** A consumer that caches the drive's state, such as a mount. */
export interface Watcher {
  /**
   * The name now refers to another inode, or to none. `moved` is the directory that had the name, if it was renamed.
   */
  entryChanged(parent: number, name: Buffer, moved?: number): void
  /**
   * The attributes and the content in [from, from + length) have changed. A length of 0 means up to the end of the
   * file, and a negative `from` means only the attributes. `sizeBefore` is passed if it is known.
   */
  inodeChanged(ino: number, from: number, length: number, isShorter?: boolean, sizeBefore?: number): void
  /** Another device moved a name from the inode `was` to `is`. Either may be 0. Called after `entryChanged`. */
  rebound?(was: number, is: number): void
  /** The directory `from` was merged into `to`. Called before any other notification about it. */
  merged?(from: number, to: number): void
  /** All writes to the file are in the tree, so its block count is exact from now on. */
  flushed?(inode: Inode): void
  /** Describes the changes for programs that watch folders. Called after the other notifications about them. */
  happened?: ((events: readonly TreeEvent[]) => void) | undefined
  /** The view's divergence may have changed. */
  diverged?: ((view: Diverging) => void) | undefined
  /** If present, the watcher needs to hear only of these inodes, and of the entries of these directories. */
  knows?(ino: number): boolean
  /** The drive is being closed. */
  ended?(): void
  /** Resolves once the watcher has processed all notifications so far. */
  told?(): Promise<void>
}

interface WatchersHost {
  readonly tree: Tree
  readonly tasks: Tasks
}

export class Watchers {
  /** Incremented whenever watchers are notified of a change. */
  count = 0
  /** Reports the changes that this device makes other than through a mount. */
  readonly events: EventReporter
  readonly unfinished = new UnfinishedFiles()
  readonly #all = new Set<Watcher>()
  readonly #host: WatchersHost

  constructor(host: WatchersHost) {
    this.#host = host
    this.events = this.eventsOf(() => null)
  }

  /** Returns a reporter for the changes of the watcher `by`, which is not told of them itself. */
  eventsOf(by: () => Watcher | null): EventReporter {
    return new EventReporter(this.#host, {
      isHeard: () => this.isAny(by()),
      report: (events) => this.#report(by(), () => events),
    })
  }

  /** Returns a function that removes the watcher. */
  add(watcher: Watcher): () => void {
    this.#all.add(watcher)
    return () => {
      this.#all.delete(watcher)
    }
  }

  /** Whether there is a watcher other than `by`. */
  isAny(by: Watcher | null): boolean {
    return this.#all.size > (by && this.#all.has(by) ? 1 : 0)
  }

  /**
   * Notifies all watchers except `by`, which made the change and whose kernel knows of it. Call this after the change.
   */
  tell(by: Watcher | null, what: (w: Watcher) => void): void {
    if (this.isAny(by)) this.count++
    for (const w of this.#all) if (w !== by) what(w)
  }

  close(): void {
    for (const w of this.#all) w.ended?.()
  }

  diverged(view: Diverging): void {
    for (const w of this.#all) w.diverged?.(view)
  }

  flushed(inode: Inode, isRetimed = false): void {
    if (isRetimed) this.tell(null, (w) => w.inodeChanged(inode.ino, -1, 0))
    for (const w of this.#all) w.flushed?.(inode)
  }

  /**
   * Resolves once all watchers have processed the notifications so far, or after `limitMs`, as new ones may keep
   * coming.
   */
  async told(limitMs = TOLD_MS): Promise<void> {
    if (this.#all.size === 0) return
    const all = Promise.all([...this.#all].map(async (w) => w.told?.()))
    await within(limitMs, all)
  }

  /** Notifies all watchers of the changes made by ops of other devices. */
  changed(changes: ChangeSet): void {
    if (this.#all.size === 0) return
    const { tree } = this.#host
    const { rows } = tree
    const concerned = [...this.#all].filter((w) => this.#concerns(w, changes))
    const rebindings: Rebinding[] | undefined = concerned.some((w) => w.happened) ? [] : undefined
    for (const [ino, old] of changes.inodes) {
      const to = old ? rows.resolve(ino) : ino
      if (to !== ino) this.tell(null, (w) => w.merged?.(ino, to))
    }
    for (const [parent, names] of concerned.length > 0 ? changes.dentries : []) {
      for (const [k, old] of names) {
        const key = Buffer.from(k, 'latin1')
        const now = rows.named(parent, key)
        if ((now?.ino ?? 0) === (old?.ino ?? 0)) continue
        const name = tree.openName(key, (now ?? old)!.name)
        rebindings?.push({ dir: parent, name, was: old?.ino ?? 0, is: now?.ino ?? 0 })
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
      // The version may be the same: an earlier write has arrived, and the last append was applied again.
      else if (range) this.tell(null, (w) => w.inodeChanged(ino, range.from, range.to - range.from))
      else if (!isSame(old, seen(now))) this.tell(null, (w) => w.inodeChanged(ino, -1, 0))
    }
    if (rebindings) this.#report(null, () => remoteEvents(tree, changes, rebindings))
  }

  /** Reports that writers on other devices have closed these files, which have not changed since they were last reported. */
  closed(inos: readonly number[]): void {
    if (inos.length > 0) this.#report(null, () => inos.map((ino) => ({ type: 'closed', ino })))
  }

  #concerns(watcher: Watcher, changes: ChangeSet): boolean {
    if (!watcher.knows) return true
    for (const dir of changes.dentries.keys()) if (watcher.knows(dir)) return true
    for (const ino of changes.inodes.keys()) {
      const now = this.#host.tree.get(ino)
      if (watcher.knows(ino) || (now && (now.ino !== ino || watcher.knows(now.parent)))) return true
    }
    return false
  }

  #report(by: Watcher | null, describe: () => readonly TreeEvent[]): void {
    this.#host.tasks.run('events', () => {
      const events = describe()
      for (const w of this.#all) if (w !== by) w.happened?.(events)
    })
  }
}
