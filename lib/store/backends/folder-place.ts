/** Checks where the folder of a back end, backup or mailbox is. It must not depend on the data that it holds. */
import * as nodeFs from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { fail } from '../../errors.js'
import { isWithin, mountOf, readMountTable } from '../../util/mount-table.js'
import { within } from '../../util/wait.js'
import { BackendError } from './backend.js'
import type { FolderCalls } from './confined-folder.js'
import { ignoreFileError, withFolder } from './folder-process.js'
import { parseAddress, shownAddress } from './load.js'

/** How long a mount waits for a back end whose address is outside the mount point, but may be a link into it. */
const LINK_MS = 2000

/** Throws USAGE if `folder` is inside the store or on a mounted drive. Neither folder has to exist. */
export async function refuseDependentFolder(fs: FolderCalls, folder: string, storeDir: string): Promise<void> {
  const real = await realPathOf(fs, folder)
  if (isWithin(real, await realPathOf(nodeFs.promises, resolve(storeDir))))
    throw fail('USAGE', `${folder} is inside the store; choose a folder on another disk`)
  if (mountOf((await readMountTable()) ?? [], latin1Of(real))?.type === 'fuse.dfs')
    throw fail('USAGE', `${folder} is on a mounted dfs drive; choose a folder on another disk`)
}

/** Applies `refuseDependentFolder` to the address of a back end. Throws EIO if the folder does not respond. */
export async function checkBackendPlace(address: string, storeDir: string, signal?: AbortSignal): Promise<void> {
  const folder = folderOf(address)
  if (folder === undefined) return
  await withFolder(folder, signal, (fs) => refuseDependentFolder(fs, folder, storeDir)).catch((error: unknown) => {
    throw error instanceof BackendError ? fail('EIO', `cannot use the back end: ${error.message}`, error) : error
  })
}

/**
 * Throws USAGE if a mount on `dir` would hide the back end. A folder that is absent is no obstacle: if it is in the
 * drive itself, its objects can be moved back only through that mount.
 */
export async function refuseHiddenBackend(address: string, dir: string, signal: AbortSignal): Promise<void> {
  const folder = folderOf(address)
  if (folder === undefined) return
  const isHidden = withFolder(folder, signal, async (fs) => {
    if (!(await fs.isMarked())) return false
    for (let at = folder; at !== '/'; at = dirname(at)) if (isWithin(await fs.realpath(at), dir)) return true
    return false
  }).catch(() => false)
  if (await (isWithin(folder, dir) ? isHidden : within(LINK_MS, isHidden)))
    throw fail('USAGE', `${dir} contains the drive's back end ${folder}; mount on another folder`)
}

/** Throws a BackendError if the back end is in the drive that is mounted on one of `mountDirs`. */
export async function refuseOwnDrive(
  address: string,
  mountDirs: ReadonlySet<string>,
  signal: AbortSignal,
  advice = 'choose another folder with dfs backend set',
): Promise<void> {
  const folder = folderOf(address)
  if (folder === undefined || mountDirs.size === 0) return
  const real = await withFolder(folder, signal, (fs) => realPathOf(fs, folder))
  const table = (await readMountTable()) ?? []
  const mount = mountOf(table, latin1Of(real))
  if (
    mount?.type === 'fuse.dfs' &&
    [...mountDirs].some((dir) => mountOf(table, latin1Of(dir))?.device === mount.device)
  )
    throw new BackendError('refused', `${folder} is inside the drive itself; ${advice}`)
}

/** Undefined unless the address is that of a folder. */
export function folderOf(address: string): string | undefined {
  const { protocol, href } = parseAddress(address)
  return protocol === 'file:' ? resolve(shownAddress(href)) : undefined
}

/** Resolves the symbolic links in the part of `path` that exists. */
export async function realPathOf(fs: Pick<FolderCalls, 'realpath'>, path: string): Promise<string> {
  if (path === dirname(path)) return path
  return (await fs.realpath(path).catch(ignoreFileError)) ?? join(await realPathOf(fs, dirname(path)), basename(path))
}

function latin1Of(path: string): string {
  return Buffer.from(path).toString('latin1')
}
