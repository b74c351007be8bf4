/** Recognizes the files that a program writes even when it only looks, by the table in whole-folder-kinds.ts. */
import { isConflictName, plainName } from './conflict-name.js'
import { ROOT_INO, type Inode } from './inode.js'
import type { Tree } from './tree.js'
import { isLockFileName, type MinorFile, type MinorRole } from './whole-folder-kinds.js'
import { folderName } from './tree-units.js'
import { kindOf } from './whole-folders.js'
import { FOLDER_VIEWS, isRegenerated, PYTHON_CACHE } from './regenerated-files.js'

/** Room for the process id and the host name of a lock's holder. */
const MAX_LOCK_FILE_BYTES = 128

/** A folder that is or leads to one with minor files. `path` is relative to their whole folder, as `MinorFile.dir`. */
interface Place {
  readonly rows: readonly MinorFile[]
  readonly path: string
}

/** Use it only while no folder moves. A conflict copy has the role of its file. */
export class MinorFiles {
  readonly #known = new Map<number, Place | undefined>([[ROOT_INO, undefined]])

  constructor(private readonly tree: Tree) {}

  roleAt(dir: number, name: Buffer): MinorRole | undefined {
    const rows = this.#rowsIn(dir)
    const plain = rows.length > 0 ? plainName(name).toString('latin1') : ''
    return rows.find(({ names }) => names.test(plain))?.role
  }

  /** A removed file counts under its last name. */
  roleOf(file: Inode | undefined): MinorRole | undefined {
    // Finding a name scans its folder, so the folder is checked first.
    if (!file || !this.mayBeIn(file.parent)) return undefined
    const place = this.#lastNameOf(file)
    return place && this.roleAt(place.parent, place.name)
  }

  /** Whether a file exists to be locked, judging by its name and size. `Cargo.lock` has such a name, but holds data. */
  isLockFile(file: Inode | undefined): boolean {
    const place = file?.isFile && file.size <= MAX_LOCK_FILE_BYTES ? this.#lastNameOf(file) : undefined
    return place !== undefined && isLockFileName(plainName(place.name))
  }

  #lastNameOf(file: Inode): { parent: number; name: Buffer } | undefined {
    const { tree } = this
    const place = file.nlink > 0 ? tree.rows.findName(file.parent, file.ino) : tree.rows.orphan(file.ino)
    return place && { parent: place.parent, name: tree.openName(place.key, place.name) }
  }

  /** The role of a conflict copy that is not a folder, and its name. */
  copyOf(ino: number): { copy: Inode; name: Buffer; role: MinorRole } | undefined {
    const { tree } = this
    const copy = tree.rows.conflicts.has(ino) ? tree.get(ino) : undefined
    if (!copy?.nlink || copy.isDir) return undefined
    const regenerated = this.#regeneratedName(copy)
    if (regenerated) return { copy, name: regenerated, role: 'cache' }
    if (!this.mayBeIn(copy.parent)) return undefined
    for (const place of tree.rows.namesOf(copy)) {
      const name = tree.openName(place.key, place.name)
      const role = place.parent === copy.parent && isConflictName(name) && this.roleAt(place.parent, name)
      if (role) return { copy, name, role }
    }
    return undefined
  }

  /** The name of a conflict copy of a file that its program makes again, if the other version has the plain name. */
  #regeneratedName(copy: Inode): Buffer | undefined {
    const { tree } = this
    const dir = copy.isFile && copy.nlink === 1 ? tree.get(copy.parent) : undefined
    if (!dir) return undefined
    const has = (folder: Inode | undefined, name: string): number =>
      folder ? tree.lookup(folder, Buffer.from(name, 'latin1')) : 0
    const folder = has(tree.get(dir.parent), PYTHON_CACHE) === dir.ino ? PYTHON_CACHE : ''
    // Finding a name scans its folder.
    if (folder === '' && !FOLDER_VIEWS.some((name) => has(dir, name))) return undefined
    const name = tree.rows
      .namesOf(copy)
      .map((place) => tree.openName(place.key, place.name))
      .at(0)
    const plain = name && isConflictName(name) ? plainName(name).toString('latin1') : ''
    return isRegenerated(plain, folder) && tree.get(has(dir, plain))?.isFile ? name : undefined
  }

  mayBeIn(dir: number): boolean {
    return this.#rowsIn(dir).length > 0
  }

  #rowsIn(dir: number): MinorFile[] {
    const place = this.#placeOf(dir)
    return place?.rows.filter((row) => row.dir === place.path) ?? []
  }

  #placeOf(ino: number): Place | undefined {
    const { tree } = this
    const below = new Set<Inode>()
    let at = tree.get(ino)
    for (; at?.isDir && !this.#known.has(at.ino) && !below.has(at); at = tree.get(at.parent)) below.add(at)
    let place = at && this.#known.get(at.ino)
    for (const folder of [...below].reverse()) {
      if (place) {
        const path = `${place.path}${folderName(tree, folder).toString('latin1')}/`
        place = place.rows.some(({ dir }) => dir.startsWith(path)) ? { rows: place.rows, path } : undefined
      }
      const rows = kindOf(tree, folder)?.minorFiles
      if (rows) place = { rows, path: '' }
      this.#known.set(folder.ino, place)
    }
    return place
  }
}
