/**
 * Moves and copies within a drive. Symlinks are treated as by mv and cp, and the destination stays unchanged unless the
 * whole operation succeeds.
 */
import { randomBytes } from 'node:crypto'
import type { DriveApi, Path, Stats } from '../api.js'
import { fail, ifThere } from '../errors.js'
import { Copier } from '../transfer/copy.js'
import { join } from '../transfer/host.js'
import { modeWith, permissionsAt } from '../transfer/private-copies.js'
import { copyContent } from '../transfer/sparse.js'
import { ACL_ACCESS } from '../tree/acl.js'
import { markedName } from '../tree/conflict-name.js'
import { S_ISGID } from '../tree/inode.js'
import { contains, nameOf, parentOf } from './address.js'
import type { Confirmation } from './confirmation.js'
import { hashed, hashing } from './hashed-copy.js'
import { locate, shownStats, writtenAt, type Location } from './locate.js'
import { withNewFile, type Placed } from './new-file.js'

export interface MoveOptions {
  /** Replaces whatever is at the destination, as WebDAV does. Otherwise the rules of rename(2) apply. */
  replacesAnything?: boolean
  /** Throws EEXIST if the destination exists, even if a program has created it at the last moment. */
  noReplace?: boolean
}

export interface CopyOptions extends MoveOptions {
  signal: AbortSignal
  /** The copy replaces nothing before its content has the copies that this waits for. */
  confirmation: Confirmation
  /** Copies a folder without its entries. */
  isShallow?: boolean
  /** Called when the copy is complete, just before it gets its name. It may throw. */
  check?(): Promise<void>
}

/** Whether one is, contains or links to the other, so that replacing the destination would damage the source. */
export function overlaps(source: Location, destination: Buffer): boolean {
  const { entry, real } = source
  return contains(entry, destination) || contains(destination, entry) || contains(destination, real)
}

/** Throws as rename(2) does, and EINVAL if a symlink would replace its own target. */
export async function moveWithin(drive: DriveApi, from: Buffer, to: Buffer, options: MoveOptions = {}): Promise<void> {
  const stats = await drive.lstat(from)
  const there = await ifThere(drive.lstat(to))
  const source = await locate(drive, from)
  const { entry } = await locate(drive, to)
  if (entry.equals(source.entry)) return
  if ((source.isLink || options.replacesAnything) && overlaps(source, entry)) throw overlapping(from, to)
  // Between two hard links of one file, rename(2) does nothing and leaves both.
  if (there?.ino === stats.ino && stats.nlink > 1) await drive.rm(source.entry)
  else await replace(drive, source.entry, entry, options)
}

/**
 * Copies to `to` itself, never into it. A symlink is copied as a symlink, and a file is written through a symlink at
 * the destination. EEXIST if a folder is there, EINVAL if the two overlap, EINTR if the signal is aborted. Returns
 * the copy, or nothing if both paths name the same entry.
 */
export async function copyWithin(drive: DriveApi, from: Buffer, to: Buffer, options: CopyOptions): Promise<Placed[]> {
  const { type } = await drive.lstat(from)
  if (type !== 'file' && type !== 'directory' && type !== 'symlink') {
    throw fail('EOPNOTSUPP', `${from.toString()} is a ${type}, which cannot be copied`)
  }
  const isOntoFolder = (await ifThere(shownStats(drive, to)))?.type === 'directory'
  if (isOntoFolder && !options.replacesAnything) {
    throw fail(
      'EEXIST',
      `${to.toString()} is an existing folder; give the full path of the copy, or remove the folder first`,
    )
  }
  const source = await locate(drive, from)
  const { entry } = await locate(drive, type === 'file' && !isOntoFolder ? await writtenAt(drive, to) : to)
  if (entry.equals(source.entry)) return []
  if (overlaps(source, entry)) throw overlapping(from, to)
  if (type === 'file' && !isOntoFolder) return [await copyFile(drive, from, entry, options)]
  const { signal, confirmation } = options
  const temporary = await drive.temporary(entry)
  try {
    if (type === 'directory' && options.isShallow) await copyFolderAlone(drive, from, temporary)
    else if (type === 'file') await copyFile(drive, from, Buffer.from(temporary), { signal, confirmation })
    else await copier(drive, signal).copy([from], temporary)
    const folder = await drive.lstat(parentOf(entry))
    if (folder.mode & S_ISGID) await joinGroup(drive, Buffer.from(temporary), folder.gid, signal)
    // Renaming a folder does not flush the files in it.
    await drive.sync()
    const stats = await drive.lstat(temporary)
    await confirmation.waitForTemporary(stats.ino, signal)
    await options.check?.()
    await replace(drive, temporary, entry, options)
    return [{ path: entry, stats }]
  } catch (error) {
    await drive.rm(temporary, { recursive: true, force: true }).catch(() => {})
    throw error
  }
}

