/** Tells which whole folders a log has changed, and which ones an arriving op would change. */
import { isTidying } from '../log/facts.js'
import { S_IFDIR, S_IFMT, S_IFREG } from '../log/fields.js'
import { INO_HIGH, isFactual, type Op, type RenameOp, type UnlinkOp, type XattrOp } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import { splitSuffix } from '../tree/companions.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { TEMPORARY } from '../tree/system-folder.js'
import type { Tree } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import {
  isPutAside,
  isUndecided,
  kindOf,
  noteWrittenBy,
  versionNoteOf,
  type WholeFolders,
} from '../tree/whole-folders.js'
import { isLockFileName, isMarker, REFTABLES, wholeFolderKind } from '../tree/whole-folder-kinds.js'
import { MinorFiles } from '../tree/minor-files.js'
import { recentOp } from './version-edits.js'

const TEMPORARY_SEC = 60

/** The inodes in or at which an op changes what programs read. dfs tidies up conflict copies by itself. */
function placesOf(tree: Tree, op: Op): number[] {
  // Any git that only reads also deletes the reftables that are no longer listed.
  const parent = op.type === 'unlink' && op.name.includes('.ref', -4) && tree.get(op.parent)
  if (parent && kindOf(tree, parent) === REFTABLES) return []
  if (op.type === 'content') return op.unnamed ? [] : [op.ino]
  if (op.type === 'rename') return [op.parent, op.newParent]
  return 'parent' in op && !isConflictName(op.name) ? [op.parent] : []
}

/** Whether an op only tidies up, or concerns only minor files. `here` gives the folder of this tree that a parent stands for. */
function isMinor(tree: Tree, minor: MinorFiles, op: Op, here = (ino: number): number => ino): boolean {
  if (isFactual(op) && isTidying(op)) return true
  if (op.type === 'content') return minor.roleOf(tree.get(op.ino)) !== undefined
  if (op.type === 'rename' && !minor.roleAt(here(op.newParent), op.newName)) return false
  return 'parent' in op && minor.roleAt(here(op.parent), op.name) !== undefined
}

/** Programs create or empty a lock file before it is their turn, and readers of a database create and remove its log. */
function holdsNoData(minor: MinorFiles, tree: Tree, op: Op): boolean {
  if (op.type === 'create')
    return (op.mode & S_IFMT) === S_IFREG && (isLockFileName(op.name) || splitSuffix(op.name).suffix !== '')
  const file = op.type === 'content' || op.type === 'unlink' ? tree.get(op.ino) : undefined
  if (op.type === 'unlink') return file?.isFile === true && file.size === 0 && splitSuffix(op.name).suffix !== ''
  return op.type === 'content' && op.size === 0 && minor.isLockFile(file)
}

function isForVersion(op: RenameOp): boolean {
  return op.facts?.reason === 'folder-version'
}

/** Whether an op makes way for a version of the folder that its device has saved. */
export function putsAside(op: Op, folder: Inode): boolean {
  return op.type === 'rename' && op.ino === folder.ino && isForVersion(op) && isPutAside(op.newName)
}

/**
 * Whether an op may begin to delete a folder, or passes the folder over in a resolution. `isNew` tells the files that were
 * created while a program here was using the folder.
 */
export function discards(tree: Tree, op: Op, folder: Inode, isNew: (ino: number) => boolean): boolean {
  if (op.type === 'rename') return op.ino === folder.ino && isForVersion(op) && !op.newName.equals(plainName(op.name))
  if (op.type !== 'unlink' || isTidying(op)) return false
  if (op.ino === folder.ino) return true
  const [parent, removed] = [tree.get(op.parent), tree.get(op.ino)]
  if (!parent?.nlink || !tree.isWithin(parent, folder)) return false
  if (isConflictName(folderName(tree, folder))) return true
  // Programs that take turns remove their own journals and temporary files.
  const isTemporary = !removed || (isNew(op.ino) && op.time.sec - removed.mtime < TEMPORARY_SEC)
  return !isTemporary && !splitSuffix(op.name).suffix
}

