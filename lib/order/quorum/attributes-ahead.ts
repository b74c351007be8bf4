/**
 * Attributes that a program has set but that have no place in the order yet. The program continues meanwhile, and sees
 * the values that it set. The tree's values are kept in Inode.decided, so that the index, and any earlier call that
 * changes the inode, use only those.
 *
 * The outcome of an op never depends on attributes. So only the order in which this device set them is observable, not
 * the time.
 */
import { S_IFMT } from '../../log/fields.js'
import type { Op, SetAttrOp, XattrOp } from '../../log/ops.js'
import type { Inode } from '../../tree/inode.js'

export type AttributeOp = SetAttrOp | XattrOp

/** With this many ops pending, programs have to wait for the outcome. */
export const MAX_AHEAD = 4096

export class AttributesAhead {
  /** The pending ops of each inode, in the order in which they were made. These inodes are pinned. */
  readonly #ops = new Map<Inode, AttributeOp[]>()
  readonly #of = new Map<Op, Inode>()
  /** Saves the visible times of files with unflushed writes between `lower` and `raise`. */
  readonly #seen = new Map<Inode, Pick<Inode, 'mtime' | 'mtimeNs' | 'ctime' | 'ctimeNs'>>()

  get size(): number {
    return this.#of.size
  }

  has(op: Op): boolean {
    return this.#of.has(op)
  }

  /** Makes the op's attributes visible to programs. */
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

  /** Resets all inodes to the tree's values. Call this before calls are applied. */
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

  /** Forgets an op that was applied at its place, or never will be. Call this between `lower` and `raise`. */
  end(op: Op): void {
    const inode = this.#of.get(op)
    if (!inode) return
    this.#of.delete(op)
    const ops = this.#ops.get(inode)!
    ops.splice(ops.indexOf(op as AttributeOp), 1)
  }

  /** Makes the pending attributes visible again. Call this after calls were applied. */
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
