/** The ops that make a file without a name known to other devices. */
import { MAX_CREATE_XATTRS } from '../limits.js'
import type { Facts } from '../log/facts.js'
import type { FactualOp, LocalChunk, Op } from '../log/ops.js'
import { wholeContent } from './clone-content.js'
import { conflictName } from './conflict-name.js'
import { authorOf, ROOT_INO, type Inode } from './inode.js'
import { setMode } from './inode-permissions.js'
import { ALL_READERS, closing } from './permissions.js'
import type { Outcome, Tree } from './tree.js'

/** A free name for a removed file that comes back: its last one if possible, and in the root if its folder is gone. */
export function formerPlace(tree: Tree, inode: Inode): { parent: number; name: Buffer } {
  const grave = tree.rows.orphan(inode.ino)!
  const former = tree.get(grave.parent)
  const dir = former && former.nlink > 0 ? former : tree.get(ROOT_INO)!
  const name = tree.openName(grave.key, grave.name)
  const isTaken = (wanted: Buffer): boolean => tree.lookup(dir, wanted) !== 0
  const author = tree.rows.author(authorOf(inode))
  return { parent: dir.ino, name: isTaken(name) ? conflictName(name, author, inode.mtime, isTaken) : name }
}

/** Makes a removed file private if its folder is gone, because that folder may have kept others from reading it. */
export function closeWithoutFolder(tree: Tree, inode: Inode): Outcome {
  if (!tree.get(tree.rows.orphan(inode.ino)!.parent)?.nlink) setMode(tree, inode, closing(inode.mode, ALL_READERS))
  return ''
}

/** `id` is the id that the first op will get. That op gets the `facts`, and all get their reason. `isClosed`: nobody is still writing the file. */
export function* opsIntroducing(
  tree: Tree,
  inode: Inode,
  parent: number,
  name: Buffer,
  id: number,
  facts?: Facts,
  isClosed = true,
): Generator<Op> {
  const { chunks } = tree.rows
  const xattrs = tree.xattrNames(inode).map((n): [Buffer, Buffer] => [n, tree.getXattr(inode, n)!])
  const ctime = { sec: inode.ctime, nsec: inode.ctimeNs }
  const mtime = { sec: inode.mtime, nsec: inode.mtimeNs }
  const { ino } = inode
  const size = inode.pending?.size ?? inode.size
  if (isClosed && inode.isFile && size === 0) facts = { ...facts, isClosed }
  const marked = (op: FactualOp): FactualOp =>
    facts?.reason ? { ...op, facts: { ...op.facts, reason: facts.reason } } : op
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
    ...(inode.isLink ? { target: tree.readlink(inode) } : {}),
    ...(made.length ? { xattrs: made } : {}),
    ...(facts && { facts }),
  }
  for (const [name, value] of xattrs) {
    id++
    yield marked({ type: 'xattr', ino, name, value, ctime })
  }
  // The content written so far takes the id of the op that announces it as its version.
  tree.rows.touch(inode)
  inode.version = 0
  if (size === 0 || !inode.isFile) {
    if (mtime.sec !== ctime.sec || mtime.nsec !== ctime.nsec) yield marked({ type: 'setattr', ino, mtime, ctime })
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
    yield marked(isClosed ? op : { ...op, facts: undefined })
  }
}
