/**
 * If one device renames a file while another saves it by renaming, the save becomes a conflict copy of the old text. The
 * saving device has often written that text too, and then counts as the author of both sides.
 */
import type { ConflictSide } from '../api.js'
import { inodeBelow } from '../git/directories.js'
import { isDatabase } from '../tree/companions.js'
import { isNamedAfter } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { listingOf } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'

/** Whether this device wrote both sides, and `copy` later. A database does not count, because even a query writes to it. */
export function isLaterSave(tree: Tree, copy: Inode, aside: ConflictSide, plain: ConflictSide | null): boolean {
  if (!copy.isFile || !aside.isThisDevice || !plain?.isThisDevice) return false
  const name = aside.path.subarray(aside.path.lastIndexOf('/') + 1)
  const file = inodeBelow(tree, tree.get(ROOT_INO)!, plain.path.toString('latin1'))
  return (
    file?.isFile === true &&
    (copy.version || copy.ino) > (file.version || file.ino) &&
    isNamedAfter(name, aside.deviceName) &&
    !isDatabase(listingOf(tree, copy.parent).header!(name.toString('latin1')))
  )
}
