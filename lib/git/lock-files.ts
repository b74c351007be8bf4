/** Git locks a file by creating `NAME.lock` beside it. These functions let a mount make that exclude other devices. */
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { Posix } from '../vfs/posix.js'
import type { CopyExcluder } from './copy-excluder.js'
import { commonDirOf, GitFolders, inodeBelow } from './directories.js'
import { MAX_REFLOG_BYTES } from './limits.js'
import { readWhole } from './read-whole.js'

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

interface LockingHost {
  readonly tree: Tree
  readonly posix: Pick<Posix, 'standIns'>
  readonly reader: Pick<ReadEngine, 'start'>
  readonly gitExcludes: Pick<CopyExcluder, 'beforeLock'>
  readonly checkoutGate: { beforeLock(gitDir: number): Promise<void> | undefined }
}

/** Await the result, if there is one, before a lock file is created. It rejects if git must not get the lock. */
export function prepareLock(
  host: LockingHost,
  repository: Inode,
  parent: number,
  lockName: Buffer,
): Promise<unknown> | undefined {
  const prepare = (): Promise<unknown> | undefined => prepareFiles(host, repository, parent, lockName)
  const settling = lockName.toString() === 'index.lock' ? host.checkoutGate.beforeLock(parent) : undefined
  return settling ? settling.then(prepare) : prepare()
}

function prepareFiles(
  host: LockingHost,
  repository: Inode,
  parent: number,
  lockName: Buffer,
): Promise<unknown> | undefined {
  if (hasOutdatedIndex(host, parent, lockName)) return Promise.reject(fail('EIO', 'the new index has not arrived'))
  // One of these is for the index, and the other for all other locks.
  const preparing = host.gitExcludes.beforeLock(repository, lockName) ?? adoptPackedRefs(host, repository, lockName)
  const fetch = (): Promise<unknown> | undefined => fetchList(host, parent, lockName)
  return preparing?.then(fetch) ?? fetch()
}

/** A commit from the stand-in of an index would undo the commit that is still arriving. `git status` needs no lock. */
function hasOutdatedIndex({ tree, posix }: LockingHost, parent: number, lockName: Buffer): boolean {
  const index = lockName.toString() === 'index.lock' ? inodeBelow(tree, tree.get(parent)!, 'index') : undefined
  return index !== undefined && posix.standIns.to.shownFor(index.ino) !== index.ino
}

/**
 * Git takes a read error in a reflog or in `shallow` for the end of the file, and would replace the file by what it has
 * read. It therefore gets the lock only if the whole file can be read.
 */
function fetchList(
  { tree, posix, reader }: LockingHost,
  parent: number,
  lockName: Buffer,
): Promise<Buffer> | undefined {
  const name = lockName.subarray(0, -SUFFIX.length)
  const path = (new GitFolders(tree).of(parent)?.path ?? '') + name.toString('latin1')
  const ino = /^(logs\/|shallow$)/.test(path) ? tree.lookup(tree.get(parent)!, name) : 0
  const file = ino === 0 ? undefined : tree.get(posix.standIns.to.shownFor(ino))
  return file && file.size <= MAX_REFLOG_BYTES ? readWhole(reader, file, MAX_REFLOG_BYTES) : undefined
}

/**
 * If the contents of a new `packed-refs` have not arrived, git sees a stand-in with older tips, and a commit would hide
 * the real ones. Adopting the stand-in turns the new file into a conflict copy, whose tips get branches.
 */
function adoptPackedRefs({ tree, posix }: LockingHost, repository: Inode, lockName: Buffer): Promise<void> | undefined {
  const { standIns } = posix
  const packed = lockName.toString() === 'index.lock' ? undefined : inodeBelow(tree, repository, 'packed-refs')
  const shown = packed && standIns.to.shownFor(packed.ino)
  if (!shown || !standIns.to.isShown(shown)) return undefined
  return Promise.resolve(standIns.to.ready(shown)).then(() => standIns.to.adopt(shown))
}