/** The version of a folder in conflict that a user moves with this op, unless the move chooses it. */
export function versionMovedBy(tree: Tree, op: Op): Inode | undefined {
  const moved = op.type === 'rename' && !op.facts?.reason ? tree.get(op.ino) : undefined
  if (!moved?.nlink || isChoice(op) || !versionNoteOf(tree, moved) || !kindOf(tree, moved)) return undefined
  return isUndecided(tree, moved) || isConflictName(folderName(tree, moved)) ? moved : undefined
}

/** Use it only while the tree does not change. */
export class ArrivingChanges {
  /** The folders here with which a merge will unite those that the arriving ops create. */
  readonly #namesakes = new Map<number, number>()
  /** The folders of the files whose creation is no change. These files are not in the tree yet. */
  readonly #harmless = new Map<number, number>()
  readonly #minor: MinorFiles

  constructor(
    private readonly tree: Tree,
    private readonly folders: WholeFolders,
    private readonly isOpen: (ino: number) => boolean,
  ) {
    this.#minor = new MinorFiles(tree)
  }

  /** Call it for the ops in their order. An op may be asked about again. */
  foldersOf(op: Op): Inode[] {
    const { tree } = this
    const here = (ino: number): number => this.#namesakes.get(ino) ?? ino
    const created = op.type === 'content' || op.type === 'unlink' ? this.#harmless.get(op.ino) : undefined
    if (created) return op.type === 'content' && op.size > 0 ? this.folders.allAround(created) : []
    if (this.#isHarmless(op, here)) {
      if (op.type === 'create') this.#harmless.set(op.ino, here(op.parent))
      return []
    }
    const places = placesOf(tree, op).map(here)
    if (op.type === 'create' && (op.mode & S_IFMT) === S_IFDIR) {
      const parent = tree.get(places[0] ?? 0)
      const there = parent?.isDir ? tree.rows.named(parent.ino, tree.keyOf(parent.ino, op.name)!) : undefined
      // A folder that was moved to its name, as a version is, is not united with another.
      const namesake = there && there.op >= 0 && there.ino
      if (namesake) this.#namesakes.set(op.ino, namesake)
      if (namesake) places.push(namesake)
    } else if (op.type === 'rename' && (isConflictName(op.name) || isPutAside(op.newName) || isForVersion(op))) {
      // A save or a resolution puts the folder aside, and may go on to delete it.
      const moved = tree.get(op.ino)
      if (moved?.isDir && !folderName(tree, moved).equals(op.newName)) places.push(op.ino)
    }
    const folders = places.flatMap((ino) => {
      const around = this.folders.allAround(ino)
      return around.length > 0 ? around : this.folders.allAround(this.#successorOf(ino))
    })
    return folders.length > 0 && isMinor(tree, this.#minor, op, here) ? [] : folders
  }

  /** An op without data is merged before any version is saved, so it must not displace or remove a file that matters here. */
  #isHarmless(op: Op, here: (ino: number) => number): boolean {
    const { tree } = this
    if (!holdsNoData(this.#minor, tree, op)) return false
    if (op.type === 'unlink') return !this.isOpen(op.ino)
    if (op.type !== 'create') return true
    const dir = tree.get(here(op.parent))
    if (!dir?.nlink || this.#minor.roleAt(dir.ino, op.name)) return false
    const there = tree.get(tree.lookup(dir, op.name))
    return !there || (this.#minor.isLockFile(there) && (there.size === 0 || this.isOpen(there.ino)))
  }

  /** The removed folders that an op may bring back. */
  removedFoldersOf(op: Op): number[] {
    const { tree } = this
    const found = new Set<number>()
    for (const place of op.type === 'unlink' ? [] : [...placesOf(tree, op), op.type === 'rename' ? op.ino : 0]) {
      for (let at = tree.get(place); at?.nlink === 0 && !found.has(at.ino);) {
        found.add(at.ino)
        at = tree.get(tree.rows.orphan(at.ino)?.parent ?? 0)
      }
    }
    const isChange = found.size > 0 && !(isFactual(op) && isTidying(op)) && !holdsNoData(this.#minor, tree, op)
    // After a mere move, the review brings the contents back (lib/offline-work/emptied-folders.ts).
    if (op.type === 'rename' && !isForVersion(op)) found.delete(op.ino)
    return isChange ? [...found].filter((ino) => tree.get(ino)!.isDir) : []
  }

  /** For an inode in a removed folder, the folder that has taken its place. A merge would unite the two. */
  #successorOf(ino: number): number {
    const { tree } = this
    const seen = new Set<number>()
    let grave: ReturnType<Tree['rows']['orphan']>
    for (let at = tree.get(ino); at?.nlink === 0 && !seen.has(at.ino); at = grave && tree.get(grave.parent)) {
      seen.add(at.ino)
      grave = tree.rows.orphan(at.ino)
    }
    const there = grave && tree.get(tree.rows.named(grave.parent, grave.key)?.ino ?? 0)
    // A version has only just taken the place of that folder.
    return there && !isUndecided(tree, there) ? there.ino : 0
  }
}

/** The changes in one log. Its ops are read only when they turn out to be concurrent with others. */
export class LogChanges {
  /** The counter of the last op that has changed or deleted each folder, among those from `#from` to before `#to`. */
  readonly #last = new Map<number, number>()
  /** By folder, the removed entries by which a whole folder is recognized. */
  readonly #removedMarkers = new Map<number, string[]>()
  #from = 0
  #to = 0

  constructor(
    private readonly replica: Pick<Replica, 'applier' | 'tree'>,
    readonly inc: number,
  ) {}

  /** Whether an op from the counter `from` on has changed or deleted a whole folder. dfs's own tidying is no change. */
  hasChanged(folder: number, from: number, folders: WholeFolders): boolean {
    if (from < this.#from || from > this.#to) {
      this.#last.clear()
      this.#removedMarkers.clear()
      this.#from = this.#to = from
    }
    const { tree } = this.replica
    const minor = new MinorFiles(tree)
    for (let op; (op = recentOp(this.replica, this.inc * INO_HIGH + this.#to)); this.#to++) {
      if (this.#deletesWholeFolder(op)) this.#last.set(op.ino, this.#to)
      // Choosing a version counts as a change, so that the opposite choice on another device cannot delete it.
      const places = isChoice(op) || keepsProvisional(tree, op) ? [op.ino] : placesOf(tree, op)
      const changed = places.flatMap((ino) => folders.allAround(ino))
      if (changed.length === 0 || isMinor(tree, minor, op) || holdsNoData(minor, tree, op)) continue
      for (const { ino } of changed) this.#last.set(ino, this.#to)
    }
    return (this.#last.get(folder) ?? -1) >= from
  }

  #deletesWholeFolder(op: Op): op is UnlinkOp {
    if (op.type !== 'unlink' || isTidying(op)) return false
    const name = op.name.toString('latin1')
    if (isMarker(name)) this.#removedMarkers.getOrInsert(op.parent, []).push(name)
    const markers = this.#removedMarkers.get(op.ino)
    return (
      markers !== undefined &&
      wholeFolderKind(
        () => name,
        (entry) => markers.includes(entry),
      ) !== undefined
    )
  }
}

/** A resolution marks the version that it keeps. A user may also rename one by hand. */
function isChoice(op: Op): op is RenameOp | XattrOp {
  return (
    noteWrittenBy(op)?.isChosen === true ||
    (op.type === 'rename' && isConflictName(op.name) && plainName(op.name).equals(op.newName))
  )
}

/** Its device deletes such a version when its programs have ended, and must not delete one that a user has put elsewhere. */
function keepsProvisional(tree: Tree, op: Op): op is RenameOp {
  const moved = op.type === 'rename' && isConflictName(op.name) && !op.newName.includes(TEMPORARY) && tree.get(op.ino)
  return Boolean(moved && moved.nlink > 0 && versionNoteOf(tree, moved)?.provisional?.digest)
}
