/** The size and the free space of a file system, in bytes. */
import { statfsSync } from 'node:fs'

export interface DiskSize {
  totalBytes: number
  /** The bytes that an ordinary user can still write. */
  freeBytes: number
  hasFreeInodes: boolean
}

/** Throws the errors of statfs(2). */
export function diskSize(dir: string): DiskSize {
  // The counts are in units of `frsize`. On virtiofs, `bsize` is 256 times as large.
  const { frsize, blocks, bavail, files, ffree } = statfsSync(dir)
  return { totalBytes: blocks * frsize, freeBytes: bavail * frsize, hasFreeInodes: files === 0 || ffree > 0 }
}
