/** Paths of a drive as bytes: names need not be UTF-8. */
import { basename } from 'node:path/posix'
import type { DriveApi, Path } from '../api.js'
import { fail, ifThere } from '../errors.js'

/** The same limit as in Linux. */
const MAX_SYMLINKS = 40
const SLASH = 0x2f

export function joined(folder: Buffer, name: Buffer): Buffer {
  return Buffer.concat([withoutSlash(folder), Buffer.from('/'), name])
}

export function withoutSlash(path: Path): Buffer {
  const bytes = Buffer.from(path)
  let end = bytes.length
  while (end > 0 && bytes[end - 1] === SLASH) end--
  return bytes.subarray(0, end)
}

/** Makes a path absolute. A path without a leading slash is relative to the root. */
export function rooted(path: Path): Buffer {
  const bytes = Buffer.from(path)
  return bytes[0] === SLASH ? bytes : Buffer.concat([Buffer.from('/'), bytes])
}

/** `path` must be absolute. */
export function parentOf(path: Buffer): Buffer {
  const bytes = withoutSlash(path)
  return bytes.subarray(0, Math.max(1, bytes.lastIndexOf(SLASH)))
}

export function nameOf(path: Path): Buffer {
  return Buffer.from(basename(Buffer.from(path).toString('latin1')), 'latin1')
}

/** Follows symlinks in the last component of a path. The drive's chown and utimes do not follow them. */
export async function followed(drive: DriveApi, path: Path): Promise<Path> {
  let at = withoutSlash(path)
  for (let links = 0; links < MAX_SYMLINKS; links++) {
    if ((await drive.lstat(at)).type !== 'symlink') return at
    const target = withoutSlash(await drive.readlink(at))
    at = target[0] === SLASH ? target : Buffer.concat([at.subarray(0, at.lastIndexOf(SLASH) + 1), target])
  }
  throw fail('ELOOP', `${path.toString()}: too many symlinks`)
}

/** Splits a path into latin1 strings, with one character per byte. */
function namesIn(path: Path): string[] {
  return Buffer.from(path)
    .toString('latin1')
    .split('/')
    .filter((name) => name !== '' && name !== '.')
}

/** Returns the absolute path without symlinks, '.' and '..'. Throws ENOENT, ENOTDIR or ELOOP. */
export async function realPath(drive: DriveApi, path: Path): Promise<Buffer> {
  const found: string[] = []
  const todo = namesIn(path)
  for (let links = 0; todo.length > 0;) {
    const name = todo.shift()!
    if (name === '..') {
      found.pop()
      continue
    }
    const at = Buffer.from(`/${[...found, name].join('/')}`, 'latin1')
    const { type } = await drive.lstat(at)
    if (type === 'symlink') {
      if (++links > MAX_SYMLINKS) throw fail('ELOOP', `${path.toString()}: too many symlinks`)
      const target = await drive.readlink(at)
      if (target[0] === SLASH) found.length = 0
      todo.unshift(...namesIn(target))
    } else if (todo.length > 0 && type !== 'directory') throw fail('ENOTDIR', `${at.toString()}: not a directory`)
    else found.push(name)
  }
  return Buffer.from(`/${found.join('/')}`, 'latin1')
}

/** Returns the topmost missing path among `path` and its ancestors, or undefined if `path` exists. */
export async function firstMissing(drive: DriveApi, path: Path): Promise<string | undefined> {
  let missing: string | undefined
  for (let at = withoutSlash(path); at.length > 0; at = withoutSlash(at.subarray(0, at.lastIndexOf(SLASH) + 1))) {
    if (await ifThere(drive.stat(at))) return missing
    missing = at.toString()
    if (!at.includes(SLASH)) break
  }
  return missing
}
