/** Finds names in the tree, and tells the places apart in which offline work must not end up or be touched. */
import { foldersUpFrom, nameOf } from '../git/directories.js'
import { isInCan } from '../history/desktop-trash.js'
import { knob } from '../knobs.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import { SystemFolder, TEMPORARY } from '../tree/system-folder.js'
import { TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import type { Unit } from '../tree/units.js'
import { entriesOf } from '../tree/walk.js'
import { bytesOf, type Name } from './recent-ops.js'

const SHARED_CANS = Buffer.from('.Trash')
/** The trash of a file manager, such as `.Trash-1000`, or of a program, such as the `.trash` of a notes vault. */
const TRASH = /^\.trash/i
const SEARCHES_PER_LISTING = knob('places.SEARCHES_PER_LISTING', 32)

/** The file or folder that has a name, and the op that has put it there. */
export interface Occupant {
  inode: Inode
  op: number
}

export class Places {
  readonly #tree: Tree
  /** By folder. A listing may be outdated. */
  readonly #listings = new Map<number, Map<number, string>>()
  readonly #searches = new Map<number, number>()
  /** By folder, the name that it had when it was last looked for. */
  readonly #folderNames = new Map<number, string>()

  constructor(tree: Tree) {
    this.#tree = tree
  }

  at({ dir, name }: Name): Occupant | undefined {
    const tree = this.#tree
    const folder = tree.get(dir)
    const key = folder?.nlink ? tree.keyOf(folder.ino, bytesOf(name)) : undefined
    const entry = key && tree.rows.named(folder!.ino, key)
    const inode = entry && tree.get(entry.ino)
    return inode && { inode, op: Math.abs(entry.op) }
  }

  /** The folder that has a name of a file or folder. A file's `parent` may be that of a hard link which is gone. */
  parentOf(inode: Inode): number {
    const name = inode.isDir || inode.nlink === 0 ? undefined : this.#tree.rows.findName(inode.parent, inode.ino)
    return name?.parent ?? inode.parent
  }

  /** The name of a file or folder that has one. */
  of(inode: Inode): Name {
    const [tree, dir] = [this.#tree, this.parentOf(inode)]
    const listing = this.#listings.get(dir)
    const name = this.#folderNames.get(inode.ino) ?? listing?.get(inode.ino)
    if (name !== undefined && this.at({ dir, name })?.inode === inode) return { dir, name }
    // Each search reads the whole folder, so a folder that is searched often is listed instead.
    const searches = (this.#searches.get(dir) ?? 0) + 1
    this.#searches.set(dir, searches % SEARCHES_PER_LISTING.value)
    if (searches === SEARCHES_PER_LISTING.value)
      this.#listings.set(
        dir,
        new Map([...entriesOf(tree, dir)].map((entry) => [entry.ino, entry.name.toString('latin1')])),
      )
    const found = nameOf(tree, inode)
    if (inode.isDir) this.#folderNames.set(inode.ino, found)
    return { dir, name: found }
  }

  pathOf(inode: Inode): Buffer {
    const names = [inode, ...foldersUpFrom(this.#tree, this.parentOf(inode))].map((one) => `/${this.of(one).name}`)
    return bytesOf(names.reverse().join(''))
  }

  /** Whether the name, or that of a folder above it, begins with a dot. */
  isHidden({ dir, name }: Name): boolean {
    return name.startsWith('.') || [...this.#foldersAround(dir)].some((one) => this.#nameOf(one).startsWith('.'))
  }

  isTrash(folder: Inode): boolean {
    return folder.isDir && folder.ino !== ROOT_INO && isTrashName(this.#nameOf(folder))
  }

  /** Whether a file or folder is in a trash, or is one. */
  isTrashed(inode: Inode): boolean {
    return this.foldersInTrash(inode.isDir ? inode.ino : this.parentOf(inode)).length > 0
  }

  /** A folder and those above it, up to the outermost trash. Empty if there is none. */
  foldersInTrash(dir: number): Inode[] {
    const folders = [...this.#foldersAround(dir)]
    return folders.slice(0, folders.findLastIndex((one) => this.isTrash(one)) + 1)
  }

  /** The last name of a removed file or folder, if that is still known. */
  lastOf({ ino }: Inode): Name | undefined {
    const tree = this.#tree
    const grave = tree.rows.orphan(ino)
    return grave?.name.length
      ? { dir: grave.parent, name: tree.openName(grave.key, grave.name).toString('latin1') }
      : undefined
  }

  /** Whether a folder is a file manager's trash can. */
  isCan(dir: Inode): boolean {
    const tree = this.#tree
    if (dir.ino === ROOT_INO || dir.nlink === 0) return false
    const isAtTop = dir.parent === ROOT_INO
    if (!isAtTop && dir.parent !== tree.lookup(tree.get(ROOT_INO)!, SHARED_CANS)) return false
    return isInCan(`${isAtTop ? '' : '/.Trash'}/${this.of(dir).name}`)
  }

  /** Whether a folder is one of a can's own, such as `files` and `info`. */
  isPartOfCan(dir: number): boolean {
    const can = this.#tree.get(this.#tree.get(dir)?.parent ?? 0)
    return can !== undefined && this.isCan(can)
  }

  /** Whether a conflict copy is just an item that was trashed under the same name as another, or the note on it. */
  isNamesakeInCan({ ino, parent }: Inode): boolean {
    return !isCopyNumber(ino) && Boolean(this.#tree.rows.conflicts.get(ino)?.of) && this.isPartOfCan(parent)
  }

  /** The can that is or contains a folder. */
  canAround(dir: number): Inode | undefined {
    return [...this.#foldersAround(dir)].find((one) => this.isCan(one))
  }

  /**
   * Whether a file or folder is in a visible place: not in a trash, a snapshot or a copy that dfs is still making, and not
   * among files that belong together.
   */
  isOrdinary(inode: Inode, place: Name): boolean {
    return this.#kindAt(inode, place) === 'file'
  }

  /** The same, but it may be a database with a journal. */
  isVisible(inode: Inode, place: Name): boolean {
    const kind = this.#kindAt(inode, place)
    return kind === 'file' || kind === 'database'
  }

  #kindAt(inode: Inode, { dir, name }: Name): Unit['kind'] | undefined {
    const tree = this.#tree
    if (this.foldersInTrash(dir).length > 0 || (inode.isDir && isTrashName(name))) return undefined
    if (new SystemFolder(tree).contains(inode)) return undefined
    const folders = [...foldersUpFrom(tree, dir)].map((folder) => ({ dir: folder.ino, name: this.of(folder).name }))
    if ([name, ...folders.map((folder) => folder.name)].some((one) => one.startsWith(TEMPORARY))) return undefined
    // A repository that git is still creating has only its name.
    const isUnfinished = (dir: number): boolean => !this.at({ dir, name: 'HEAD' }) && !this.at({ dir, name: '.git' })
    if (folders.some((folder) => folder.name.endsWith('.git') && isUnfinished(folder.dir))) return undefined
    return new TreeUnits(tree).of(dir, name).kind
  }

  /** A folder and those above it, without the root. A removed folder counts where it was last. */
  *#foldersAround(dir: number): Generator<Inode> {
    const seen = new Set<Inode>()
    for (let at = this.#tree.get(dir); at && at.ino !== ROOT_INO && !seen.has(at); at = this.#tree.get(at.parent)) {
      seen.add(at)
      yield at
    }
  }

  #nameOf(folder: Inode): string {
    return (folder.nlink > 0 ? this.of(folder) : this.lastOf(folder))?.name ?? ''
  }
}

export function isTrashName(name: string): boolean {
  return TRASH.test(name)
}
