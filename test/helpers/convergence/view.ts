/**
 * A device's tree as programs see it: paths, lines and permissions. The checks for loss and exposure know the tree only
 * through this file, which evaluates permissions itself, in the way of the kernel's acl_permission_check.
 */
import { ROOT_INO, type Inode } from '../../../lib/tree/inode.js'
import { ATTRIBUTE, LINE_BYTES } from './calls.js'
import type { Device } from './device.js'
import { bytesOf } from './repacks.js'

/** A set of users, with one bit for each element of USERS. */
export type Users = number

interface User {
  uid: number
  gid: number
}

/** Scripts give files to the users 1 to 9. All files belong to group 0. */
const USERS: User[] = [1, 2, 3, 4, 5, 6, 7, 8, 9, 1000].flatMap((uid) => [0, 1000].map((gid) => ({ uid, gid })))
export const EVERYBODY: Users = 2 ** USERS.length - 1

const [READ, SEARCH] = [4, 1]
const ACL_NAME = Buffer.from('system.posix_acl_access')
const ACL_TAGS = { user: 0x02, owningGroup: 0x04, mask: 0x10, other: 0x20 }

/** One name of a file or folder. */
export interface Named {
  path: string
  /** The same on all devices. */
  id: string
  /** The ids of the folders above it. */
  above: string[]
  /** The users who can search all of those folders. */
  reachedBy: Users
  /** The users whom its own permissions let read the file, or search the folder. */
  admits: Users
  owner: Users
  /** The text of each line, with 0 for a hole. A folder has none. */
  lines: number[]
  isFolder: boolean
  /** Whether it has the extended attribute that scripts set. */
  hasAttribute: boolean
  /** Whether `dfs conflicts` lists it as a copy. */
  isListed: boolean
}

export function namesOf(d: Device): Named[] {
  const all: Named[] = []
  const visit = (inode: Inode, path: string, above: string[], reachedBy: Users): void => {
    const [id, admits] = [d.globalId(inode.ino), admittedTo(d, inode)]
    const owner = usersWho(({ uid }) => uid === inode.uid)
    all.push({
      path,
      id,
      above,
      reachedBy,
      admits,
      owner,
      lines: linesOf(d, inode),
      isFolder: inode.isDir,
      hasAttribute: d.tree.getXattr(inode, ATTRIBUTE) !== undefined,
      isListed: d.tree.rows.conflicts.has(inode.ino),
    })
    const entries: [name: string, ino: number][] = []
    if (inode.isDir) d.tree.list(inode, 0, (name, ino) => entries.push([name.toString(), ino]) > 0)
    for (const [name, ino] of entries) visit(d.tree.get(ino)!, `${path}/${name}`, [...above, id], reachedBy & admits)
  }
  visit(d.tree.get(ROOT_INO)!, '', [], EVERYBODY)
  return all
}

export function linesOf(d: Device, inode: Inode): number[] {
  if (!inode.isFile) return []
  const bytes = Buffer.alloc(inode.size)
  for (const extent of d.tree.rows.allExtents(inode.ino)) bytesOf(d, [extent]).copy(bytes, extent.off)
  return Array.from({ length: inode.size / LINE_BYTES }, (_, line) => bytes[line * LINE_BYTES])
}

export function describeUsers(users: Users): string {
  const { uid, gid } = USERS.findLast((_, i) => users & (1 << i))!
  return `user ${uid} of group ${gid}`
}

/** An owner is always admitted, because it can change the mode. */
export function admittedTo(d: Device, inode: Inode): Users {
  const acl = inode.mode & 0o070 ? d.tree.getXattr(inode, ACL_NAME) : undefined
  const bitsFor = ({ uid, gid }: User): number => {
    if (uid === inode.uid) return READ | SEARCH
    if (!acl) return gid === inode.gid ? inode.mode >> 3 : inode.mode
    const own =
      aclEntry(acl, ACL_TAGS.user, uid) ?? (gid === inode.gid ? aclEntry(acl, ACL_TAGS.owningGroup) : undefined)
    return own === undefined ? aclEntry(acl, ACL_TAGS.other)! : own & aclEntry(acl, ACL_TAGS.mask)!
  }
  return usersWho((user) => (bitsFor(user) & (inode.isDir ? SEARCH : READ)) !== 0)
}

function usersWho(test: (user: User) => boolean): Users {
  return USERS.reduce((users, user, i) => (test(user) ? users | (1 << i) : users), 0)
}

function aclEntry(acl: Buffer, tag: number, id?: number): number | undefined {
  for (let at = 4; at < acl.length; at += 8) {
    const isWanted = acl.readUInt16LE(at) === tag && (id === undefined || acl.readUInt32LE(at + 4) === id)
    if (isWanted) return acl.readUInt16LE(at + 2)
  }
  return undefined
}
