/** Finds whole folders in the tree, and describes the saved versions of them (docs/internals/merging.md). */
import type { Clock } from '../clock.js'
import type { XattrOp } from '../log/ops.js'
import { INO_HIGH, ROOT_INO, type Inode } from './inode.js'
import { SystemFolder } from './system-folder.js'
import type { Tree } from './tree.js'
import { wholeFolderKind, type WholeFolderKind } from './whole-folder-kinds.js'

/** Holds a `VersionNote` as JSON, on a complete copy of one device's version. */
const VERSION_XATTR = Buffer.from('dfs.version')
/** A resolution puts the folder aside under a name with one of these marks. */
export const MIXED_MARK = 'mixed'
export const REPLACED_MARK = 'replaced'
const ASIDE_MARK = new RegExp(` \\((${MIXED_MARK}|${REPLACED_MARK})( \\d+)?\\)`)

export interface VersionNote {
  savedMs: number
  /** The `folderId` of the folder into which the changes were then merged. Empty if they were not. */
  mixed: string
  /** The key in hex of the device that has the other version. Empty if that version is the folder itself. */
  rival: string
}

export function versionNoteOp(
  ino: number,
  clock: Clock,
  merge: Omit<VersionNote, 'savedMs'> = { mixed: '', rival: '' },
): XattrOp {
  const note: VersionNote = { savedMs: Math.floor(clock.nowMs()), ...merge }
  return { type: 'xattr', ino, name: VERSION_XATTR, value: Buffer.from(JSON.stringify(note)), ctime: clock.now() }
}

export function versionNoteOf(tree: Tree, folder: Inode): VersionNote | undefined {
  const value = folder.isDir ? tree.getXattr(folder, VERSION_XATTR) : undefined
  if (!value) return undefined
  try {
    const { savedMs, mixed, rival } = JSON.parse(value.toString()) as VersionNote
    const isTime = typeof savedMs === 'number' && Math.abs(savedMs) < 8e15
    return isTime && typeof mixed === 'string' && typeof rival === 'string' ? { savedMs, mixed, rival } : undefined
  } catch {
    return undefined
  }
}

/** Means the same folder on every device. */
export function folderId(tree: Tree, { ino }: Inode): string {
  return `${tree.logIdOf(ino).toString('hex')}.${ino % INO_HIGH}`
}

export function folderWithId(tree: Tree, log: { find(id: Buffer): number }, id: string): Inode | undefined {
  const [, logId, counter] = /^([0-9a-f]{32})\.(\d{1,10})$/.exec(id) ?? []
  return logId ? tree.get(log.find(Buffer.from(logId, 'hex')) * INO_HIGH + Number(counter)) : undefined
}

/** Empty for a folder that has been removed. */
export function folderName(tree: Tree, folder: Inode): Buffer {
  const place = tree.rows.findName(folder.parent, folder.ino)
  return place ? tree.openName(place.key, place.name) : Buffer.alloc(0)
}

export function isPutAside(name: Buffer): boolean {
  return ASIDE_MARK.test(name.toString('latin1'))
}

/** The name or path that a folder had before a resolution put it aside. */
export function beforePutAside(path: Buffer): Buffer {
  return Buffer.from(path.toString('latin1').replace(ASIDE_MARK, ''), 'latin1')
}

/** A saved version, such as `.hg (desk)`, is of the same kind as its folder. */
export function kindOf(tree: Tree, folder: Inode): WholeFolderKind | undefined {
  const name = (): string =>
    folderName(tree, folder)
      .toString('latin1')
      .replace(/ \([^()]*\)$/, '')
  return wholeFolderKind(name, (entry) => tree.lookup(folder, Buffer.from(entry)) !== 0)
}

/** Use it only while the tree does not change. */
export class WholeFolders {
  readonly #tree: Tree
  readonly #systemFolder: SystemFolder
  readonly #known = new Map<number, Inode | undefined>([[ROOT_INO, undefined]])

  constructor(tree: Tree) {
    this.#tree = tree
    this.#systemFolder = new SystemFolder(tree)
  }

  /** The outermost whole folder that is or contains an inode. A removed inode counts where it was last. */
  around(ino: number): Inode | undefined {
    const tree = this.#tree
    const inode = tree.get(ino)
    const below = new Set<Inode>()
    let at = inode?.isDir ? inode : inode && tree.get(inode.parent)
    for (; at && !this.#known.has(at.ino) && !below.has(at); at = tree.get(at.parent)) below.add(at)
    let found = at && this.#known.get(at.ino)
    for (const folder of [...below].reverse()) {
      if (!found && kindOf(tree, folder) && !this.#systemFolder.contains(folder)) found = folder
      this.#known.set(folder.ino, found)
    }
    return found
  }
}
