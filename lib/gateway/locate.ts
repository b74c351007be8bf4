/** Resolves symlinks, so that two paths to one file are recognised before either of them is changed. */
import type { DriveApi, Stats } from '../api.js'
import { fail, ifThere, isDfsError } from '../errors.js'

/** Where a path leads. Nothing needs to exist there. */
export interface Location {
  /** As the client gave it. */
  path: Buffer
  /** With the symlinks of its folders resolved: the entry that a rename or a removal acts on. */
  entry: Buffer
  /** With its last name resolved as well: the file that is read or written. `entry` if that cannot be resolved. */
  real: Buffer
  isLink: boolean
  /** The last name is a symlink that, on a mount, leads out of the drive: it is absolute, or climbs above the root. */
  leavesDrive: boolean
}

/** As on Linux. */
const MAX_SYMLINKS = 40

/** `path` is absolute and has no empty names. Throws ELOOP if its folder cannot be resolved. */
export async function locate(drive: DriveApi, path: Buffer): Promise<Location> {
  const names = namesOf(path)
  const last = names.splice(-1)
  const folder = (await resolve(drive, [], names)).names
  const entry = pathOf([...folder, ...last])
  const isLink = (await lstatIfAny(drive, entry))?.type === 'symlink'
  const target = !isLink
    ? undefined
    : await resolve(drive, folder, last).catch((error: unknown) => {
        // Such a symlink can still be renamed and removed.
        if (!isDfsError(error, 'ELOOP') && !isDfsError(error, 'EACCES')) throw error
      })
  return { path, entry, real: target ? pathOf(target.names) : entry, isLink, leavesDrive: target?.leavesDrive ?? false }
}

/**
 * The path at which new content for `path` belongs: the target of a symlink, as with open(2), and otherwise `path`.
 * Throws ELOOP, EACCES for a token that follows no symlinks, and EXDEV for a symlink that leads out of the drive.
 */
export async function writtenAt(drive: DriveApi, path: Buffer): Promise<Buffer> {
  if ((await lstatIfAny(drive, path))?.type !== 'symlink') return path
  await ifThere(drive.stat(path))
  const { real, leavesDrive } = await locate(drive, path)
  if (!leavesDrive) return real
  throw fail(
    'EXDEV',
    `${path.toString()} is a symlink that points outside the drive; write to its target, or delete it`,
  )
}

/** The attributes that a client sees at a path: those of a symlink's target, or its own if it cannot be followed. */
export async function shownStats(drive: DriveApi, path: Buffer): Promise<Stats> {
  const own = await drive.lstat(path)
  return own.type === 'symlink' ? drive.stat(path).catch(() => own) : own
}

/** Returns undefined if nothing is at the path, including when one of its parents is a file. */
export async function lstatIfAny(drive: Pick<DriveApi, 'lstat'>, path: Buffer): Promise<Stats | undefined> {
  try {
    return await drive.lstat(path)
  } catch (error) {
    if (isDfsError(error, 'ENOENT') || isDfsError(error, 'ENOTDIR')) return undefined
    throw error
  }
}

/** Resolves `names` from the folder `start`. Names after a missing name or a non-folder are left unresolved. */
async function resolve(
  drive: DriveApi,
  start: readonly string[],
  names: readonly string[],
): Promise<{ names: string[]; leavesDrive: boolean }> {
  let done = [...start]
  const todo = [...names]
  let leavesDrive = false
  let links = 0
  for (let name = todo.shift(); name !== undefined; name = todo.shift()) {
    if (name === '..') {
      if (done.pop() === undefined) leavesDrive = true
      continue
    }
    const at = pathOf([...done, name])
    const type = (await lstatIfAny(drive, at))?.type
    if (type !== 'symlink') {
      done.push(name)
      if (type !== 'directory') break
      continue
    }
    if (++links > MAX_SYMLINKS) throw fail('ELOOP', `${at.toString()}: too many symlinks`)
    const target = await drive.readlink(at)
    if (target.indexOf('/') === 0) {
      done = []
      leavesDrive = true
    }
    todo.unshift(...namesOf(target))
  }
  return { names: [...done, ...todo], leavesDrive }
}

function namesOf(path: Buffer): string[] {
  return path
    .toString('latin1')
    .split('/')
    .filter((name) => name !== '' && name !== '.')
}

function pathOf(names: readonly string[]): Buffer {
  return Buffer.from(`/${names.join('/')}`, 'latin1')
}
