/** Finds the data in a sparse file of the machine. Node has no lseek(2), so this needs the addon. */
import { constants } from 'node:os'
import { addon } from './addon.js'

const SEEK_DATA = 3
const SEEK_HOLE = 4

interface Seeking {
  /** Returns the new offset, or a negated errno. */
  seek(fd: number, offset: number, whence: number): number
}

/**
 * Returns the first range of data at or after `offset`, or undefined if only a hole follows. If the system cannot tell,
 * the range has no end.
 */
export function seekData(fd: number, offset: number): { start: number; end: number } | undefined {
  const start = seek(fd, offset, SEEK_DATA)
  if (start === -constants.errno.ENXIO) return undefined
  const end = start < offset ? start : seek(fd, start, SEEK_HOLE)
  return end > start ? { start, end } : { start: offset, end: Infinity }
}

function seek(fd: number, offset: number, whence: number): number {
  try {
    return (addon() as Seeking).seek(fd, offset, whence)
  } catch {
    return -constants.errno.ENOSYS
  }
}
