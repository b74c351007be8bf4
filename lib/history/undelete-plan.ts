/** Finds the deletion that `dfs restore PATH` undoes, and collects its files and folders as a tree. */
import { withSuffix } from '../tree/companions.js'
import { INO_HIGH } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { BURST_GAP_MS, Deletion } from './deletion.js'
import type { Folder, Folders } from './folders.js'
import type { Removal } from './removals.js'
import type { Named } from './restorer.js'
import { isNoteworthy } from './trash-list.js'

/** What comes back. Deleted folders with the same path are merged, and the newest removal of each path wins. */
export class UndeletePlan {
  /** The inodes along the path, from the root down to the file or folder that is restored. */
  readonly path: number[]
  /** The number of files and folders. */
  size = 1
  startMs = 0
  hasOlder = false
  /** The history has evicted files that were deleted there at that time or later. */
  hasEvicted = false
  /** See `UndeleteReport`. */
  leftAlone: string[] = []
  /** If a single file is restored, its journals. */
  journals: Removal['journals'] = []
  /** By folder, and then by name in Latin-1. */
  readonly #children = new Map<number, Map<string, number>>()
  /** For each folder, the one that stands for its path in the plan; 0 if a file has that path. */
  readonly #merged = new Map<number, number>()

  constructor(path: number[]) {
    this.path = path
  }

  get top(): number {
    return this.path.at(-1)!
  }

