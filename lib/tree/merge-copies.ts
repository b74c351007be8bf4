/** The steps by which a merge creates conflict copies, and removes those that equal their file. */
import type { Time } from '../clock.js'
import { authorOf, HAS_XATTRS, INO_HIGH, WAS_APPENDED_TO, S_IFMT, type Inode } from './inode.js'
import { COPY_INO, copyOf } from './merge-steps.js'
import type { Rows } from './rows.js'
import { stamp, type Outcome, type Tree, type TreeSealer } from './tree.js'
import type { MergeNames } from './merge-names.js'

export class MergeCopies {
  readonly #tree: Tree
  readonly #rows: Rows
  readonly #sealer: TreeSealer
  readonly #names: MergeNames

  constructor(tree: Tree, sealer: TreeSealer, names: MergeNames) {
    this.#tree = tree
    this.#rows = tree.rows
    this.#sealer = sealer
    this.#names = names
  }

  /** Copies the file's current content into a conflict copy beside it. */
  copy(inode: Inode, id: number, ino = copyOf(inode.version)): void {
    const view = inode.pending ?? inode
    const place = this.#rows.findName(inode.parent, inode.ino)
    const dir = place && this.#rows.get(place.parent)
    if (!place || !dir || this.#rows.get(ino) || view.size === 0) return
    const name = this.#names.conflictName(dir, this.#sealer.openName(place.key, place.name), authorOf(inode), {
      sec: view.mtime,
      nsec: 0,
    })
    const copy = this.duplicate(inode, ino)
    copy.stored.size = view.size
    copy.version = inode.version
    copy.nlink = 1
    copy.parent = dir.ino
    copy.flags |= inode.flags & WAS_APPENDED_TO
    for (const e of this.#rows.allExtents(inode.ino)) this.#rows.addExtent(copy, e.off, e.len, e.chunk, e.coff)
    for (const { op, ...run } of this.#rows.appended.of(inode.ino)) this.#rows.appended.set(ino, op, run)
    this.#names.put(dir, name, ino, id, null)
    this.#rows.touchNames(dir, 0)
    this.#rows.setConflict(ino, { of: inode.ino, op: id })
  }

  /**
   * A new inode with the attributes of `inode`, without content or name. If an op is being reapplied, it may be the
   * object that a program is still writing to, so set its size through `stored`.
   */
  duplicate(inode: Inode, ino: number): Inode {
    const view = inode.pending ?? inode
    const copy = this.#rows.add(ino)
    copy.mode = inode.mode
    copy.uid = inode.uid
    copy.gid = inode.gid
    copy.atime = copy.stored.mtime = view.mtime
    copy.atimeNs = copy.stored.mtimeNs = view.mtimeNs
    copy.stored.ctime = view.ctime
    copy.stored.ctimeNs = view.ctimeNs
    if (inode.flags & HAS_XATTRS)
      for (const n of this.#tree.xattrNames(inode)) this.#tree.putXattr(copy, n, this.#tree.getXattr(inode, n)!)
    return copy
  }

  /**
   * Removes the name of a copy that is no longer needed. It stays registered as a copy: if a program can still write to
   * it, it gets its name back at once (lib/vfs/conflict-copies.ts).
   */
  discard(copy: Inode, id: number, time: Time): void {
    const place = this.#rows.findName(copy.parent, copy.ino)
    const dir = place && this.#rows.get(place.parent)
    if (!place || !dir || copy.nlink !== 1) return
    const known = this.#rows.conflicts.get(copy.ino)
    this.#names.unname(dir, this.#sealer.openName(place.key, place.name), copy, id, time)
    if (known) this.#rows.setConflict(copy.ino, known)
  }

  /**
   * Discards the copies that equal this file, and the file itself if it is a copy that equals its original. This runs
   * after each write, and `writtenAt` lets it find a difference without reading all extents.
   */
  drop(inode: Inode, id: number, time: Time, writtenAt = 0): void {
    for (const ino of [...(this.#rows.conflictsOf(inode.ino) ?? [])]) {
      const copy = this.#rows.get(ino)
      if (copy && copy.nlink > 0 && this.#isSame(inode, copy, writtenAt)) this.discard(copy, id, time)
    }
    if (this.equalsOriginal(inode, writtenAt)) this.discard(inode, id, time)
  }

  removeCopy(copy: Inode, id: number, time: Time): Outcome {
    const place = this.#rows.findName(copy.parent, copy.ino)
    const dir = place && this.#rows.get(place.parent)
    if (!dir) return 'ENOENT'
    this.#names.unname(dir, this.#sealer.openName(place.key, place.name), copy, id, time)
    stamp(dir, time)
    return ''
  }

  /** Whether the inode is a conflict copy with the same content as its original. */
  equalsOriginal(inode: Inode, writtenAt = 0): boolean {
    const of = this.#rows.conflicts.get(inode.ino)?.of
    const original = of === undefined ? undefined : this.#rows.get(of)
    return original !== undefined && original.nlink > 0 && this.#isSame(inode, original, writtenAt)
  }

  /** The conflict copies that hold versions of this file, as opposed to other files that it displaced. */
  copiesOf(file: number): number[] {
    const all = this.#rows.conflictsOf(file)
    return all ? [...all].filter((ino) => ino % INO_HIGH >= COPY_INO && this.#rows.get(ino)!.nlink > 0) : []
  }

  #isSame(a: Inode, b: Inode, from: number): boolean {
    if (a === b || (a.mode & S_IFMT) !== (b.mode & S_IFMT)) return false
    if (a.isLink) return this.#tree.readlink(a).equals(this.#tree.readlink(b))
    return a.isFile && a.stored.size === b.stored.size && this.#rows.hasSameExtents(a, b, from)
  }
}
