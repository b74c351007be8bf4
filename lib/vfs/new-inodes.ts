/** The attributes of a new inode, and the ops that make an unnamed one known to other devices. */
import { MAX_CREATE_XATTRS } from '../limits.js'
import { type CreateOp, type Op } from '../log/ops.js'
import { type ChunkTable } from '../store/chunk-table.js'
import { ACL_ACCESS, ACL_DEFAULT, inherit } from '../tree/acl.js'
import { Inode, S_IFDIR, S_IFLNK, S_IFMT, S_ISGID } from '../tree/inode.js'
import type { LocalChunk } from '../log/ops.js'
import { wholeContent } from '../tree/clone-content.js'
import type { Clock } from '../clock.js'
import type { Journal } from '../log/journal.js'
import type { Tree } from '../tree/tree.js'

export interface Owner {
  uid: number
  gid: number
}

export interface NewInodesHost {
  readonly clock: Clock
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly journal: Journal
}

/** `umask` applies unless the parent has a default ACL. */
export function freshAttributes(
  host: NewInodesHost,
  parent: Inode,
  mode: number,
  umask: number,
  owner: Owner,
): Pick<CreateOp, 'mode' | 'uid' | 'gid' | 'time'> & { xattrs?: [Buffer, Buffer][] } {
  const { tree, clock } = host
  const dir = (mode & S_IFMT) === S_IFDIR
  const xattrs: [Buffer, Buffer][] = []
  const inherited = (mode & S_IFMT) !== S_IFLNK ? tree.getXattr(parent, ACL_DEFAULT) : undefined
  if (inherited) {
    const acl = inherit(inherited, mode)
    mode = acl.mode
    if (acl.access) xattrs.push([ACL_ACCESS, acl.access])
    if (dir) xattrs.push([ACL_DEFAULT, inherited])
  } else {
    mode &= ~umask
  }
  let { gid } = owner
  if (parent.mode & S_ISGID) {
    gid = parent.gid
    if (dir) mode |= S_ISGID
  }
  const { uid } = owner
  const time = clock.now()
  return xattrs.length ? { mode, uid, gid, time, xattrs } : { mode, uid, gid, time }
}

/** The ops that make a formerly unnamed inode known to other devices. */
export function* opsIntroducing(host: NewInodesHost, inode: Inode, parent: number, name: Buffer): Generator<Op> {
  const { tree, chunks, journal } = host
  const xattrs = tree.xattrNames(inode).map((n): [Buffer, Buffer] => [n, tree.getXattr(inode, n)!])
  const ctime = { sec: inode.ctime, nsec: inode.ctimeNs }
  const mtime = { sec: inode.mtime, nsec: inode.mtimeNs }
  const { ino } = inode
  let id = journal.newOpId()
  const made = xattrs.splice(0, MAX_CREATE_XATTRS)
  yield {
    type: 'create',
    parent,
    name,
    ino,
    mode: inode.mode,
    uid: inode.uid,
    gid: inode.gid,
    rdev: inode.rdev,
    time: ctime,
    ...(made.length ? { xattrs: made } : {}),
  }
  for (const [name, value] of xattrs) {
    id++
    yield { type: 'xattr', ino, name, value, ctime }
  }
  const size = inode.pending?.size ?? inode.size
  // The content written so far takes the id of the op that announces it as its version.
  tree.rows.touch(inode)
  inode.version = 0
  if (size === 0) {
    if (mtime.sec !== ctime.sec || mtime.nsec !== ctime.nsec) yield { type: 'setattr', ino, mtime, ctime }
    return
  }
  const chunk = (num: number): LocalChunk => ({ ...chunks.identity(num)!, num, seg: 0, off: 0 })
  for (const op of wholeContent({
    ino,
    base: () => inode.version,
    size,
    extents: tree.rows.allExtents(ino),
    chunk,
    mtime,
    ctime,
  })) {
    inode.version = ++id
    yield op
  }
}
