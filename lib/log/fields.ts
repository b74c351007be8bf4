/** Fields of ops that programs give: names and modes, and which of them an op may hold. */
import type { DfsErrorCode } from '../errors.js'
import { MAX_NAME_BYTES } from '../limits.js'

/** File types within st_mode, inode(7). */
export const S_IFMT = 0o170000, S_IFDIR = 0o040000, S_IFREG = 0o100000, S_IFLNK = 0o120000,
  S_IFIFO = 0o010000, S_IFSOCK = 0o140000, S_IFCHR = 0o020000, S_IFBLK = 0o060000

export const MAX_U32 = 2 ** 32 - 1
const FILE_TYPES = new Set([S_IFREG, S_IFDIR, S_IFLNK, S_IFIFO, S_IFSOCK, S_IFCHR, S_IFBLK])
const NUL = 0
const SLASH = 47
const DOT = 46

/** '' if a field can be written and read back; else the error that the caller gets. */
export type Fault = '' | DfsErrorCode

/** ENAMETOOLONG, or EINVAL for what no program could ask a kernel for. */
export function nameFault(name: Buffer): Fault {
  if (name.length > MAX_NAME_BYTES) return 'ENAMETOOLONG'
  const isDots = name[0] === DOT && (name.length === 1 || (name.length === 2 && name[1] === DOT))
  for (let i = 0; i < name.length; i++) if (name[i] === SLASH || name[i] === NUL) return 'EINVAL'
  return name.length === 0 || isDots ? 'EINVAL' : ''
}

/** As st_mode: a file type that there is, and permissions. */
export function isMode(mode: number): boolean {
  return isWithin(mode, 0o177777) && FILE_TYPES.has(mode & S_IFMT)
}

export function isWithin(n: number, max: number): boolean { return Number.isInteger(n) && n >= 0 && n <= max }
