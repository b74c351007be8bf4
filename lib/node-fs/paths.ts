/** Paths of a drive as bytes: names need not be UTF-8. */
import { basename } from 'node:path/posix'
import type { DriveApi, Path } from '../api.js'
import { fail, ifThere } from '../errors.js'

/** As Linux. */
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

/** Paths count from the root, also without a slash. */
export function rooted(path: Path): Buffer {
  const bytes = Buffer.from(path)
  return bytes[0] === SLASH ? bytes : Buffer.concat([Buffer.from('/'), bytes])
}

/** Of a path that begins at the root. */
export function parentOf(path: Buffer): Buffer {
  const bytes = withoutSlash(path)
  return bytes.subarray(0, Math.max(1, bytes.lastIndexOf(SLASH)))
}

export function nameOf(path: Path): Buffer {
  return Buffer.from(basename(Buffer.from(path).toString('latin1')), 'latin1')
}

/** What a path means whose last name is a symlink: calls of a drive that change owners and times do not follow it. */
export async function followed(drive: DriveApi, path: Path): Promise<Path> {
  let at = withoutSlash(path)
  for (let links = 0; links < MAX_SYMLINKS; links++) {
    if ((await drive.lstat(at)).type !== 'symlink') return at
    const target = withoutSlash(await drive.readlink(at))
    at = target[0] === SLASH ? target : Buffer.concat([at.subarray(0, at.lastIndexOf(SLASH) + 1), target])
  }
  throw fail('ELOOP', `${path.toString()}: too many symlinks`)
}

/** One byte a character. */
function namesIn(path: Path): string[] {
  return Buffer.from(path)
    .toString('latin1')
    .split('/')
    .filter((name) => name !== '' && name !== '.')
}

/** From the root, without symlinks, '.' and '..'. ENOENT, ENOTDIR, ELOOP. */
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

/** Of a path and what lies above it; undefined if all is there. */
export async function firstMissing(drive: DriveApi, path: Path): Promise<string | undefined> {
  let missing: string | undefined
  for (let at = withoutSlash(path); at.length > 0; at = withoutSlash(at.subarray(0, at.lastIndexOf(SLASH) + 1))) {
    if (await ifThere(drive.stat(at))) return missing
    missing = at.toString()
    if (!at.includes(SLASH)) break
  }
  return missing
}
