/**
 * Finds the whole folders in which a program has worked on top of the rejected changes of a removed device. Undoing those
 * changes (rejected-ops.ts) leaves a state that never existed, so a resync first copies such a folder as it stands, and
 * reapplies nothing in it.
 */
import { WholeFolders } from '../tree/whole-folders.js'
import { namesBelow, type LateFolder } from './diverged-folders.js'
import type { FormerIndex } from './former-index.js'
import { undoableOps } from './rejected-ops.js'

/** Returns the folders by inode number. Call it before the rejected ops are undone. */
export function lateFolders(old: FormerIndex): Map<number, LateFolder> {
  const found = new Map<number, LateFolder>()
  const folders = new WholeFolders(old.tree)
  const workedIn = new Set<number>()
  for (const { id, op, record } of undoableOps(old)) {
    if (old.isThere(id) || op?.type === 'setattr' || op?.type === 'repack') continue
    const changed = record.flatMap((image) => folders.around(image.t === 'dentry' ? image.parent : image.ino) ?? [])
    for (const top of changed) {
      const folder = found.get(top.ino)
      if (!old.isRejected(id)) {
        workedIn.add(top.ino)
        if (folder) folder.hasEarlierWork = true
      } else if (!folder && workedIn.has(top.ino)) {
        const contents = Array.from(namesBelow(old.tree, top), ({ inode }) => inode.ino)
        found.set(top.ino, { top, contents, hasEarlierWork: false })
      }
    }
  }
  return found
}
