/** Helpers for API paths, and errors that include a path. */
import type { Path } from '../api.js'
import { fail, NO_MAJORITY, type DfsError, type DfsErrorCode } from '../errors.js'

export const DOTDOT = Buffer.from('..')
const DOT = Buffer.from('.')

export function bytes(path: Path): Buffer {
  return typeof path === 'string' ? Buffer.from(path) : path
}

export function text(path: Path): string {
  return typeof path === 'string' ? path : path.toString()
}

/** Returns `path` with its last component replaced by `name`. */
export function beside(path: Path, name: Buffer): Buffer {
  const all = bytes(path)
  let end = all.length
  while (end > 1 && all[end - 1] === 47) end--
  return Buffer.concat([all.subarray(0, all.subarray(0, end).lastIndexOf(47) + 1), name])
}

/** Splits a path into its components, omitting empty ones and '.'. */
export function split(path: Path): Buffer[] {
  const b = bytes(path)
  if (b.includes(0)) throw fail('EINVAL', 'a path cannot contain a NUL byte')
  const out: Buffer[] = []
  for (let at = 0; at < b.length;) {
    let end = b.indexOf(47, at)
    if (end < 0) end = b.length
    if (end > at && !DOT.equals(b.subarray(at, end))) out.push(b.subarray(at, end))
    at = end + 1
  }
  return out
}

const WORDS: Partial<Record<DfsErrorCode, string>> = {
  ENOENT: 'no such file or directory',
  EEXIST: 'already exists',
  ENOTDIR: 'not a directory',
  EISDIR: 'is a directory',
  ENOTEMPTY: 'directory not empty',
  EINVAL: 'invalid argument',
  ELOOP: 'too many symlinks',
  ENAMETOOLONG: 'a name is longer than 255 bytes',
  EFBIG: 'the file would be too large',
  EPERM: 'operation not permitted',
  EROFS: NO_MAJORITY,
}

/** Creates the error that a drive call throws, with the path in its message. */
export function error(code: DfsErrorCode, path: Path): DfsError {
  const { stackTraceLimit } = Error
  // Programs often look up missing files, and capturing a stack trace takes several times as long as the lookup.
  if (code === 'ENOENT') Error.stackTraceLimit = 0
  try {
    return fail(code, `${text(path)}: ${WORDS[code] ?? code}`)
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}