/** The copy has the modification time and the extended attributes of its source. */
async function copyFile(drive: DriveApi, from: Buffer, to: Buffer, options: CopyOptions): Promise<Placed> {
  const { signal, noReplace } = options
  const source = await drive.open(from)
  try {
    const { size, mtimeMs } = await source.stat()
    return await withNewFile(drive, to, { copyOf: from }, async (file) => {
      const output = hashed(file, signal)
      await copyContent(source, output, size, () => {
        if (signal.aborted) throw fail('EINTR', 'the copy was canceled')
      })
      await file.keepHash(output.digest())
      for (const name of await drive.listXattrs(from))
        if (!name.equals(ACL_ACCESS)) await file.setXattr(name, await drive.getXattr(from, name))
      await file.setMtime(mtimeMs)
      await options.confirmation.waitForContent(file, signal)
      await options.check?.()
      return file.place(noReplace ? 'create' : 'replace', undefined, { dropsXattrs: true })
    })
  } finally {
    await source.close()
  }
}

/** Gives a copied tree the group of its set-group-ID folder. That group gets no access that only the former one had. */
async function joinGroup(drive: DriveApi, path: Buffer, gid: number, signal: AbortSignal): Promise<void> {
  if (signal.aborted) throw fail('EINTR', 'the copy was canceled')
  const stats = await drive.lstat(path)
  if (stats.gid !== gid) await drive.chown(path, stats.uid, gid)
  if (stats.type === 'symlink' || (stats.gid === gid && !isFolder(stats))) return
  const mode = modeWith({ ...(await permissionsAt(drive, path, stats)), gid: stats.gid }, { gid })
  await drive.chmod(path, isFolder(stats) ? mode | S_ISGID : mode & 0o777)
  if (isFolder(stats))
    for await (const { name } of drive.opendir(path)) await joinGroup(drive, join(path, name), gid, signal)
}

function overlapping(from: Buffer, to: Buffer): Error {
  return fail('EINVAL', `${from.toString()} and ${to.toString()} are the same, or one is inside the other`)
}

function copier(drive: DriveApi, signal: AbortSignal): Copier {
  return new Copier(drive, hashing(drive, signal), {
    isRecursive: true,
    keepOwners: true,
    modeMask: 0o7777,
    signal,
    keepsXattr: () => true,
    onXattrsLost: () => {},
    onSkip: () => {},
    onProgress: () => {},
  })
}

async function copyFolderAlone(drive: DriveApi, from: Path, to: Path): Promise<void> {
  await drive.mkdir(to)
  for (const name of await drive.listXattrs(from)) await drive.setXattr(to, name, await drive.getXattr(from, name))
}

/**
 * A rename cannot replace a folder, or replace a file with a folder. In those cases the destination is moved aside
 * until the rename has succeeded.
 */
async function replace(
  drive: DriveApi,
  from: Path,
  to: Buffer,
  { replacesAnything, noReplace }: MoveOptions,
): Promise<void> {
  if (noReplace) return drive.rename(from, to, { noReplace })
  const there = replacesAnything ? await ifThere(drive.lstat(to)) : undefined
  if (!there || !(isFolder(there) || isFolder(await drive.lstat(from)))) return drive.rename(from, to)
  // A visible name, because it remains after a crash, and comes back if another device has changed the destination.
  const mark = `replaced ${randomBytes(4).toString('hex')}`
  const name = markedName(nameOf(to), mark, () => false)
  const aside = join(parentOf(to), name)
  await drive.rename(to, aside)
  try {
    await drive.rename(from, to)
  } catch (error) {
    await drive.rename(aside, to, { noReplace: true })
    throw error
  }
  await drive.rm(aside, { recursive: true })
}

function isFolder({ type }: Stats): boolean {
  return type === 'directory'
}
