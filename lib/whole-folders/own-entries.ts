/** The entries of this device's version. Minor files of other devices are merged without a save, so their effects are taken out again. */
import { isConflictName, plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { MinorFiles } from '../tree/minor-files.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { isLockFileName, isMarker } from '../tree/whole-folder-kinds.js'
import type { EntryFilter } from './folder-copy.js'

/**
 * Leaves out locks, which nobody would release, and gives this device's record of the working files its name back.
 * `isOwnRecent` tells whether this device wrote a file that the present merge has displaced, and `isForeign` whether only
 * another device uses a file.
 */
export function ownEntries(
  tree: Tree,
  isOwnRecent: (copy: Inode) => boolean,
  isForeign: (file: Inode) => boolean,
): EntryFilter {
  const minor = new MinorFiles(tree)
  return (dir, name, inode) => {
    const role = inode.isDir ? undefined : minor.roleAt(dir, name)
    const isEmptyLock = inode.isFile && inode.size === 0 && isLockFileName(name) && !isMarker(name.toString('latin1'))
    if (role === undefined) return isEmptyLock && isForeign(inode) ? undefined : inode
    if (role === 'lock' || isConflictName(name)) return undefined
    if (role === 'cache') return inode
    const displaced = [...entriesOf(tree, dir)]
      .filter((entry) => isConflictName(entry.name) && plainName(entry.name).equals(name))
      .flatMap(({ ino }) => tree.get(ino) ?? [])
      .filter(isOwnRecent)
    return displaced.sort((a, b) => a.version - b.version).at(-1) ?? inode
  }
}
