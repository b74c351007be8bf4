/** Finds out which disk a target folder is on. */
import { realpath, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { realPathOf } from '../store/backends/folder-place.js'
import { ignoreFileError, withFolder } from '../store/backends/folder-process.js'
import { latin1Of } from '../util/latin1-paths.js'
import { mountOf, readMountTable } from '../util/mount-table.js'
import { shareDisk } from '../util/physical-disks.js'

const IN_MEMORY = ['tmpfs', 'ramfs', 'devtmpfs']

export interface Place {
  /** One disk failure would destroy both the folder and the store. */
  isOnStoreDisk: boolean
  /** The folder is elsewhere, but on a file system that a restart erases. */
  isInMemory?: true
  /** The type and the mount point of the folder's file system. */
  mount: string | undefined
}

/** The folder need not exist. Throws a BackendError if it does not respond. */
export async function placeOf(folder: string, storeDir: string, signal?: AbortSignal): Promise<Place> {
  const { there, stats } = await withFolder(folder, signal, async (fs) => ({
    there: latin1Of(await realPathOf(fs, folder)),
    stats: (await fs.stat(folder).catch(ignoreFileError)) ?? (await fs.stat(dirname(folder)).catch(ignoreFileError)),
  }))
  const table = (await readMountTable()) ?? []
  const mount = mountOf(table, there)
  const isOnStoreDisk =
    stats?.dev === (await stat(storeDir)).dev || shareDisk(table, [there, latin1Of(await realpath(storeDir))])
  // Tests have no second disk, and let a tmpfs stand for one.
  const isInMemory = IN_MEMORY.includes(mount?.type ?? '') && !process.env.DFS_TMPFS_IS_DISK
  return {
    isOnStoreDisk,
    ...(isInMemory && !isOnStoreDisk && { isInMemory }),
    mount: mount && `${mount.type} ${mount.path}`,
  }
}
