/** Tells whether programs on this device rely on a whole folder staying as it is. */
import { foldersUpFrom } from '../git/directories.js'
import type { Inode } from '../tree/inode.js'
import { MinorFiles } from '../tree/minor-files.js'
import { TEMPORARY } from '../tree/system-folder.js'
import { folderName } from '../tree/tree-units.js'
import { isPutAside, type WholeFolders } from '../tree/whole-folders.js'
import type { FolderList } from '../vfs/folder-list.js'
import type { CheckoutSaverHost } from './checkout-saver.js'
import type { ClosedMixtures } from './closed-mixtures.js'
import { asideMixtureOf } from './folder-conflicts.js'
import { openFilesIn, type FolderViewsHost } from './folder-views.js'

export interface FolderUseHost extends CheckoutSaverHost, Pick<FolderViewsHost, 'order'> {
  readonly closedMixtures: ClosedMixtures
  readonly versions: FolderList
}

/** Whether a folder is or lies in a mixture that has been put aside, or is a copy that dfs is still making. */
export function isOutOfUse(host: FolderUseHost, folder: Inode): boolean {
  const { tree, replica, versions } = host
  if (isPutAside(folderName(tree, folder))) return true
  const mixtures = new Set(versions.folders.map((version) => asideMixtureOf(replica, version)?.ino))
  return [...foldersUpFrom(tree, folder.ino)].some(
    (one) => mixtures.has(one.ino) || folderName(tree, one).includes(TEMPORARY),
  )
}

/**
 * A program that holds a lock relies on the folder, even if it has not written anything yet. `counted` says which other
 * files count, unless the folder is a mixture already: all open ones if it is leaving its path in a conflict between
 * other devices, and the writable ones if another device discards it.
 */
export function isInUse(
  host: FolderUseHost,
  folder: Inode,
  folders: WholeFolders,
  counted: 'locked' | 'writable' | 'open',
): boolean {
  const { files, tree, posix, closedMixtures, order } = host
  const isInside = (ino: number): boolean => folders.allAround(ino).some((one) => one.ino === folder.ino)
  // A program that waits for its turn wants to see what the holder of the lock deletes.
  const isWaiting = counted === 'writable' && order.deviceLocks!.awaited.some(isInside)
  const level = closedMixtures.has(folder) || isWaiting ? 'locked' : counted
  const isLocked = (ino: number): boolean => posix.views.to.isLocked(ino) || order.deviceLocks!.reserved.includes(ino)
  const minor = new MinorFiles(tree)
  const holdsData = (file: Inode): boolean => !minor.isLockFile(file)
  const counts = (file: Inode): boolean =>
    level === 'open' ||
    isLocked(file.ino) ||
    (level === 'writable' && files.find(file.ino)!.writers > 0 && holdsData(file))
  const isWork = (file: Inode): boolean => file.nlink > 0 && isInside(file.ino) && !minor.roleOf(file)
  return (
    [...files.dirtyFiles()].some(({ inode }) => isWork(inode) && holdsData(inode)) ||
    openFilesIn(host, folder).some((file) => counts(file) && isWork(file))
  )
}
