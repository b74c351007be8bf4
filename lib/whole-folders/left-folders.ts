/**
 * The whole folders that have just left their path. The kernel may have walked a path into one before it was told. If that
 * open succeeded, its program would have one file of that version and find all others in the next, such as a database
 * and another version's journal. So the first open gets ESTALE, which makes the kernel walk the path again.
 */
import type { Timers } from '../clock.js'
import type { ChangeSet } from '../tree/changes.js'
import { TEMPORARY } from '../tree/system-folder.js'
import type { Tree } from '../tree/tree.js'
import { kindOf } from '../tree/whole-folders.js'

/** The kernel is normally told within milliseconds. */
const RECENT_MS = 10_000

export class LeftFolders {
  readonly #tree: Tree
  readonly #timers: Timers
  /** By folder. `refused` has the threads that have walked their path again. That may well be the new path. */
  readonly #all = new Map<number, { untilMs: number; refused: Set<number> }>()

  constructor({ tree, timers }: { readonly tree: Tree; readonly timers: Timers }) {
    this.#tree = tree
    this.#timers = timers
    tree.accepted.on((op) => {
      const isResolution = op.type === 'rename' && op.facts?.reason === 'folder-version' && !op.name.includes(TEMPORARY)
      if (isResolution) this.#addIfWhole(op.ino)
    })
  }

  add(folder: number): void {
    this.#all.set(folder, { untilMs: this.#timers.nowMs() + RECENT_MS, refused: new Set() })
  }

  /** Adds the folders that a merge has moved, unless `isShown` at their former paths. */
  received({ dentries }: ChangeSet, isShown: (folder: number) => boolean): void {
    for (const [dir, names] of dentries) {
      for (const [key, former] of names) {
        if (!former || !this.#tree.get(former.ino)?.isDir || isShown(former.ino)) continue
        if (this.#tree.rows.named(dir, Buffer.from(key, 'latin1'))?.ino !== former.ino) this.#addIfWhole(former.ino)
      }
    }
  }

  /** Whether a thread has to repeat its open of something in the directory `dir`. */
  mustLookAgain(dir: number, pid: number): boolean {
    if (this.#all.size === 0) return false
    const inner = this.#tree.get(dir)
    let isStale = false
    for (const [ino, { untilMs, refused }] of this.#all) {
      const folder = this.#tree.get(ino)
      if (!folder || this.#timers.nowMs() > untilMs) this.#all.delete(ino)
      else if (inner && this.#tree.isWithin(inner, folder) && !refused.has(pid)) {
        refused.add(pid)
        isStale = true
      }
    }
    return isStale
  }

  #addIfWhole(ino: number): void {
    const folder = this.#tree.get(ino)
    if (folder?.isDir && folder.nlink > 0 && kindOf(this.#tree, folder)) this.add(ino)
  }
}
