/**
 * A write restores a removed file or folder under its last name. If the other device had moved it before removing it, as
 * programs do that delete in the background, the writer has never seen that name. The item goes back to the one it knew.
 */
import { foldersUpFrom } from '../git/directories.js'
import { isConflictName } from '../tree/conflict-name.js'
import { foldersAbove } from '../tree/inode-permissions.js'
import { placeBefore } from './replaced-paths.js'
import { bytesOf, type NameChange } from './recent-ops.js'
import type { Scene } from './scene.js'

/** Call it for each file and folder that has been written. */
export function moveBackRestored(scene: Scene, ino: number): void {
  const { tree, ops, places, edits } = scene
  const inode = tree.get(ino)
  if (!inode?.nlink) return
  for (const item of [inode, ...foldersUpFrom(tree, places.parentOf(inode))]) {
    const removal = ops.removals.get(item.ino)
    if (removal === undefined || tree.rows.conflicts.has(item.ino) || (!item.isDir && item.nlink > 1)) continue
    // The removal of one of two hard links has completed a move.
    if (!item.isDir && !ops.changesOf(item.ino).some(({ id, discarded }) => id === removal && discarded)) continue
    // If a third device has moved it, the move wins against the removal, and the write has plainly followed it.
    const naming = ops.changesOf(item.ino).findLast(({ gained }) => gained)
    if (!naming || !ops.hasSeen(removal, naming.id)) continue
    const write = ops.writesTo(ino).findLast((one) => ops.areConcurrent(one, removal) && !ops.isNaming(item.ino, one))
    const to = write && placeBefore(scene, item, write)
    if (!to || !tree.get(to.dir)?.nlink || places.at(to)) continue
    // The name is free only because a save has followed the item, as its conflict copy.
    const hasFollowed = ({ gained }: NameChange): boolean =>
      gained?.dir === places.parentOf(item) && isConflictName(bytesOf(gained.name))
    if (ops.lossesAt(to).some(hasFollowed)) continue
    const from = places.of(item)
    if (places.isOrdinary(item, from) && places.isOrdinary(item, to))
      edits.move(item, from, to, foldersAbove(tree, item))
  }
}