  *list(dir: number): Generator<Named> {
    for (const [name, ino] of this.#children.get(dir) ?? []) yield { name: Buffer.from(name, 'latin1'), ino }
  }

  add({ folder, name, ino, isDir, isTarget, journals }: Removal): void {
    if (isTarget) {
      if (ino === this.top) this.journals = journals
      return
    }
    const dir = this.#addFolder(folder)
    if (!this.#children.get(dir)?.has(name.toString('latin1')))
      for (const journal of journals) this.#put(dir, withSuffix(name, journal.suffix), journal.ino, false)
    this.#put(dir, name, ino, isDir)
  }

  /** Returns false if the plan does not have this file under that name. */
  remove(folder: Folder, name: Buffer, ino: number): boolean {
    const [children, text] = [this.#children.get(this.#merged.get(folder.ino) ?? 0), name.toString('latin1')]
    if (children?.get(text) !== ino) return false
    this.size--
    return children.delete(text)
  }

  has(folder: Folder, name: Buffer): boolean {
    const child = (dir: number, childName: Buffer): number =>
      this.#children.get(dir)?.get(childName.toString('latin1')) ?? 0
    const dir = belowScope(folder).reduce((parent, at) => child(parent, at.name), this.top)
    return child(dir, name) !== 0
  }

  #addFolder(folder: Folder): number {
    const known = this.#merged.get(folder.ino)
    if (known !== undefined) return known
    const dir = belowScope(folder).reduce((parent, { name, ino }) => this.#put(parent, name, ino, true), this.top)
    this.#merged.set(folder.ino, dir)
    return dir
  }

  /** Returns the folder that has this name in the plan; 0 if a file has it. */
  #put(dir: number, name: Buffer, ino: number, isDir: boolean): number {
    if (dir === 0) return 0
    const children = this.#children.get(dir) ?? new Map<string, number>()
    this.#children.set(dir, children)
    const text = name.toString('latin1')
    if (!children.has(text)) {
      children.set(text, ino)
      this.size++
      if (isDir) this.#children.set(ino, new Map())
    }
    const there = children.get(text)!
    return this.#children.has(there) ? there : 0
  }
}

/** Returns undefined if the history has no deletion to undo. */
export function planUndelete(
  tree: Tree,
  folders: Folders,
  removals: AsyncIterable<Removal>,
): Promise<UndeletePlan | undefined> {
  return folders.target?.isDir ? planInside(tree, folders, removals) : planWhole(folders, removals)
}

/** Plans the return of the file or folder that last had the path. */
async function planWhole(folders: Folders, removals: AsyncIterable<Removal>): Promise<UndeletePlan | undefined> {
  let found: Candidate | undefined
  for await (const removal of removals) {
    if (!found) {
      if (!removal.isTarget) continue
      found = new Candidate(folders, removal, [...ancestors(removal.folder), removal.ino])
      if (!removal.isDir) break
    } else if (!found.holds(removal.folder) || !found.offer(removal)) {
      if (found.noteOlder(removal)) break
    }
  }
  return found?.finish()
}

/**
 * Plans to undo the latest deletion inside an existing folder. Programs also delete files just to create them again, so
 * uninterrupted removals count only if they left something missing. They also count if they have been undone already,
 * so that repeating the command does not bring back older deletions.
 */
async function planInside(
  tree: Tree,
  folders: Folders,
  removals: AsyncIterable<Removal>,
): Promise<UndeletePlan | undefined> {
  const path = ancestors(folders.get(folders.target!.ino)!)
  let found: Candidate | undefined
  let isChosen = false
  for await (const removal of removals) {
    if (removal.isTarget && !removal.isDir && !isChosen) {
      // The folder has taken the place of a deleted file.
      return new Candidate(folders, removal, [...ancestors(removal.folder), removal.ino]).finish()
    }
    if (!isChosen && found && found.deletion.startMs - removal.timeMs > BURST_GAP_MS) found = undefined
    if (!isChosen && isNoteworthy(removal) && found?.isRelated(removal) === false) found = undefined
    if (!found) {
      if (!isNoteworthy(removal)) continue
      found = new Candidate(folders, removal, path)
    } else if (!found.isRelated(removal) || !found.offer(removal)) {
      if (isChosen && found.noteOlder(removal)) break
      continue
    }
    isChosen ||= isNoteworthy(removal) && (removal.isTarget || isMissingOrRestored(tree, folders, removal))
  }
  return isChosen ? found?.finish() : undefined
}

/** A deletion whose removals are being collected into a plan. */
class Candidate {
  readonly deletion: Deletion
  readonly #folders: Folders
  readonly #plan: UndeletePlan
  readonly #device: number
  readonly #deletedFolders = new Set<number>()

  constructor(folders: Folders, last: Removal, path: number[]) {
    this.#folders = folders
    this.#plan = new UndeletePlan(path)
    this.#device = deviceOf(last)
    this.deletion = new Deletion(last, (removal) => this.#plan.add(removal))
    if (last.isDir) this.#deletedFolders.add(last.ino)
  }

  holds(folder: Folder): boolean {
    return this.#deletedFolders.has(folder.ino)
  }

  /** What other devices deleted in the remaining folders has nothing to do with this deletion. */
  isRelated(removal: Removal): boolean {
    return this.holds(removal.folder) || deviceOf(removal) === this.#device
  }

  /** Returns false if the removal cannot be part of the deletion. */
  offer(removal: Removal): boolean {
    if (removal.isReplaced || removal.isSuperseded || removal.timeMs < this.deletion.horizonMs) return false
    if (removal.isDir) this.#deletedFolders.add(removal.ino)
    this.deletion.add(removal)
    return true
  }

  /** Notes a removal that is not part of the deletion. Returns true if older ones cannot change the plan. */
  noteOlder(removal: Removal): boolean {
    this.#plan.hasOlder ||= !removal.isTarget && isNoteworthy(removal) && this.#staysMissing(removal)
    return this.#plan.hasOlder && removal.timeMs < this.deletion.horizonMs
  }

  #staysMissing({ folder, name }: Removal): boolean {
    return !this.#folders.occupant(folder, name) && !this.#plan.has(folder, name)
  }

  finish(): UndeletePlan {
    for (const removal of this.deletion.finish()) this.noteOlder(removal)
    this.#plan.startMs = this.deletion.startMs
    return this.#plan
  }
}

function isMissingOrRestored(tree: Tree, folders: Folders, { folder, name, ino }: Removal): boolean {
  const now = folders.occupant(folder, name)
  const deleted = tree.get(ino)
  if (!now) return true
  if (!now.isFile || !deleted?.isFile || now.mtime !== deleted.mtime || now.mtimeNs !== deleted.mtimeNs) return false
  return now.size === deleted.size
}

/** The folders from just below the scope down to `folder`, which must be in the scope. */
function belowScope(folder: Folder): Folder[] {
  const chain: Folder[] = []
  for (let at = folder; at.parent?.matched === folder.matched; at = at.parent) chain.push(at)
  return chain.reverse()
}

function ancestors(folder: Folder): number[] {
  const inos: number[] = []
  for (let at: Folder | undefined = folder; at; at = at.parent) inos.push(at.ino)
  return inos.reverse()
}

function deviceOf({ op }: Removal): number {
  return Math.floor(op / INO_HIGH)
}
