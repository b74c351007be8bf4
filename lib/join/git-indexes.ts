/** Chooses the index of a checkout that both sides of a resync have changed. Usually that of the other devices stays. */
import { INDEX } from '../git/checkout.js'
import { filesOfHead } from '../git/checkouts.js'
import { inodeBelow, isGitDirectory } from '../git/directories.js'
import type { Inode } from '../tree/inode.js'
import { hasUnseenChanges, type DivergedFoldersHost } from './diverged-folders.js'

/**
 * The present indexes that should give way to this device's: because only this device has moved `HEAD` or a branch, or
 * because nothing else has changed in their git directories.
 */
export function outdatedIndexes(host: DivergedFoldersHost): Inode[] {
  const { old, now, changes } = host
  const parents = new Set([...changes.touched.keys()].flatMap((ino) => old.tree.get(ino)?.parent ?? []))
  return [...parents].flatMap((ino) => {
    const was = old.tree.get(ino)
    const ours = was?.isDir && isGitDirectory(old.tree, was) && inodeBelow(old.tree, was, INDEX)
    const gitDir = ours && changes.isChangedHere(ours) && host.directoryNow(ino)
    const theirs = gitDir && inodeBelow(now, gitDir, INDEX)
    if (!theirs || host.wasSeen(theirs.version)) return []
    const isMovedHere = filesOfHead(old.tree, was).some((file) => changes.isChangedHere(file))
    const isMovedThere = filesOfHead(now, gitDir).some(({ version }) => !host.wasSeen(version))
    return (isMovedHere && !isMovedThere) || !hasUnseenChanges(host, gitDir, theirs) ? theirs : []
  })
}
