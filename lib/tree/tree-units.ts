/** Presents the folders of the tree as listings for `unitOf`. */
import { HEADER_BYTES, SHARED_MEMORY, splitSuffix } from './companions.js'
import { plainName } from './conflict-name.js'
import { ROOT_INO, type Inode } from './inode.js'
import type { Tree } from './tree.js'
import { unitOf, type Listing, type Unit } from './units.js'

interface Folder extends Listing {
  readonly inode: Inode
}

/** Empty for a folder that has been removed. */
export function folderName(tree: Tree, folder: Inode): Buffer {
  const place = tree.rows.findName(folder.parent, folder.ino)
  return place ? tree.openName(place.key, place.name) : Buffer.alloc(0)
}

/** The entries of the folder `dir`. `instead` gives the files that should be seen under other names than they have. */
export function listingOf(tree: Tree, dir: number, instead?: (name: string) => Inode | undefined): Listing {
  const folder = tree.get(dir)
  const get = (name: string): Inode | undefined =>
    instead?.(name) ?? (folder && tree.get(tree.lookup(folder, Buffer.from(name, 'latin1'))))
  return {
    get,
    header(name) {
      const file = get(name)
      return file?.isFile ? tree.companions.reader.to.peek(file, HEADER_BYTES) : undefined
    },
  }
}

/** A listing in which any file that is named like a journal counts as one. */
export function listingByNames(tree: Tree, dir: number): Listing {
  return { ...listingOf(tree, dir), header: undefined }
}

/** The unit of a file by its neighbors alone, which is a file or a database. `file` has or had the name. */
export function fileUnit(tree: Tree, dir: number, name: Buffer, file?: Inode): Unit {
  const text = name.toString('latin1')
  const listing = listingOf(tree, dir, (one) => (one === text ? file : undefined))
  return unitOf(listing, text)
}

/** Whether a file is SQLite's shared memory, or a conflict copy of it. */
export function isSharedMemory(tree: Tree, file: Inode): boolean {
  // Finding a name scans its folder, so the size is checked first. SQLite begins with 3 bytes, and adds blocks of 32 KiB.
  if (file.size > 3 && file.size % 32_768 !== 0) return false
  const name = plainName(folderName(tree, file))
  if (splitSuffix(name).suffix !== SHARED_MEMORY) return false
  return fileUnit(tree, file.parent, name, file).main !== name.toString('latin1')
}

/** The unit of a folder by its own name and entries alone. */
export function folderUnit(tree: Tree, folder: Inode): Unit {
  return unitOf({ ...listingOf(tree, folder.ino), name: () => folderName(tree, folder).toString('latin1') })
}

/** Also looks at the folders above. A removed folder counts where it was last. Use it only while the tree does not change. */
export class TreeUnits {
  readonly #folders = new Map<number, Folder>()

  constructor(
    protected readonly tree: Tree,
    private readonly list = listingOf,
  ) {}

  /** `name` is in Latin-1. */
  of(dir: number, name?: string): Unit<Folder> {
    return unitOf(this.#folder(this.tree.get(dir) ?? this.tree.get(ROOT_INO)!), name)
  }

  #folder(inode: Inode): Folder {
    const tree = this.tree
    const above = (): Folder | undefined => {
      const parent = tree.get(inode.parent)
      return parent && this.#folder(parent)
    }
    const folder = this.#folders.get(inode.ino) ?? {
      ...this.list(tree, inode.ino),
      inode,
      name: inode.ino === ROOT_INO ? undefined : () => folderName(tree, inode).toString('latin1'),
      get parent() {
        return above()
      },
    }
    this.#folders.set(inode.ino, folder)
    return folder
  }
}
