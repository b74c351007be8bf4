/** The attributes of a new inode. */
import { type CreateOp } from '../log/ops.js'
import { ACL_ACCESS, ACL_DEFAULT, inherit } from '../tree/acl.js'
import { Inode, S_IFDIR, S_IFLNK, S_IFMT, S_ISGID } from '../tree/inode.js'
import type { Clock } from '../clock.js'
import type { Tree } from '../tree/tree.js'

export interface Owner {
  uid: number
  gid: number
}

export interface NewInodesHost {
  readonly clock: Clock
  readonly tree: Tree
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
