/**
 * Works out how to keep contents private when dfs puts them under other permissions: into another file, or below other
 * folders. Nobody who could not read them may be able to afterwards. Where that cannot be expressed exactly, fewer people
 * get access. Write permissions are lowered only together with the permission to read.
 */
import { S_IFDIR, S_IFMT } from '../log/fields.js'
import { chmodAcl, parseAcl } from './acl.js'

export interface Permissions {
  /** Including the type. */
  readonly mode: number
  readonly uid: number
  readonly gid: number
  /** The access ACL. */
  readonly acl?: Buffer | undefined
}

const [READ, WRITE, SEARCH] = [4, 2, 1]
/** Multiplies the bits of one class into those of the group and the others. */
const BOTH_CLASSES = 0o11
const ACL_OWNER = 0x01
/** Closes a file or folder to everybody but its owner. */
export const ALL_READERS = (READ | SEARCH) * BOTH_CLASSES

const isFolder = (mode: number): boolean => (mode & S_IFMT) === S_IFDIR

/** The bits of the group and the others that give access to the contents of a file or folder of this type. */
export function readingBits(mode: number): number {
  return isFolder(mode) ? ALL_READERS : READ * BOTH_CLASSES
}

/** `mode` without the `closed` bits, and without the bits that make no sense without them. */
export function closing(mode: number, closed: number): number {
  for (const shift of [0, 3]) {
    const bits = ((closed & readingBits(mode)) >> shift) & 7
    if (bits !== 0) mode &= ~((isFolder(mode) ? bits | WRITE : 7) << shift)
  }
  return mode
}

/** The bits that `subject` must not have if it gets the contents of `source`, which is of the same type. */
export function closedBy(subject: Permissions, source: Permissions): number {
  return readingBits(subject.mode) & ~allowedBy(subject, source)
}

/**
 * The bits that `subject` must not have if it was below the folders `left`, and is going to be below `entered`. Each list may
 * include the folders that both have.
 */
export function closedByFolders(
  subject: Permissions,
  left: Iterable<Permissions>,
  entered: readonly Permissions[],
): number {
  let closed = 0
  for (const folder of left) {
    const barred = (other: Permissions): number => (SEARCH * BOTH_CLASSES) & ~allowedBy(other, folder)
    const isReplaced = entered.some((other) => (other.mode & barred(other)) === 0 && !letsOwnerIn(other, folder))
    if (!isReplaced) closed |= barred(subject) * (READ | SEARCH)
  }
  return closed & readingBits(subject.mode)
}

/** The mode for a file or folder that takes the place of `other` too. A file stays executable if either was. */
export function modeForBoth(kept: Permissions, other: Permissions): number {
  const executable = isFolder(kept.mode) ? 0 : other.mode & 0o111 & (kept.mode >> 2)
  return closing(kept.mode | executable, closedBy(kept, other))
}

/** Whether the owner of `subject` may have had no access to `source`. No mode keeps an owner out. */
export function letsOwnerIn(subject: Permissions, source: Permissions): boolean {
  const needed = readingBits(source.mode) & 7
  return subject.uid !== source.uid && subject.uid !== 0 && (leastAccess(source) & needed) !== needed
}

/** The permissions that `source` gives to all users in the group class of `subject`, and to all in its class of others. */
function allowedBy(subject: Permissions, source: Permissions): number {
  const entriesOf = ({ acl }: Permissions): Buffer => (acl ? chmodAcl(acl, 0) : Buffer.alloc(0))
  const hasSameClasses = subject.gid === source.gid && entriesOf(subject).equals(entriesOf(source))
  return hasSameClasses ? source.mode & 0o77 : leastAccess(source) * BOTH_CLASSES
}

/** The permissions that every user has. */
function leastAccess({ mode, acl }: Permissions): number {
  const entries = acl ? (parseAcl(acl) ?? [{ tag: 0, perm: 0 }]) : []
  return entries.reduce((bits, { tag, perm }) => (tag === ACL_OWNER ? bits : bits & perm), mode & (mode >> 3) & 7)
}

/** Stands for a folder whose permissions are not known. Whatever has been in it stays private. */
export const PRIVATE_FOLDER: Permissions = { mode: S_IFDIR | 0o700, uid: 0, gid: 0 }
