/** Describes the file or folder that `TreeWriter` recreates. It may come from this tree, the history or another index. */
import type { Time } from '../../clock.js'
import { fail } from '../../errors.js'
import type { Source } from '../../log/facts.js'
import type { ChunkRef, LocalChunk } from '../../log/ops.js'
import { ACL_ACCESS, ACL_DEFAULT } from '../acl.js'
import { ROOT_INO, type Inode } from '../inode.js'
import type { Permissions } from '../permissions.js'
import type { Extent } from '../rows.js'
import { isReservedXattr, Settings } from '../settings.js'
import type { Tree } from '../tree.js'

export type Xattr = [name: Buffer, value: Buffer]

export interface Original {
  /** Including the type. */
  readonly mode: number
  readonly uid: number
  readonly gid: number
  readonly rdev: number
  readonly mtime: Time
  /** Including the ACLs. */
  readonly xattrs: readonly Xattr[]
  readonly target?: Buffer | undefined
  /** The folders that were above it. Its copy is closed to all whom they kept out. */
  readonly left: readonly Permissions[]
  /** Set if it may have several names. A writer makes one copy for each key, and links that. */
  readonly linkKey?: number | undefined
  /** Recorded in the op that creates the copy. */
  readonly source?: Source | undefined
}

export interface Content {
  readonly size: number
  readonly mtime: Time
  readonly extents: Extent[]
  chunk(num: number): ChunkRef
  /** Called before each op that refers to the chunks. It may throw. */
  verify?(): void
}

export interface AttributeReader {
  xattrs(inode: Inode): Xattr[]
  readlink(inode: Inode): Buffer
}

export interface OriginalOptions {
  /** Include dfs's own attributes, such as the mark of a snapshot. They belong only on a copy that replaces the original. */
  keepsMarks?: boolean
}

export function originalOf(
  from: Tree | AttributeReader,
  inode: Inode,
  left: readonly Permissions[],
  { keepsMarks = false }: OriginalOptions = {},
): Original {
  const { ino, mode, uid, gid, rdev } = inode
  // A folder keeps its replication factor, so that its files keep their number of copies.
  const isKept = ([name]: Xattr): boolean =>
    !isReservedXattr(name) || (ino !== ROOT_INO && (keepsMarks || name.equals(Settings.REPLICATION)))
  return {
    mode,
    uid,
    gid,
    rdev,
    mtime: { sec: inode.mtime, nsec: inode.mtimeNs },
    xattrs: ('xattrs' in from ? from.xattrs(inode) : xattrsOf(from, inode)).filter(isKept),
    target: inode.isLink ? from.readlink(inode) : undefined,
    left,
    // A removed file no longer tells how many names it had.
    linkKey: inode.isDir || inode.nlink === 1 ? undefined : ino,
  }
}

export function isAcl([name]: Xattr): boolean {
  return name.equals(ACL_ACCESS) || name.equals(ACL_DEFAULT)
}

export function xattrsOf(tree: Tree, inode: Inode): Xattr[] {
  return tree.xattrNames(inode).map((name) => [name, tree.getXattr(inode, name)!])
}

/** The content that the tree has for a file, which is the last one if the file has been removed. */
export function contentOf(tree: Tree, file: Inode): Content {
  const { size, mtime, mtimeNs } = file.stored
  return { size, mtime: { sec: mtime, nsec: mtimeNs }, extents: tree.rows.allExtents(file.ino), chunk: chunksIn(tree) }
}

/** Looks up the chunks of this tree's extents. The result throws EIO for one that is not in the index. */
export function chunksIn(tree: Tree): (num: number) => LocalChunk {
  return (num) => {
    const known = tree.rows.chunks.identity(num)
    if (!known) throw fail('EIO', `chunk ${num} is not in the index; run dfs fsck`)
    return { ...known, num, seg: 0, off: 0 }
  }
}
