/**
 * If a device moves a file, writes to it and creates another under the former name, the merge takes that for a save. A
 * concurrent edit then brings the file back as a conflict copy, with contents that were written in another folder. The
 * rules `merge-4` make that copy private at once, but the ops of release 1.2 must keep their result.
 */
import { foldersFrom } from '../tree/inode-permissions.js'
import { isMove } from './recent-ops.js'
import type { Scene } from './scene.js'

/** Keeps such copies as private as that folder. Call it for each file whose names have changed. */
export function closeDisplaced({ tree, ops, edits }: Scene, ino: number): void {
  const { rows } = tree
  if (!rows.conflicts.has(ino)) return
  const changes = ops.changesOf(ino)
  for (const move of changes.filter(isMove)) {
    const isWrittenThere = ops.writesTo(ino).some((write) => !ops.isNaming(ino, write) && ops.hasSeen(write, move.id))
    if (!isWrittenThere || changes.some(({ id }) => id !== move.id && ops.hasSeen(id, move.id))) continue
    for (const version of [ino, ...(rows.conflictsOf(ino) ?? [])].flatMap((one) => tree.get(one) ?? []))
      if (version.nlink > 0) edits.keepPrivate(version, foldersFrom(tree, move.gained.dir))
  }
}
