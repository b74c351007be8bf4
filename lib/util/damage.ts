/**
 * Decides which failed reads mean that stored data is damaged: it fails authentication, it is gone, or the disk reports
 * an error. Any other failure, such as a closed thread pool or too many open files, says nothing about the data.
 */
import { codeOf, DfsError, fail } from '../errors.js'

const DISK_CODES = ['EIO', 'ENOENT', 'ENODATA']
/** EBADMSG and EUCLEAN, with which Linux file systems report corruption. Node has no names for them. */
const DISK_ERRNOS = [-74, -117]

class Damage extends DfsError {}

/** An EIO for which `isDamage` is true. */
export function damageError(message: string, cause?: unknown): DfsError {
  return new Damage('EIO', message, cause === undefined ? undefined : { cause })
}

/** Whether the chunk that was being read may be marked as damaged. */
export function isDamage(error: unknown): boolean {
  return error instanceof Damage
}

/** Whether the error of a system call on a segment file means damage. */
export function isDiskDamage(error: unknown): boolean {
  return DISK_CODES.includes(codeOf(error)) || DISK_ERRNOS.includes((error as NodeJS.ErrnoException).errno ?? 0)
}

/** Turns the error of a system call on a segment file into an EIO. */
export function readFailure(what: string, cause: unknown): DfsError {
  const message = `${what} (${codeOf(cause)})`
  return isDiskDamage(cause) ? damageError(message, cause) : fail('EIO', message, cause)
}
