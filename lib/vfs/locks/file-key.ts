/** How devices name a file to each other when they lock it, and which lock modes are compatible. */
import { createHash } from 'node:crypto'
import type { LockMode } from './mount-locks.js'

/** A file's two identities, as latin1. Two devices that create a lock file concurrently agree only on the name. */
export interface FileKey {
  name: string
  inode: string
}

/** The length of an inode's global id. Other devices refuse a lock key whose `inode` has a different length. */
export const GLOBAL_ID_BYTES = 24

/** Takes the place of an inode's id in the key of a name that need not have a file. */
export function idOfName(name: Buffer): string {
  return createHash('sha256').update(name).digest().toString('latin1', 0, GLOBAL_ID_BYTES)
}

export function isSame(a: FileKey, b: FileKey): boolean {
  return a.name === b.name || a.inode === b.inode
}

export function bytesOf({ name, inode }: FileKey): { name: Buffer; inode: Buffer } {
  return { name: Buffer.from(name, 'latin1'), inode: Buffer.from(inode, 'latin1') }
}

export function fileKeyOf({ name, inode }: { name: Buffer; inode: Buffer }): FileKey {
  return { name: name.toString('latin1'), inode: inode.toString('latin1') }
}

export function includes(held: LockMode | undefined, wanted: LockMode): boolean {
  return held === 'write' || held === wanted
}

export function excludes(held: LockMode | undefined, wanted: LockMode): boolean {
  return held !== undefined && (held === 'write' || wanted === 'write')
}
