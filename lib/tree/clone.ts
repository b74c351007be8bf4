/** Private clones of a file, which stand-ins and views show in its place. */
import type { Time } from '../clock.js'
import type { Inode } from './inode.js'
import type { Extent } from './rows.js'
import type { Tree } from './tree.js'

export interface CloneContent {
  size: number
  mtime: Time
  /** They must end at or before `size`. */
  extents: Iterable<Extent>
}

/** Creates an inode without a name, known to this device alone, with the attributes of `like` and this content. */
export function cloneUnlinked(
  { tree, journal }: { tree: Tree; journal: { spareIno(): number; touched(): void } },
  like: Inode,
  { size, mtime, extents }: CloneContent,
): Inode {
  const { mode, uid, gid } = like
  const clone = tree.createUnlinked({ ino: journal.spareIno(), mode, uid, gid, rdev: 0, time: mtime })
  tree.rows.touch(clone)
  clone.size = size
  for (const { off, len, chunk, coff } of extents) tree.rows.addExtent(clone, off, len, chunk, coff)
  copyAttributes(tree, like, clone)
  journal.touched()
  return clone
}

/** Gives a clone the owner, mode, ACL and other extended attributes of `like`. Returns whether that changed it. */
export function copyAttributes(tree: Tree, like: Inode, clone: Inode): boolean {
  const { mode, uid, gid } = like
  const differing = [...tree.xattrNames(like), ...tree.xattrNames(clone)].filter((name) => {
    const [wanted, actual] = [tree.getXattr(like, name), tree.getXattr(clone, name)]
    return !wanted || !actual?.equals(wanted)
  })
  if (differing.length === 0 && clone.mode === mode && clone.uid === uid && clone.gid === gid) return false
  tree.rows.touch(clone)
  Object.assign(clone, { mode, uid, gid })
  for (const name of differing) {
    const value = tree.getXattr(like, name)
    if (value) tree.putXattr(clone, name, value)
    else tree.rows.setXattr(clone.ino, tree.xattrKey(clone, name), null)
  }
  return true
}
