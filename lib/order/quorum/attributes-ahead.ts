/**
 * Attributes that a program has set and that have no place in the order yet: the program goes on meanwhile, and sees
 * them as it has set them. What the tree has is kept beside (Inode.decided), so that the index, and whatever an earlier
 * call does to the inode, go by that alone.
 *
 * No outcome of an op hangs on attributes: so nobody can tell when this device has set them, only in which order.
 */
import { S_IFMT } from '../../log/fields.js'
import type { Op, SetAttrOp, XattrOp } from '../../log/ops.js'
import type { Inode } from '../../tree/inode.js'

export type AttributeOp = SetAttrOp | XattrOp

/** So many may wait; beyond, programs do. */
export const MAX_AHEAD = 4096

export class AttributesAhead {
  /** In the order in which they were set. An inode that is here is held. */
  readonly #ops = new Map<Inode, AttributeOp[]>()
  readonly #of = new Map<Op, Inode>()
  /** Times of files with unflushed writes, as programs see them, while the tree is changed. */
  readonly #seen = new Map<Inode, Pick<Inode, 'mtime' | 'mtimeNs' | 'ctime' | 'ctimeNs'>>()

  get size(): number {
    return this.#of.size
  }

  has(op: Op): boolean {
    return this.#of.has(op)
  }

  /** The program sees it from now on. */
  add(inode: Inode, op: AttributeOp): void {
    const ops = this.#ops.get(inode)
    if (ops) ops.push(op)
    else {
      this.#ops.set(inode, [op])
      inode.pins++
      keep(inode)
    }
    this.#of.set(op, inode)
    lay(inode, op, true)
  }

  /** Before calls are applied: all inodes are as the tree has them. */
  lower(): void {
    for (const inode of this.#ops.keys()) {
      const { xattrs: _, mode, uid, gid, ...times } = inode.decided!
      if (inode.pending) {
        const { mtime, mtimeNs, ctime, ctimeNs } = inode
        this.#seen.set(inode, { mtime, mtimeNs, ctime, ctimeNs })
      }
      Object.assign(inode, { mode, uid, gid }, inode.pending ? {} : times)
      inode.decided = null
    }
  }

  /** The op was applied in its place, or never will be. Between `lower` and `raise`. */
  end(op: Op): void {
    const inode = this.#of.get(op)
    if (!inode) return
    this.#of.delete(op)
    const ops = this.#ops.get(inode)!
    ops.splice(ops.indexOf(op as AttributeOp), 1)
  }

  /** After that: programs see again what they have set. */
  raise(): void {
    for (const [inode, ops] of this.#ops) {
      const seen = this.#seen.get(inode)
      if (ops.length === 0) {
        this.#ops.delete(inode)
        inode.pins--
      } else {
        keep(inode)
        for (const op of ops) lay(inode, op, !seen)
      }
      if (seen) Object.assign(inode, seen)
    }
    this.#seen.clear()
  }
}

function keep(inode: Inode): void {
  const { mode, uid, gid } = inode
  const { mtime, mtimeNs, ctime, ctimeNs } = inode.pending ?? inode
  inode.decided = { mode, uid, gid, mtime, mtimeNs, ctime, ctimeNs, xattrs: new Map() }
}

function lay(inode: Inode, op: AttributeOp, withTimes: boolean): void {
  if (op.mode !== undefined) inode.mode = (inode.mode & S_IFMT) | op.mode
  if (op.type === 'xattr') inode.decided!.xattrs.set(op.name.toString('latin1'), op.value)
  else {
    if (op.uid !== undefined) inode.uid = op.uid
    if (op.gid !== undefined) inode.gid = op.gid
    if (op.atime) [inode.atime, inode.atimeNs] = [op.atime.sec, op.atime.nsec]
    if (op.mtime && withTimes) [inode.mtime, inode.mtimeNs] = [op.mtime.sec, op.mtime.nsec]
  }
  if (withTimes) [inode.ctime, inode.ctimeNs] = [op.ctime.sec, op.ctime.nsec]
}
