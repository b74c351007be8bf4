/**
 * Finds the whole folders and git repositories in which a program has worked on top of the rejected changes of a removed
 * device. Leaving those changes out gives a state that never existed, so a resync first copies such a folder as it stands.
 * It then reapplies nothing in a whole folder, and keeps the objects of a repository, which later commits may need.
 */
import { commonDirOf, GitFolders } from '../git/directories.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { WholeFolders } from '../tree/whole-folders.js'
import { namesBelow, type LateFolder } from './diverged-folders.js'
import { nameRows } from './doubtful-files.js'
import type { FormerIndex } from './former-index.js'
import { objectsIn } from './git-objects.js'
import { undoableOps } from './rejected-ops.js'

export interface LateWork {
  /** The whole folders, by inode number. */
  folders: Map<number, LateFolder>
  repositories: Inode[]
  /** The objects that the removed device has added to those repositories. */
  objects: Set<number>
}

/** Call it before the rejected ops are undone. */
export function lateWork(old: FormerIndex, knowsGit: boolean): LateWork {
  const { tree } = old
  const [whole, git] = [new WholeFolders(tree), new GitFolders(tree)]
  const topOf = (ino: number): Inode | undefined => {
    const inode = tree.get(ino)
    const gitDir = knowsGit && inode ? git.of(inode.isDir ? ino : inode.parent)?.gitDir : undefined
    return whole.around(ino) ?? (gitDir && commonDirOf(tree, gitDir))
  }
  const work: LateWork = { folders: new Map(), repositories: [], objects: new Set() }
  for (const [ino, hasEarlierWork] of old.hasRemovedLogs ? builtOnRejected(old, topOf) : []) {
    const top = tree.get(ino)!
    if (whole.around(ino)) {
      const contents = Array.from(namesBelow(tree, top), ({ inode }) => inode.ino)
      work.folders.set(ino, { top, contents, hasEarlierWork })
      continue
    }
    // The copy would lie inside a repository that is the whole drive.
    if (ino !== ROOT_INO) work.repositories.push(top)
    for (const object of objectsIn(tree, top))
      if (!old.now(object.ino) && old.isRejected(tree.get(object.ino)!.version)) work.objects.add(object.ino)
  }
  return work
}

/** For each such folder, whether it also has work from before a rejected op that can be undone. */
function builtOnRejected(old: FormerIndex, topOf: (ino: number) => Inode | undefined): Map<number, boolean> {
  const found = new Map<number, boolean>()
  const [workedIn, undoable] = [new Set<number>(), new Set<number>()]
  for (const { id, op, record } of undoableOps(old)) {
    undoable.add(id)
    if (old.isThere(id) || op?.type === 'setattr' || op?.type === 'repack') continue
    for (const { ino } of record.flatMap((image) => topOf(image.t === 'dentry' ? image.parent : image.ino) ?? [])) {
      if (!old.isRejected(id)) {
        workedIn.add(ino)
        if (found.has(ino)) found.set(ino, true)
      } else if (workedIn.has(ino) && !found.has(ino)) found.set(ino, false)
    }
  }
  // Rejected ops become final on a device that has taken the thief's side. Only their files show them then.
  const withFinal = new Set<number>()
  const unshared = nameRows(old)
    .filter(([, , , , op]) => !old.isThere(op))
    .toArray()
  for (const [parent, , , , op] of unshared) {
    const top = topOf(parent)
    if (top && !old.isRejected(op)) workedIn.add(top.ino)
    else if (top && !undoable.has(op)) withFinal.add(top.ino)
  }
  for (const ino of withFinal.intersection(workedIn)) found.set(ino, found.get(ino) ?? false)
  return found
}
