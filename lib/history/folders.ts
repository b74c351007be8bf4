/**
 * Finds the paths of existing and deleted folders, and whether they lie below a given path, the *scope*. An existing
 * folder has its current path. A deleted folder has its last name, below the path of its parent. Several deleted
 * folders can therefore have the same path.
 */
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { SystemFolder } from '../tree/system-folder.js'
import type { Tree } from '../tree/tree.js'
import { RecentMap } from '../util/recent-map.js'
import { split } from '../vfs/paths.js'

export interface Folder {
  ino: number
  /** Undefined for the root. */
  parent: Folder | undefined
  name: Buffer
  /** The folder that has this path now; 0 if there is none. */
  current: number
  /** How many names of the scope the folder's path matches; OUTSIDE if the paths diverge. */
  matched: number
}

const OUTSIDE = -1
const MAX_DEPTH = 16_384
const CACHED_FOLDERS = knob('folders.CACHED_FOLDERS', 32_768)
const SLASH = Buffer.from('/')
const DOT_GIT = Buffer.from('.git')

export class Folders {
  /** The names of the scope. */
  readonly names: Buffer[]
  readonly #tree: Tree
  /** The inodes along the scope, from the root for as far as it exists. */
  readonly #existing = [ROOT_INO]
  /** The folder of the snapshots, which is outside of every scope. */
  readonly #system: number
  readonly #folders = new RecentMap<number, Folder>(CACHED_FOLDERS.value)

  constructor(tree: Tree, scope: Buffer) {
    this.#tree = tree
    this.#system = new SystemFolder(tree).ino
    this.names = split(scope)
    if (this.names.some((name) => name.toString() === '..')) {
      throw fail('EINVAL', `${scope.toString()}: give the path without '..'`)
    }
    for (const name of this.names) {
      const found = this.#child(this.#existing.at(-1)!, name)
      if (!found) break
      this.#existing.push(found.ino)
    }
  }

  /** The file or folder at the scope's path. */
  get target(): Inode | undefined {
    return this.#existing.length > this.names.length ? this.#tree.get(this.#existing.at(-1)!) : undefined
  }

  /** Whether the folder's contents are below the scope. */
  isInScope(folder: Folder): boolean {
    return folder.matched === this.names.length
  }

  /** Whether the folder has the path of the scope's parent. */
  isParentOfScope(folder: Folder): boolean {
    return this.names.length > 0 && folder.matched === this.names.length - 1
  }

  /** Undefined if the folder, or one above it, is no longer in the history. */
  get(ino: number): Folder | undefined {
    const { rows } = this.#tree
    const below: { ino: number; lastName: Buffer | undefined }[] = []
    let at = rows.resolve(ino)
    let folder = this.#folders.get(at)
    while (!folder && at !== ROOT_INO) {
      const inode = rows.get(at)
      const grave = inode?.nlink === 0 ? rows.orphan(at) : undefined
      if (!inode?.isDir || (inode.nlink === 0 && !grave?.name.length) || below.length > MAX_DEPTH) return undefined
      below.push({ ino: at, lastName: grave && this.#tree.openName(grave.key, grave.name) })
      at = rows.resolve(grave?.parent ?? inode.parent)
      folder = this.#folders.get(at)
    }
    folder ??= { ino: ROOT_INO, parent: undefined, name: Buffer.alloc(0), current: ROOT_INO, matched: 0 }
    for (const { ino, lastName } of below.reverse()) folder = this.#add(folder, ino, lastName)
    return folder
  }

  #add(parent: Folder, ino: number, lastName: Buffer | undefined): Folder {
    let matched = ino === this.#system ? OUTSIDE : parent.matched
    if (matched !== OUTSIDE && matched < this.names.length) {
      const isMatch = lastName ? lastName.equals(this.names[matched]) : this.#existing[matched + 1] === ino
      matched = isMatch ? matched + 1 : OUTSIDE
    }
    const successor = lastName && this.occupant(parent, lastName)
    const current = !lastName ? ino : successor?.isDir ? successor.ino : 0
    const folder = { ino, parent, name: lastName ?? this.locate(ino)?.name ?? Buffer.from('?'), current, matched }
    this.#folders.set(ino, folder)
    return folder
  }

  /** The file or folder that now has this path. */
  occupant(folder: Folder, name: Buffer): Inode | undefined {
    return folder.current === 0 ? undefined : this.#child(folder.current, name)
  }

  #child(dir: number, name: Buffer): Inode | undefined {
    const inode = this.#tree.get(dir)
    const ino = inode?.isDir ? this.#tree.lookup(inode, name) : 0
    return ino === 0 ? undefined : this.#tree.get(ino)
  }

  /** The names from the root, whose name is empty, down to the folder. */
  namesTo(folder: Folder): Buffer[] {
    const names: Buffer[] = []
    for (let at: Folder | undefined = folder; at; at = at.parent) names.push(at.name)
    return names.reverse()
  }

  /**
   * The names from the folder upwards, in Latin-1. They end below the nearest existing work tree of git, whose files are
   * the user's even if it lies inside a git directory.
   */
  namesInWorkTree(folder: Folder): string[] {
    const names: string[] = []
    for (let at = folder; at.parent && !this.occupant(at, DOT_GIT); at = at.parent)
      names.push(at.name.toString('latin1'))
    return names
  }

  workTreeAround(folder: Folder): Folder | undefined {
    for (let at: Folder | undefined = folder; at; at = at.parent) if (this.occupant(at, DOT_GIT)) return at
    return undefined
  }

  pathOf(folder: Folder, name: Buffer): Buffer {
    return Buffer.concat([...this.namesTo(folder).flatMap((above) => [above, SLASH]), name])
  }

  /** The folder that holds an inode, or that held it last. */
  folderOf(inode: Inode): Folder | undefined {
    return this.get((inode.nlink === 0 && this.#tree.rows.orphan(inode.ino)?.parent) || inode.parent)
  }

  /** The current name of an inode, or its last name if it was deleted. */
  locate(ino: number): { parent: number; name: Buffer } | undefined {
    const { rows } = this.#tree
    const inode = rows.get(ino)
    if (!inode) return undefined
    const place = rows.orphan(ino) ?? rows.findName(inode.parent, ino)
    return place?.name.length ? { parent: place.parent, name: this.#tree.openName(place.key, place.name) } : undefined
  }
}
