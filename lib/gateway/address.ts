/** Converts between drive paths, whose names are bytes, and the server's percent-encoded URLs. */
import type { DriveApi, Path } from '../api.js'
import { fail, ifThere } from '../errors.js'
import { percentDecode, percentEncode } from '../util/percent.js'
import type { FolderBinding } from './folder-binding.js'
import type { Scope } from './tokens.js'

const MAX_PATH_BYTES = 4095
const SLASH = 0x2f

/** Decodes the part of a URL after its route prefix: `/a%20b` becomes `/a b`. Throws EINVAL for an invalid path. */
export function pathIn(encoded: string): Buffer {
  const bytes = percentDecode(encoded.split(/[?#]/, 1)[0])
  if (!bytes)
    throw fail('EINVAL', 'invalid URL: % must be followed by two hexadecimal digits; write a percent sign as %25')
  return checked(bytes)
}

function checked(bytes: Buffer): Buffer {
  if (bytes.includes(0) || bytes.length > MAX_PATH_BYTES)
    throw fail('EINVAL', 'the path is too long or contains a NUL byte')
  return absolute(bytes)
}

/** The common case: an absolute path without empty names, and without names that begin with a dot. */
const PLAIN = /^(?:\/[^/.][^/]*)+$/

/** Makes a client's path absolute, and removes empty names. Throws EINVAL for '.' and '..'. */
export function absolute(path: Path): Buffer {
  const bytes = Buffer.from(path)
  const text = bytes.toString('latin1')
  if (PLAIN.test(text)) return bytes
  const names = text.split('/').filter((name) => name !== '')
  if (names.some((name) => name === '.' || name === '..'))
    throw fail('EINVAL', 'the path must not contain . or .. components')
  return Buffer.from(`/${names.join('/')}`, 'latin1')
}

/** The inverse of `pathIn`. */
export function encodePath(path: Buffer): string {
  return percentEncode(path, true)
}

/** Decodes the paths in a query parameter byte by byte, because the usual parsers accept only UTF-8. */
export function pathsInQuery(url: string, name: string): Buffer[] {
  const query = /\?([^#]*)/.exec(url)?.[1] ?? ''
  return query
    .replaceAll('+', ' ')
    .split('&')
    .flatMap((pair) => {
      const [key, ...rest] = pair.split('=')
      const value = rest.join('=')
      if (percentDecode(key)?.toString() !== name) return []
      return [checked(percentDecode(value) ?? Buffer.from(value))]
    })
}

/** Like `pathIn`, for the target in a header such as Destination. Some clients send unencoded UTF-8 there. */
export function pathInHeader(target: string): Buffer {
  // Dropping the fragment would name another file, which the request might then replace.
  if (target.includes('#')) throw fail('EINVAL', 'the URL must not contain a fragment; write # as %23')
  return pathIn(target.replace(/[\x80-\xff]/g, (char) => percentEncode(Buffer.from(char, 'latin1'))))
}

export function parentOf(path: Buffer): Buffer {
  return path.subarray(0, Math.max(1, path.lastIndexOf(SLASH)))
}

/** The last name of a path; empty for the root. */
export function nameOf(path: Buffer): Buffer {
  return path.subarray(path.lastIndexOf(SLASH) + 1)
}

/** `/a.jpg` and 1 give `/a (1).jpg`. */
export function numbered(path: Buffer, suffix: number | string): Buffer {
  const dot = path.lastIndexOf('.')
  const end = dot > path.lastIndexOf('/') + 1 ? dot : path.length
  return Buffer.concat([path.subarray(0, end), Buffer.from(` (${suffix})`), path.subarray(end)])
}

/** Whether `path` is `folder` or lies below it. Symlinks are not resolved. */
export function contains(folder: Buffer, path: Buffer): boolean {
  if (folder.length === 1) return true
  return path.subarray(0, folder.length).equals(folder) && (path[folder.length] ?? SLASH) === SLASH
}

/** The folder of a token, or of a link. A Buffer can hold names that are not UTF-8. */
export interface Confinement extends Partial<Omit<Scope, 'folder'>> {
  folder: Path
  binding?: FolderBinding | undefined
}

/** Whether `path` is an ancestor of the token's folder. */
export function isAbove({ folder }: Confinement, path: Buffer): boolean {
  if (folder === '/') return false
  const top = absolute(folder)
  return path.length < top.length && contains(path, top)
}

/** Throws EACCES if the token is limited to one folder. */
export function checkWhole({ folder }: Scope): void {
  if (folder !== '/')
    throw fail('EACCES', 'this request requires a token for the whole drive, but the token is limited to one folder')
}

/**
 * Throws EACCES unless the path is in the token's folder. Symlinks along the path are refused, because they could lead
 * out of it. `isItself`: the last name may be a symlink, because the request does not follow it.
 */
export async function checkScope(
  drive: DriveApi,
  { folder, binding }: Confinement,
  path: Buffer,
  { isItself = false }: { isItself?: boolean } = {},
): Promise<void> {
  if (folder === '/') return
  binding?.check()
  if (!contains(absolute(folder), path)) throw fail('EACCES', 'the token does not grant access to this path')
  for (let at = path.indexOf(SLASH, 1); ; at = path.indexOf(SLASH, at + 1)) {
    if (at < 0 && isItself) return
    const part = at < 0 ? path : path.subarray(0, at)
    const stats = await ifThere(drive.lstat(part))
    if (stats?.type === 'symlink') throw fail('EACCES', 'a token that is limited to one folder cannot follow symlinks')
    if (!stats || at < 0) return
  }
}
