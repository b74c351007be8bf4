/** The size and the free space of a file system, in bytes. */
import { statfsSync } from 'node:fs'
import { addon } from './addon.js'

export interface DiskSize {
  totalBytes: number
  /** The bytes that an ordinary user can still write. */
  freeBytes: number
  hasFreeInodes: boolean
}

let blockBytesOf: ((path: Buffer) => number) | undefined

/** Throws the errors of statfs(2). */
export function diskSize(dir: string): DiskSize {
  const disk = statfsSync(dir)
  // The counts are in units of f_frsize, which Node omits. On virtiofs, f_bsize is 256 times as large.
  const reported = (blockBytesOf ??= load())(Buffer.from(dir))
  const unit = reported > 0 ? reported : disk.bsize
  return {
    totalBytes: disk.blocks * unit,
    freeBytes: disk.bavail * unit,
    hasFreeInodes: disk.files === 0 || disk.ffree > 0,
  }
}

function load(): (path: Buffer) => number {
  try {
    return (addon() as { blockBytes: (path: Buffer) => number }).blockBytes
  } catch {
    // There is no addon outside Linux, where f_bsize is the unit.
    return () => 0
  }
}
