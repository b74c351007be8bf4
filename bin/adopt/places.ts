/** The two ends of an adoption: a path on this machine, and a folder in a mount. Paths are in Latin-1. */
import { accessSync, constants, lstatSync, type Stats } from 'node:fs'
import { posix } from 'node:path'
import { fail } from '../../lib/errors.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { bytesOf, latin1Of, shown } from '../../lib/util/latin1-paths.js'
import { realPath } from '../../lib/transfer/local-checks.js'
import { permissionsAt } from '../../lib/transfer/private-copies.js'
import { closedByFolders, closing, type Permissions } from '../../lib/tree/permissions.js'
import { DFS_TYPE } from '../../lib/util/in-drive.js'
import { mountOf, readMountTable, type Mount } from '../../lib/util/mount-table.js'
import { orElse } from '../../lib/util/processes.js'
import { shellWord } from '../../lib/util/shell-word.js'
import { pathOf } from '../arguments.js'
import { usage, type Context } from '../context.js'
import { hostXattrs } from '../xattrs.js'

export const word = (path: string): string => shellWord(bytesOf(path))

/** The absolute path of an argument, in which only the last name can be a symlink. */
export function entryPath(argument: string): string {
  if (argument === '') throw usage('the name of a folder cannot be empty')
  const typed = latin1Of(pathOf(argument))
  const name = posix.basename(typed)
  if (['', '.', '..'].includes(name)) return latin1Of(realPath(bytesOf(typed)))
  return posix.join(latin1Of(realPath(bytesOf(posix.dirname(typed)))), name)
}

export function entryAt(path: string): Stats | undefined {
  return lstatSync(bytesOf(path), { throwIfNoEntry: false })
}

/** The mounts of the drive that this user can open, oldest first. Throws NOT_MOUNTED if there is none. */
export async function mountsOfDrive(context: Context): Promise<Mount[]> {
  const dirs = (await (await context.daemon())?.mountpoints()) ?? []
  const table = (await readMountTable()) ?? []
  const mounts = dirs.map(latin1Of).flatMap((dir) => {
    const mount = mountOf(table, dir)
    return mount?.type === DFS_TYPE && mount.path === dir && allows(dir, constants.X_OK) ? mount : []
  })
  if (mounts.length > 0) return mounts
  throw fail('NOT_MOUNTED', 'the drive is not mounted; run dfs mount ~/drive, then repeat this command')
}

export function allows(path: string, mode: number): boolean {
  return orElse(false, () => (accessSync(bytesOf(path), mode), true))
}

/** The real path of the folder that a symlink leads to, if that is on one of the mounts. */
export async function linkedFolder(link: string, mounts: readonly Mount[]): Promise<string | undefined> {
  const end = latin1Of(realPath(bytesOf(link)))
  const device = mountOf((await readMountTable()) ?? [], end)?.device
  return mounts.some((mount) => mount.device === device) && entryAt(end)?.isDirectory() ? end : undefined
}

/** The mode that keeps the folder at `from` as private at each of the paths `to` as its parents make it now. */
export async function privateMode(from: string, to: readonly string[]): Promise<number> {
  const host = new HostFiles(hostXattrs())
  const permissionsOf = async (path: string): Promise<Permissions> =>
    permissionsAt(host, bytesOf(path), await host.stat(bytesOf(path)))
  const above = async (path: string): Promise<Permissions[]> =>
    path === '/' ? [] : [await permissionsOf(posix.dirname(path)), ...(await above(posix.dirname(path)))]
  const [folder, left] = [await permissionsOf(from), await above(from)]
  let closed = 0
  for (const path of to) closed |= closedByFolders(folder, left, await above(path))
  return closing(folder.mode, closed) & 0o7777
}

/** Throws unless a symlink can be made beside `path`. */
export async function requireSymlinks(path: string, target: string): Promise<void> {
  const host = new HostFiles()
  const trial = await host.temporary(bytesOf(path))
  try {
    await host.symlink(bytesOf(target), trial)
  } catch (error) {
    const { code } = (error as { cause?: NodeJS.ErrnoException }).cause ?? {}
    if (code === 'ENOSPC') return // The move makes room.
    throw fail(
      'EPERM',
      `cannot create a symlink in ${shown(posix.dirname(path))} (${code}); use dfs put -r --move instead`,
    )
  }
  await host.rm(trial)
}
