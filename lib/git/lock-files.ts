/** Git locks a file by creating `NAME.lock` beside it. These functions let a mount make that exclude other devices. */
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { Posix } from '../vfs/posix.js'
import { commonDirOf, GitFolders, inodeBelow } from './directories.js'

const SUFFIX = '.lock'

interface LockFilesHost {
  readonly tree: Tree
  readonly settings: { readonly knowsGit: boolean }
}

/** The repository whose delegation a new file needs, if it is one of git's locks. */
export function repositoryLockedBy({ tree, settings }: LockFilesHost, parent: number, name: Buffer): Inode | undefined {
  if (name.toString('latin1', name.length - SUFFIX.length) !== SUFFIX || !settings.knowsGit) return undefined
  const folder = new GitFolders(tree).of(parent)
  return folder && commonDirOf(tree, folder.gitDir)
}

/**
 * The last name of a file that was removed from a git directory. The kernel cannot be told of that while git is creating
 * its lock in the same folder, so git could go on to read the version that the previous holder has replaced.
 */
export function formerGitName(
  { tree, settings }: LockFilesHost,
  file: Inode,
): { parent: number; name: Buffer } | undefined {
  const grave = settings.knowsGit ? tree.rows.orphan(file.ino) : undefined
  if (!grave?.name.length || !new GitFolders(tree).of(grave.parent)) return undefined
  return { parent: grave.parent, name: tree.openName(grave.key, grave.name) }
}

/**
 * If the contents of a new `packed-refs` have not arrived, git sees a stand-in with older tips, and a commit would hide
 * the real ones. Adopting the stand-in turns the new file into a conflict copy, whose tips get branches.
 */
export function adoptPackedRefs(
  { tree, posix }: { tree: Tree; posix: Pick<Posix, 'standIns'> },
  repository: Inode,
  lockName: Buffer,
): Promise<void> | undefined {
  const { standIns } = posix
  const packed = lockName.toString() === 'index.lock' ? undefined : inodeBelow(tree, repository, 'packed-refs')
  const shown = packed && standIns.to.shownFor(packed.ino)
  if (!shown || !standIns.to.isShown(shown)) return undefined
  return Promise.resolve(standIns.to.ready(shown)).then(() => standIns.to.adopt(shown))
}
