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

/** The permissions of a new file that inherits nothing from its folder. `mode` has no file type. */
export interface Access extends Owner {
  mode: number
  acl: Buffer | undefined
}

type Attributes = Pick<CreateOp, 'mode' | 'uid' | 'gid' | 'time'> & { xattrs?: [Buffer, Buffer][] }

export interface NewInodesHost {
  readonly clock: Clock
  readonly tree: Tree
}

/** `umask` applies unless the parent has a default ACL. With `access`, only the file type is taken from elsewhere. */
export function freshAttributes(
  host: NewInodesHost,
  parent: Inode,
  mode: number,
  umask: number,
  owner: Owner,
  access?: Access,
): Attributes {
  const { tree, clock } = host
  if (access) {
    const exact = { mode: (mode & S_IFMT) | access.mode, uid: access.uid, gid: access.gid, time: clock.now() }
    return access.acl ? { ...exact, xattrs: [[ACL_ACCESS, access.acl]] } : exact
  }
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
