/**
 * The one error class of dfs. Every error that a caller may act on has a stable
 * `code`; the mount maps codes to errno in one table, the command line to one
 * line and an exit code.
 */
import { constants } from 'node:os'

export type DfsErrorCode =
  // the tree and its files: same meaning as the errno of that name
  | 'ENOENT' | 'EEXIST' | 'ENOTDIR' | 'EISDIR' | 'ENOTEMPTY' | 'EINVAL' | 'EXDEV'
  | 'EPERM' | 'EACCES' | 'EFBIG' | 'ENAMETOOLONG' | 'ENOSPC' | 'EIO' | 'EMLINK'
  | 'ELOOP' | 'ENODATA' | 'ERANGE' | 'EOPNOTSUPP' | 'EROFS' | 'EBADF' | 'ENXIO' | 'EINTR' | 'E2BIG' | 'EBUSY'
  // file locks
  | 'EAGAIN' | 'EDEADLK' | 'ENOLCK'
  // the store
  | 'STORE_JOINING' | 'STORE_MISSING' | 'STORE_EXISTS' | 'STORE_LOCKED' | 'STORE_NEWER' | 'STORE_DAMAGED' | 'STORE_STOPPED'
  // copies: a device may have the only one; no device has one
  | 'LAST_COPY' | 'CONTENT_LOST'
  // keys
  | 'KEY_INVALID' | 'KEY_KIND' | 'PASSPHRASE_NEEDED' | 'PASSPHRASE_WRONG'
  // mounting
  | 'FUSE_MISSING' | 'MOUNT_DENIED' | 'MOUNTPOINT_MISSING' | 'MOUNTPOINT_BUSY' | 'NOT_MOUNTED' | 'MOUNT_FAILED'
  // the service
  | 'DAEMON_UNREACHABLE' | 'DAEMON_FAILED' | 'USAGE'
  // systemd: not here, no such unit, or it failed
  | 'SYSTEMD_MISSING' | 'SERVICE_MISSING' | 'SERVICE_FAILED'

export class DfsError extends Error {
  readonly code: DfsErrorCode
  constructor(code: DfsErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options)
    this.name = 'DfsError'
    this.code = code
  }
}

/** Shorthand for the factories below and for rooms that need a rarely used code. */
export function fail(code: DfsErrorCode, message: string, cause?: unknown): DfsError {
  return new DfsError(code, message, cause === undefined ? undefined : { cause })
}

export function isDfsError(e: unknown, code?: DfsErrorCode): e is DfsError {
  return e instanceof DfsError && (code === undefined || e.code === code)
}

/** Why a change is refused with EROFS where a quorum decides. */
export const NO_MAJORITY = 'the drive is read-only because a majority of its voters is unreachable; run dfs status for details'

/** What an error means to a user: a DfsError as it is, a damaged index by its name; undefined for a fault of ours. */
export function understood(e: unknown): DfsError | undefined {
  if (e instanceof DfsError) return e
  const code = (e as { code?: unknown } | null)?.code
  if (typeof code === 'string' && /^SQLITE_(CORRUPT|NOTADB|IOERR)/.test(code)) {
    return fail('STORE_DAMAGED', `the store's index is damaged (${(e as Error).message}); run dfs repair`, e)
  }
  return undefined
}

/** What is looked for; undefined if there is nothing of that name. */
export async function ifThere<T>(looked: Promise<T>): Promise<T | undefined> {
  try {
    return await looked
  } catch (error) {
    if (isDfsError(error, 'ENOENT')) return undefined
    throw error
  }
}

/** The code of a system error, or the text of any other. */
export function codeOf(e: unknown): string {
  const { code, errno } = e as NodeJS.ErrnoException
  // libuv has no name for this one.
  return errno === -constants.errno.EDQUOT ? 'EDQUOT' : code ?? String(e)
}

/** Whether a system error says that the disk is full, or that a quota is used up. */
export function isFullError(e: unknown): boolean {
  return ['ENOSPC', 'EDQUOT'].includes(codeOf(e))
}
