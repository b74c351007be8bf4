/**
 * Applies a change of mode, owner or ACL that has `formerMode` (docs/internals/merging.md, "Permissions"). It does not undo
 * a restriction that its device had not seen. It reads only the inode and its named copies, and records all of them as
 * changed, so it needs no horizon.
 */
import type { SetAttrOp, XattrOp } from '../../log/ops.js'
import type { SeenPermissions } from '../../log/rules.js'
import { blake3 } from '../../util/blake3.js'
import { ACL_ACCESS, aclMode, chmodAcl } from '../acl.js'
import { ALL_READERS, closedBy, closing, readingBits, type Permissions } from '../permissions.js'
import { isCopyNumber } from './numbers.js'
import { ceilingOf, withCeiling } from './privacy.js'
import type { MergeInode, MergeState, Outcome } from './state.js'

const ROOT_UID = 0

export function changesPermissions(op: SetAttrOp | XattrOp): boolean {
  return op.type === 'xattr' ? op.name.equals(ACL_ACCESS) : (op.mode ?? op.uid ?? op.gid) !== undefined
}

/** Identifies the entries of an ACL, leaving out the bits that the mode shows. It is 0 only if there is no ACL. */
export function aclDigest(acl: Buffer | undefined): number {
  return acl ? blake3(chmodAcl(acl, 0)).readUInt32LE(0) || 1 : 0
}

export function seenPermissions({ mode, uid, gid, acl }: Permissions): SeenPermissions {
  return { mode: mode & 0o777, uid, gid, acl: aclDigest(acl) }
}

/** `apply` makes a change as it is. */
export function mergePermissions<Op extends SetAttrOp | XattrOp>(
  state: MergeState,
  op: Op,
  apply: (op: Op) => void,
): Outcome {
  const inode = state.get(op.ino)
  if (!inode) return 'ENOENT'
  const formerMode = op.formerMode!
  const wanted = op.mode ?? (op.type === 'xattr' && op.value ? aclMode(op.value)?.bits : undefined)
  const present = state.permissionsOf(inode)
  let closed = formerMode & ~inode.mode
  // An op that names an alias was made without knowledge of the files in the other folder.
  const ceiling = op.ino === inode.ino ? 0 : ceilingOf(inode)
  if (ceiling !== 0 && changesClasses(state, inode, op)) {
    state.touch(inode)
    inode.flags = withCeiling(inode.flags, ALL_READERS)
    // The folder has the files of two owners, and no mode keeps an owner out.
    const uid = op.type === 'setattr' && (op.uid ?? inode.uid) !== inode.uid ? ROOT_UID : undefined
    if (op.type === 'setattr') apply({ ...op, uid, gid: undefined })
    closed = ALL_READERS
  } else apply(op)
  // The op has replaced an ACL that its device had not seen, and that may have shut somebody out.
  // Two copies of one folder set the same ACL, and there the ceiling protects the other's files.
  const isSameCopy =
    op.rules &&
    op.type === 'xattr' &&
    op.ino !== inode.ino &&
    aclDigest(op.value ?? undefined) === aclDigest(present.acl)
  if (op.type === 'xattr' && !isSameCopy && aclDigest(present.acl) !== (op.formerAcl ?? 0))
    closed |= closedBy(state.permissionsOf(inode), present)
  state.setMode(inode, closing(inode.mode, closed | ceiling))

  // An earlier version may have moved into a copy before its author made the file private.
  const removed = formerMode & ~(wanted ?? formerMode) & readingBits(inode.mode)
  for (const copy of removed !== 0 && inode.nlink > 0 ? state.conflictsOf(inode.ino) : [])
    if (isCopyNumber(copy.ino)) state.setMode(copy, closing(copy.mode, removed))
  return ''
}

/** Whether the op changes which users the bits of the mode apply to. */
function changesClasses(state: MergeState, inode: MergeInode, op: SetAttrOp | XattrOp): boolean {
  if (op.type === 'setattr') return (op.uid ?? inode.uid) !== inode.uid || (op.gid ?? inode.gid) !== inode.gid
  const entriesOf = (acl: Buffer | null | undefined): Buffer => (acl ? chmodAcl(acl, 0) : Buffer.alloc(0))
  return !entriesOf(op.value).equals(entriesOf(state.permissionsOf(inode).acl))
}
