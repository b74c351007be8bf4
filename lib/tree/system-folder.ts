/**
 * The folder `/.dfs`, which holds the named snapshots (docs/reference/history.md#named-snapshots). It is an ordinary directory with a
 * reserved attribute, created with the first snapshot. A `/.dfs` without that attribute belongs to the user.
 *
 *   /.dfs                  frozen; found by name, but never listed
 *   /.dfs/snapshots/...    frozen
 *   /.dfs/.dfs-copy-...    a snapshot that is being created or removed; no path leads there
 *
 * Each device refuses its own programs' changes to frozen inodes. Ops of other devices are applied as usual, so the
 * rules of merging are the same for all versions of dfs.
 */
import { fail, understood } from '../errors.js'
import { startsWith } from '../util/short-bytes.js'
import { ROOT_INO, type Inode } from './inode.js'
import type { Tree } from './tree.js'

export const DOT_DFS = Buffer.from('.dfs')
export const SNAPSHOTS = Buffer.from('snapshots')
/** Marks `/.dfs` as the system folder. */
export const FROZEN_XATTR = Buffer.from('dfs.frozen')
/** Describes a snapshot, on its top folder. */
export const SNAPSHOT_XATTR = Buffer.from('dfs.snapshot')
/** The prefix of temporary names (lib/vfs/temporary-names.ts). */
export const TEMPORARY = '.dfs-copy-'
const TEMPORARY_BYTES = Buffer.from(TEMPORARY)

export class SystemFolder {
  readonly #tree: Tree
  /** The key of the name `.dfs` in the root. */
  #key: Buffer | undefined
  /** The last inode that was found to have the mark, which is never removed. */
  #marked = 0

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** The inode number of the system folder; 0 if there is none. Every change asks for it, so it uses only caches. */
  get ino(): number {
    const ino = this.#named()
    if (ino === 0 || ino === this.#marked) return ino
    try {
      const inode = this.#tree.get(ino)
      return inode?.isDir && this.#tree.getXattr(inode, FROZEN_XATTR) ? (this.#marked = ino) : 0
    } catch (error) {
      // Damage to this one inode must not fail every listing of the root, and every change.
      if (understood(error)?.code === 'STORE_DAMAGED') return ino
      throw error
    }
  }

  /** Whether the user has a file or folder at `/.dfs`. */
  get isNameTaken(): boolean {
    return this.#named() !== this.ino
  }

  /** The folder `/.dfs/snapshots`, if it exists. */
  get snapshots(): Inode | undefined {
    const folder = this.#tree.get(this.ino)
    return folder && this.#tree.get(this.#tree.lookup(folder, SNAPSHOTS))
  }

  /** Whether the inode is the system folder or lies below it. For a deleted inode: whether it did. */
  contains(inode: Inode): boolean {
    const { ino } = this
    return ino !== 0 && (inode.ino === ino || this.#topBelow(ino, inode) !== undefined)
  }

  isFrozen(inode: Inode): boolean {
    const { ino } = this
    if (ino === 0) return false
    if (inode.ino === ino) return true
    const top = this.#topBelow(ino, inode)
    return top !== undefined && top.ino === this.snapshots?.ino
  }

  /** Throws EROFS if the inode is frozen. */
  refuseFrozen(inode: Inode): void {
    if (!this.isFrozen(inode)) return
    throw fail(
      'EROFS',
      'snapshots and the folder /.dfs are read-only; to delete a snapshot, run dfs snapshot remove NAME',
    )
  }

  /** Whether listings of `dir` omit the entry `name`, which refers to `ino`. */
  hides(dir: Inode, name: Buffer, ino: number): boolean {
    return dir.ino === ROOT_INO ? ino === this.ino : this.isWorkArea(dir, name)
  }

  /** Whether `name` in `dir` is a snapshot that is being created or removed. */
  isWorkArea(dir: Inode, name: Buffer): boolean {
    return startsWith(name, TEMPORARY_BYTES) && dir.ino === this.ino
  }

  #named(): number {
    this.#key ??= Buffer.from(this.#tree.keyOf(ROOT_INO, DOT_DFS)!)
    return this.#tree.rows.dentry(ROOT_INO, this.#key)
  }

  /** The entry of the directory `ino` that is or contains `inode`. */
  #topBelow(ino: number, inode: Inode): Inode | undefined {
    for (let at: Inode | undefined = inode; at && at.ino !== ROOT_INO;) {
      const parent: Inode | undefined = this.#tree.get(at.parent)
      if (parent?.ino === ino) return at
      at = parent
    }
    return undefined
  }
}
