/** Lists the trash: folds the removals inside each deleted folder into one entry, and leaves out the noise. */
import { Deletion, MAX_PAUSE_MS } from './deletion.js'
import type { Folders } from './folders.js'
import type { Removal } from './removals.js'

/** A removal, with the totals of everything that was deleted along with it. */
export interface Item {
  removal: Removal
  existsAgain: boolean
  startMs: number
  files: number
  directories: number
  bytes: number
}

/** Whether the trash shows a removal without `--all`, provided that nothing has its path now. */
export function isNoteworthy({ isTemporary, isReplaced, isSuperseded, isNamesake, isDir }: Removal): boolean {
  return !isTemporary && !isReplaced && (isDir || !isSuperseded || isNamesake)
}

export class TrashList {
  readonly #folders: Folders
  readonly #options: { all: boolean; limit: number; untilMs: number }
  readonly #items: Item[] = []
  readonly #open = new Set<Deletion>()
  /** The deletion that each deleted folder is part of. */
  readonly #deletions = new Map<number, Deletion>()
  /** Removals before this time cannot be part of an item that has been found. */
  #horizonMs = Infinity
  #oldestMs = Infinity

  constructor(folders: Folders, options: { all: boolean; limit: number; untilMs: number }) {
    this.#folders = folders
    this.#options = options
  }

  /** Takes the next older removal. Returns false if older ones cannot change the result. */
  add(removal: Removal): boolean {
    const isFull = this.#items.length > this.#options.limit
    // A device that was off for days has its removals sorted before older ones.
    const newerMs = this.#oldestMs + MAX_PAUSE_MS
    if (isFull && removal.timeMs < this.#horizonMs && removal.boundMs <= newerMs) return false
    if (!this.#fold(removal) && (!isFull || removal.timeMs > newerMs)) this.#list(removal)
    return true
  }

  /** Returns the items, newest first. There are more than `limit` if the trash has more. */
  finish(): Item[] {
    for (const deletion of this.#open) this.#close(deletion)
    return this.#items.sort((a, b) => b.removal.timeMs - a.removal.timeMs)
  }

  /** Offers a removal to the deletion of its folder. Returns false if it cannot be part of that. */
  #fold(removal: Removal): boolean {
    const deletion = this.#deletions.get(removal.folder.ino)
    if (!deletion || !this.#open.has(deletion) || removal.isReplaced || removal.isSuperseded) return false
    if (removal.timeMs < deletion.horizonMs) {
      this.#close(deletion)
      // The folder may have turned out to be a deletion of its own.
      return this.#fold(removal)
    }
    deletion.add(removal)
    this.#track(removal, deletion)
    return true
  }

  #close(deletion: Deletion): void {
    this.#open.delete(deletion)
    for (const removal of deletion.finish()) if (!this.#fold(removal)) this.#list(removal)
  }

  #list(removal: Removal): void {
    const { all, untilMs } = this.#options
    const existsAgain = this.#folders.occupant(removal.folder, removal.name) !== undefined
    // The contents of a folder that exists again are listed one by one, as far as they are still missing.
    if (!all && ((existsAgain && !removal.isNameReused) || !isNoteworthy(removal) || this.#isInsideGit(removal))) return
    const item = { removal, existsAgain, startMs: removal.timeMs, files: 0, directories: 0, bytes: 0 }
    if (removal.timeMs <= untilMs) this.#items.push(item)
    this.#oldestMs = Math.min(this.#oldestMs, removal.timeMs)
    const count = ({ isDir, bytes, timeMs }: Removal): void => {
      item[isDir ? 'directories' : 'files']++
      item.bytes += bytes
      item.startMs = Math.min(item.startMs, timeMs)
    }
    if (!removal.isDir) return count(removal)
    const deletion = new Deletion(removal, count)
    this.#open.add(deletion)
    this.#track(removal, deletion)
  }

  /** Git deletes its own files all the time. They are listed only for a path at or below `.git`. */
  #isInsideGit({ folder }: Removal): boolean {
    const belowScope = this.#folders.namesTo(folder).slice(this.#folders.names.length + 1)
    if (!belowScope.some((name) => name.toString('latin1') === '.git')) return false
    return this.#folders.namesInWorkTree(folder).slice(0, belowScope.length).includes('.git')
  }

  #track(removal: Removal, deletion: Deletion): void {
    if (removal.isDir) this.#deletions.set(removal.ino, deletion)
    this.#horizonMs = Math.min(this.#horizonMs, deletion.horizonMs)
  }
}
