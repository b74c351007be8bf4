/** Works out the attributes that the copy of an original gets. */
import { S_IFLNK, S_IFMT } from '../../log/fields.js'
import { ACL_ACCESS, aclMode, chmodAcl } from '../acl.js'
import { S_ISGID, S_ISUID } from '../inode.js'
import { ALL_READERS, closedByFolders, closing, type Permissions } from '../permissions.js'
import { isReservedXattr } from '../settings.js'
import { isAcl, type Original, type Xattr } from './original.js'

const EXECUTE_BITS = 0o111

/** All the ways in which a caller can ask for a copy that differs from its original. */
export interface Exceptions {
  /** A thief may have made the original, so drop setuid, setgid, and all extended attributes but valid ACLs and `user.*`. */
  dropsPrivileges?: boolean
  /** Nobody may execute the copy. */
  dropsExecute?: boolean
  /** Only the owner may read the copy, because the folders that were above the original are not known. */
  isPrivate?: boolean
}

export interface Attributes {
  mode: number
  /** The ACLs come first. */
  xattrs: Xattr[]
}

/** `entered` gives the folders above the copy. */
export function attributesFor(original: Original, entered: () => Permissions[], exceptions: Exceptions): Attributes {
  const { dropsPrivileges, dropsExecute, isPrivate } = exceptions
  const kept = dropsPrivileges ? original.xattrs.filter(isHarmless) : original.xattrs
  const xattrs = [...kept.filter(isAcl), ...kept.filter((xattr) => !isAcl(xattr))]
  if ((original.mode & S_IFMT) === S_IFLNK) return { mode: original.mode, xattrs }

  const acl = xattrs.find(([name]) => name.equals(ACL_ACCESS))
  const permissions = { mode: original.mode, uid: original.uid, gid: original.gid, acl: acl?.[1] }
  const closed = isPrivate
    ? ALL_READERS
    : original.left.length > 0
      ? closedByFolders(permissions, original.left, entered())
      : 0
  let mode = original.mode & closed ? closing(original.mode, closed) : original.mode
  if (dropsPrivileges) mode &= ~(S_ISUID | S_ISGID)
  if (dropsExecute) mode &= ~EXECUTE_BITS
  // The kernel checks the ACL instead of the mode, so both must agree.
  return { mode, xattrs: xattrs.map((xattr) => (xattr === acl ? [ACL_ACCESS, chmodAcl(acl[1], mode)] : xattr)) }
}

function isHarmless(xattr: Xattr): boolean {
  const [name, value] = xattr
  if (isAcl(xattr)) return aclMode(value) !== undefined
  return name.toString('latin1').startsWith('user.') && !isReservedXattr(name)
}
