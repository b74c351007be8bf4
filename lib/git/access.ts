/** Chooses permissions, so that tidying makes nothing readable to more people than before. */
import { fail } from '../errors.js'
import { ACL_ACCESS, chmodAcl } from '../tree/acl.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { Access } from '../vfs/new-inodes.js'

export const OWNER_ONLY = 0o700
const READ_WRITE = 0o666
const READ_BY_ALL = 0o444
const SEARCH_BY_ALL = 0o111

/**
 * The permissions of a new file in `dir` that has content from `sources`. Throws EPERM if the sources are restricted to
 * different people.
 */
export function accessFor(tree: Tree, sources: readonly Inode[], dir: Inode): Access {
  const restricted = sources.filter((source) => !allows(tree, source, READ_BY_ALL))
  const model = restricted[0] ?? sources[0]
  if (restricted.some((source) => ownersOf(tree, source) !== ownersOf(tree, model)))
    throw fail('EPERM', 'the versions of a file in a git directory have different owners')
  let mode = sources.reduce((bits, source) => bits & source.mode, READ_WRITE)
  if (sources.some((source) => isExposedIn(tree, tree.get(source.parent), dir))) mode &= OWNER_ONLY
  const acl = tree.getXattr(model, ACL_ACCESS)
  return { mode, uid: model.uid, gid: model.gid, acl: acl && chmodAcl(acl, mode) }
}

/** Whether somebody may be able to reach the files in the folder `to`, but not those in `from`. */
export function isExposedIn(tree: Tree, from: Inode | undefined, to: Inode): boolean {
  const kept = barriersOf(tree, to)
  return [...barriersOf(tree, from)].some((barrier) => !kept.has(barrier))
}

/** Describes the folders from `dir` upwards that not everybody can enter. They may have been removed. */
function barriersOf(tree: Tree, dir: Inode | undefined): Set<string> {
  const [barriers, seen] = [new Set<string>(), new Set<number>()]
  for (let at = dir; at && at.ino !== ROOT_INO && !seen.has(at.ino); at = tree.get(at.parent)) {
    seen.add(at.ino)
    if (!allows(tree, at, SEARCH_BY_ALL)) barriers.add(`${at.mode & SEARCH_BY_ALL} ${ownersOf(tree, at)}`)
  }
  return barriers
}

/** An ACL can deny to one user what the mode allows to all. */
function allows(tree: Tree, inode: Inode, bits: number): boolean {
  return (inode.mode & bits) === bits && !tree.getXattr(inode, ACL_ACCESS)
}

/** Equal for two inodes if their mode bits apply to the same people. */
function ownersOf(tree: Tree, inode: Inode): string {
  const acl = tree.getXattr(inode, ACL_ACCESS)
  return `${inode.uid} ${inode.gid} ${acl ? chmodAcl(acl, 0).toString('hex') : ''}`
}
