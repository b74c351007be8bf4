/** Extended attributes as programs on a mount see them. */
import type { Inode } from '../lib/tree/inode.js'
import { isReservedXattr } from '../lib/tree/settings.js'
import type { Tree } from '../lib/tree/tree.js'
import { startsWith } from '../lib/util/short-bytes.js'
import { isXattrName } from '../lib/vfs/path-api.js'
import * as E from './errno.js'
import { isRoot } from './groups.js'
import type { Caller, Errno } from './operations.js'

const TRUSTED = Buffer.from('trusted.')
const NUL = Buffer.from([0])

export function storedXattr(tree: Tree, inode: Inode, name: Buffer): Buffer | Errno {
  return isXattrName(name) ? (tree.getXattr(inode, name) ?? E.ENODATA) : unknownName(name)
}

/** The reply to listxattr(2). */
export function xattrList(tree: Tree, inode: Inode, caller: Caller): Buffer {
  const isShown = (name: Buffer): boolean => !isReservedXattr(name) && (isRoot(caller) || !startsWith(name, TRUSTED))
  return Buffer.concat(tree.xattrNames(inode).flatMap((name) => (isShown(name) ? [name, NUL] : [])))
}

/** A prefix with nothing behind it is EINVAL (fs/xattr.c, xattr_resolve_name). */
export function unknownName(name: Buffer): Errno {
  return /^(user|trusted|security)\.$/.test(name.toString('latin1')) ? E.EINVAL : E.ENOTSUP
}
