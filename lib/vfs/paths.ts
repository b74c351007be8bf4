/** Paths as the API takes them, and the errors that name them. */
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

/** `name` in place of the last one of `path`. */
export function beside(path: Path, name: Buffer): Buffer {
  const all = bytes(path)
  let end = all.length
  while (end > 1 && all[end - 1] === 47) end--
  return Buffer.concat([all.subarray(0, all.subarray(0, end).lastIndexOf(47) + 1), name])
}

/** Names of a path, without empty ones and '.'. */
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
  EEXIST: 'it exists already',
  ENOTDIR: 'not a directory',
  EISDIR: 'it is a directory',
  ENOTEMPTY: 'the directory is not empty',
  EINVAL: 'invalid',
  ELOOP: 'too many symlinks',
  ENAMETOOLONG: 'a name is longer than 255 bytes',
  EFBIG: 'the file would be too large',
  EPERM: 'not permitted',
  EROFS: NO_MAJORITY,
}

/** As the drive's calls throw it: it names the path. */
export function error(code: DfsErrorCode, path: Path): DfsError {
  const { stackTraceLimit } = Error
  // Programs look for what is not there all the time, and to find out where in the code they did takes several times as long as the look.
  if (code === 'ENOENT') Error.stackTraceLimit = 0
  try {
    return fail(code, `${text(path)}: ${WORDS[code] ?? code}`)
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}
