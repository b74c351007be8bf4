/** The steps by which a merge adds and removes names, restores removed directories, and moves files aside. */
import type { Time } from '../clock.js'
import { conflictName } from './conflict-name.js'
import { authorOf, NEVER_LINKED, ROOT_INO, type Inode } from './inode.js'
import type { Rows } from './rows.js'
import { changed, type Tree, type TreeSealer } from './tree.js'
import type { Named } from './undo-record.js'

/** Maximum number of ancestor directories that are restored. */
const MAX_RESURRECTED = 4096

export class MergeNames {
  readonly #tree: Tree
  readonly #rows: Rows
  readonly #sealer: TreeSealer
  #lastKey: { dir: number; name: Buffer; key: Buffer } | null = null

  constructor(tree: Tree, sealer: TreeSealer) {
    this.#tree = tree
    this.#rows = tree.rows
    this.#sealer = sealer
  }

  /** Caches the last key, because an op looks up the same name several times. */
  key(dir: Inode, name: Buffer): Buffer {
    const last = this.#lastKey
    if (last?.dir === dir.ino && last.name === name) return last.key
    const key = Buffer.from(this.#sealer.nameKey(this.#tree.globalId(dir), name))
    this.#lastKey = { dir: dir.ino, name, key }
    return key
  }

  at(dir: Inode, name: Buffer): Named | undefined {
    return this.#rows.named(dir.ino, this.key(dir, name))
  }

  /** `old`: the current entry under this name, or null if there is none. */
  put(dir: Inode, name: Buffer, ino: number, mark: number, old?: Named | null): void {
    const key = this.key(dir, name)
    this.#rows.setDentry(dir.ino, key, this.#sealer.sealName(key, name), ino, mark, old)
  }

  /** Returns a directory, and restores it if it was removed. */
  dir(ino: number, id: number, time: Time): Inode | undefined {
    const dir = this.#rows.get(ino)
    if (!dir?.isDir) return undefined
    if (dir.nlink > 0) return dir
    this.resurrect(dir, id, time)
    // The number may now be an alias of another directory.
    return this.#rows.get(ino)
  }

  /** Adds a name to an inode, which may be an orphan. */
  name(inode: Inode, dir: Inode, name: Buffer, mark: number, time: Time): void {
    this.put(dir, name, inode.ino, mark, null)
    this.#rows.touch(inode)
    this.#rows.touchNames(dir, inode.isDir ? 1 : 0)
    inode.parent = dir.ino
    if (inode.isDir) {
      inode.nlink = 2
      this.#rows.removeOrphan(inode.ino)
    } else if (inode.nlink++ === 0) {
      inode.flags &= ~NEVER_LINKED
      this.#rows.removeOrphan(inode.ino)
    }
    changed(inode, time)
  }

  unname(dir: Inode, name: Buffer, inode: Inode, id: number, time: Time): void {
    const key = this.key(dir, name)
    this.#rows.removeDentry(dir.ino, key)
    this.#rows.touchNames(dir, inode.isDir ? -1 : 0)
    this.#tree.dropName(inode, time, this.#tree.grave(dir.ino, key, name, id))
  }

  /** Restores the last name of an orphan, or gives it a similar one. */
  resurrect(inode: Inode, id: number, time: Time, depth = 0): void {
    const grave = this.#rows.orphan(inode.ino)
    let dir = grave && grave.name.length > 0 && depth < MAX_RESURRECTED ? this.#rows.get(grave.parent) : undefined
    let name = dir ? this.#sealer.openName(grave!.key, grave!.name) : Buffer.from('recovered')
    if (!dir?.isDir || (inode.isDir && this.#tree.isWithin(dir, inode))) dir = this.#rows.get(ROOT_INO)!
    if (dir.nlink === 0) {
      this.resurrect(dir, id, time, depth + 1)
      dir = this.#rows.get(dir.ino)!
    }
    const there = this.at(dir, name)
    let beside = false
    if (there) {
      const other = this.#rows.get(there.ino)!
      if (inode.isDir && other.isDir) {
        // The directory was created again meanwhile, so the old number becomes an alias of the new one.
        this.#rows.removeOrphan(inode.ino)
        this.#rows.remove(inode)
        this.#rows.setAlias(inode.ino, other.ino)
        return
      }
      if (other.isDir) {
        name = this.conflictName(dir, name, authorOf(inode), time)
        beside = true
      } else {
        this.displace(dir, name, other, inode.ino, id)
      }
    }
    this.name(inode, dir, name, -id, time)
    if (beside) this.#rows.setConflict(inode.ino, { of: there!.ino, op: id })
  }

  /** Moves the file under `name` to a conflict name, to make room for `winner`. */
  displace(dir: Inode, name: Buffer, other: Inode, winner: number, id: number): void {
    const aside = this.conflictName(dir, name, authorOf(other), { sec: other.stored.mtime, nsec: 0 })
    this.#rows.removeDentry(dir.ino, this.key(dir, name))
    this.put(dir, aside, other.ino, -id, null)
    this.#rows.touchNames(dir, 0)
    this.#rows.touch(other)
    other.parent = dir.ino
    this.#rows.setConflict(other.ino, { of: winner, op: id })
  }

  /** Returns a name of the form `name (conflict, DEVICE, DATE).ext` that is free in `dir`. */
  conflictName(dir: Inode, name: Buffer, author: number, time: Time): Buffer {
    return conflictName(name, this.#rows.author(author), time.sec, (free) => this.at(dir, free) !== undefined)
  }
}
