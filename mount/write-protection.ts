/**
 * Keeps a user's programs from creating files in a mount point while the drive is away. The owner's write permission is
 * exchanged for the sticky bit, which tells such a folder from one that the user has made read-only. Nothing here throws:
 * the folder may belong to another user, or be on a file system without permissions.
 */
import { chmodSync, constants, statSync } from 'node:fs'
import { orElse } from '../lib/util/processes.js'

const STICKY = 0o1000
const BITS = STICKY | constants.S_IWUSR

/** Does nothing for root, whom permissions do not stop. */
export function protectFolder(path: string): void {
  if (process.geteuid!() !== 0) exchange(path, constants.S_IWUSR)
}

/** Returns whether the folder was protected. */
export function unprotectFolder(path: string): boolean {
  return exchange(path, STICKY)
}

export function isProtectedFolder(path: string): boolean {
  return orElse(false, () => (statSync(path).mode & BITS) === STICKY)
}

function exchange(path: string, from: number): boolean {
  return orElse(false, () => {
    const { mode } = statSync(path)
    if ((mode & BITS) !== from) return false
    chmodSync(path, (mode ^ BITS) & 0o7777)
    return true
  })
}
