/** Reads the permissions of inodes in a tree, and compares them by the rules of permissions.ts. */
import { ACL_ACCESS, chmodAcl } from './acl.js'
import { ROOT_INO, S_IFMT, type Inode } from './inode.js'
import { closedBy, closedByFolders, type Permissions } from './permissions.js'

export interface PermissionsTree {
  get(ino: number): Inode | undefined
  getXattr(inode: Inode, name: Buffer): Buffer | undefined
}

interface ChangedTree extends PermissionsTree {
  readonly rows: { touch(inode: Inode): void }
  putXattr(inode: Inode, name: Buffer, value: Buffer): void
}

export function permissionsOf(tree: PermissionsTree, inode: Inode): Permissions {
  const { mode, uid, gid } = inode
  return { mode, uid, gid, acl: tree.getXattr(inode, ACL_ACCESS) }
}

/** The permissions of a folder, and of those above it. */
export function foldersFrom(tree: PermissionsTree, ino: number): Permissions[] {
  const folders = new Set<Inode>()
  for (let at = tree.get(ino); at && !folders.has(at); at = at.ino === ROOT_INO ? undefined : tree.get(at.parent))
    folders.add(at)
  return [...folders].map((folder) => permissionsOf(tree, folder))
}

interface NamedTree extends PermissionsTree {
  readonly rows: { namesOf(inode: Inode): readonly { parent: number }[] }
}

/** The permissions of the folders above an inode. The `parent` of a file may be that of a hard link that is gone. */
export function foldersAbove(tree: NamedTree, inode: Inode): Permissions[] {
  const name = inode.isDir || inode.nlink !== 1 ? undefined : tree.rows.namesOf(inode).at(0)
  return foldersFrom(tree, (name ?? inode).parent)
}

/** The bits that `subject` must lose, so that none of its names admits a user whom all names of `source` keep out. */
export function closedLike(sourceTree: NamedTree, source: Inode, tree: NamedTree, subject: Inode): number {
  const waysTo = (within: NamedTree, inode: Inode): Permissions[][] =>
    inode.isDir || inode.nlink < 2
      ? [foldersAbove(within, inode)]
      : within.rows.namesOf(inode).map(({ parent }) => foldersFrom(within, parent))
  const [permissions, formerWays] = [permissionsOf(tree, subject), waysTo(sourceTree, source)]
  let closed = closedBy(permissions, permissionsOf(sourceTree, source))
  for (const way of waysTo(tree, subject))
    closed |= formerWays.reduce((bits, former) => bits & closedByFolders(permissions, former, way), -1)
  return closed
}

/** The kernel checks the ACL instead of the mode, so both must agree. */
export function setMode(tree: ChangedTree, inode: Inode, mode: number): void {
  tree.rows.touch(inode)
  inode.mode = (inode.mode & S_IFMT) | (mode & 0o7777)
  const acl = tree.getXattr(inode, ACL_ACCESS)
  const matching = acl && chmodAcl(acl, mode)
  if (matching && !matching.equals(acl)) tree.putXattr(inode, ACL_ACCESS, matching)
}
