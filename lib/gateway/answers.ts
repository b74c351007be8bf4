/** Maps errors to HTTP responses, and converts names and paths to and from JSON. */
import type { Dirent, DriveApi, Path, Stats } from '../api.js'
import { fail, type DfsErrorCode, understood } from '../errors.js'
import { join } from '../transfer/host.js'
import { nameFields } from '../util/names.js'
import { encodePath } from './address.js'
import { isForLackOfMajority } from './writable.js'

const STATUS: Partial<Record<DfsErrorCode, number>> = {
  USAGE: 400,
  EINVAL: 400,
  ENAMETOOLONG: 400,
  E2BIG: 413,
  EFBIG: 413,
  EACCES: 403,
  EPERM: 403,
  EROFS: 403,
  KEY_KIND: 403,
  ENOENT: 404,
  ENODATA: 404,
  EEXIST: 409,
  ENOTDIR: 409,
  EISDIR: 409,
  ENOTEMPTY: 409,
  ELOOP: 409,
  EXDEV: 409,
  EBUSY: 409,
  EMLINK: 409,
  EOPNOTSUPP: 409,
  LAST_COPY: 409,
  CONTENT_LOST: 409,
  EAGAIN: 503,
  ENOLCK: 503,
  DAEMON_UNREACHABLE: 503,
  STORE_JOINING: 503,
  STORE_STOPPED: 503,
  ENOSPC: 507,
}

export interface Failure {
  code: string
  message: string
}

/** The response to an internal error. Clients get no details. */
export const FAULT: Failure = {
  code: 'DAEMON_FAILED',
  message: 'internal error in the daemon; see daemon.log in the store for details',
}

/** Returns undefined for an internal error. */
export function failureOf(error: unknown, drive: DriveApi): { status: number; body: Failure } | undefined {
  const known = understood(error)
  if (!known) return undefined
  const status = isForLackOfMajority(known, drive) ? 503 : (STATUS[known.code] ?? 500)
  return { status, body: { code: known.code, message: known.message } }
}

/** The inverse of `pathFields`: reads a path from the client's `path` or `pathBase64`. */
export function pathFrom(args: Record<string, unknown>, name: string): Path {
  const encoded = args[`${name}Base64`]
  const path = typeof encoded === 'string' ? Buffer.from(encoded, 'base64') : args[name]
  if (typeof path !== 'string' && !Buffer.isBuffer(path)) throw fail('USAGE', `${name} is missing`)
  if (path.length === 0 || path.includes('\0')) throw fail('EINVAL', `${name} is not a valid path`)
  return path
}

export function entryFields(base: string, folder: Buffer, { name, stats }: Dirent): Record<string, unknown> {
  return { ...nameFields(name), ...statsFields(stats), url: base + urlOf(join(folder, name)) }
}

export function statsFields({ type, size, mode, mtimeMs }: Stats): Record<string, unknown> {
  return { type, size, mode: mode & 0o7777, mtimeMs }
}

export function urlOf(path: Buffer): string {
  return `/files${encodePath(path)}`
}

export function hashUrlOf(hash: string): string {
  return `/hash/${hash}`
}
