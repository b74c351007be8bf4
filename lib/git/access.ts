/** Chooses permissions, so that tidying makes nothing readable to more people than before. */
import { fail } from '../errors.js'
import { chmodAcl } from '../tree/acl.js'
import { foldersAbove, foldersFrom, permissionsOf } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { closedBy, closedByFolders, closing, letsOwnerIn } from '../tree/permissions.js'
import type { Tree } from '../tree/tree.js'
import type { Access } from '../vfs/new-inodes.js'

const READ_WRITE = 0o666

/**
 * The permissions of a new file in `dir` that has content from `sources`. Throws EPERM if the sources are private, and have
 * different owners.
 */
export function accessFor(tree: Tree, sources: readonly Inode[], dir: Inode): Access {
  const all = sources.map((source) => permissionsOf(tree, source))
  const model = all.find((one) => !all.some((other) => letsOwnerIn(one, other)))
  if (!model) throw fail('EPERM', 'the versions of a file in a git directory have different owners')
  const entered = foldersFrom(tree, dir.ino)
  const closed = sources.reduce(
    (bits, source, i) => bits | closedBy(model, all[i]) | closedByFolders(model, foldersAbove(tree, source), entered),
    0,
  )
  const mode = closing(model.mode, closed) & READ_WRITE
  return { mode, uid: model.uid, gid: model.gid, acl: model.acl && chmodAcl(model.acl, mode) }
}

/** The mode that a file or folder needs if it moves between these folders. */
export function modeAfterMove(tree: Tree, file: Inode, from: Inode, to: Inode): number {
  const closed = closedByFolders(permissionsOf(tree, file), foldersFrom(tree, from.ino), foldersFrom(tree, to.ino))
  return file.isLink || (file.mode & closed) === 0 ? file.mode : closing(file.mode, closed)
}
