/** Decides whether a conflict copy holds a version that its author has replaced. In any doubt, it does not. */
import { GitFolders, isInGitDirectory } from '../../git/directories.js'
import type { Replica } from '../../replica/replica.js'
import { isConflictName, plainName } from '../../tree/conflict-name.js'
import { authorOf, INO_HIGH, type Inode } from '../../tree/inode.js'
import { isCopyNumber, spareOf } from '../../tree/merge/numbers.js'
import type { UnsettledOps } from '../../tree/merge-order.js'
import type { Rows } from '../../tree/rows.js'
import { isAsDescribed, rootOf } from '../../tree/seen-file.js'
import { TreeUnits } from '../../tree/tree-units.js'
import type { Tree } from '../../tree/tree.js'
import type { Name, NameChange, NameChanges } from './name-changes.js'

type Parts = Pick<Replica, 'tree' | 'log' | 'applier' | 'members'>

export interface CopyName {
  parent: number
  name: Buffer
}

/** Returns a conflict name of `copy` that is no longer needed. `index` must be up to date. */
export function supersededName(parts: Parts, index: NameChanges, copy: Inode): CopyName | undefined {
  const { tree, applier } = parts
  const { rows } = tree
  const changes = changesByAuthor(parts, index, copy)
  const last = changes.findLast(({ isReplaced }) => !isReplaced)
  const view = last && applier.order.to.unsettled.viewOf(last.id)
  const writes = [copy.version, rootOf(rows, copy), ...rows.appended.lastOps(copy.ino)]
  if (!view || !writes.every((write) => view.sees(write))) return undefined
  if (copy.nlink > 1 && mayHideEdit(parts, copy)) return undefined
  if (last.discarded) return isAsDescribed(rows, copy, last.discarded) ? removableNames(tree, copy)[0] : undefined
  // The author still has this version under another name, so the content must stay in the tree.
  return removableNames(tree, copy).find(({ parent, name }) => {
    const plain = plainName(name).toString('latin1')
    const isPlain = (one?: Name): boolean => one?.name === plain && rows.resolve(one.dir) === parent
    const hasLeft = isPlain(changes.findLast(({ lost, gained }) => isPlain(lost) || isPlain(gained))?.lost)
    return hasLeft && (copy.nlink > 1 || hasBackup(rows, copy, plain, changes))
  })
}

/**
 * The changes that the author of the copy's version has made to the file since, in order. There are none if somebody
 * has renamed, linked or kept that version without the author's knowledge.
 */
function changesByAuthor({ tree, log, applier }: Parts, index: NameChanges, copy: Inode): NameChange[] {
  const order = applier.order.to
  const follows = (id: number, earlier: number): boolean => hasSeen(order.unsettled, id, earlier)
  const conflict = tree.rows.conflicts.get(copy.ino)!
  // Until a device learns of a copy that a write has made, it finds that version in the original inode.
  const ofOriginal = isCopyNumber(copy.ino)
    ? index.of(conflict.of).filter(({ id, isKept }) => isKept || !follows(id, conflict.op))
    : []
  const all = [...ofOriginal, ...index.of(copy.ino)].filter(({ id }) => follows(id, copy.version))
  const author = log.deviceOf(authorOf(copy))
  const own = all
    .filter(({ id, isKept }) => !isKept && log.deviceOf(logOf(id)).equals(author))
    .sort((a, b) => order.compare(a.id, b.id))
  const last = own.findLast(({ isReplaced }) => !isReplaced)
  const isWanted = last && all.some(({ id, gained, isKept }) => (gained || isKept) && !follows(last.id, id))
  return isWanted ? [] : own
}

/** Unlike a view, this tells the earlier ops of a log from the later ones. */
function hasSeen(ops: UnsettledOps, id: number, other: number): boolean {
  return logOf(id) === logOf(other) ? other <= id : ops.viewOf(id)!.sees(other)
}

function logOf(id: number): number {
  return Math.floor(id / INO_HIGH)
}

/**
 * The removal of one of several names takes effect whatever the file holds by then, and a merge sets a replaced file
 * aside only once (lib/tree/merge/saves.ts). A third device's edit in place would then be left under a backup name.
 */
function mayHideEdit({ tree, applier, members }: Parts, copy: Inode): boolean {
  const cause = applier.order.to.unsettled.opOf(tree.rows.conflicts.get(copy.ino)!.op)
  const isSetAside = !cause || cause.type === 'content' || ('basis' in cause && cause.basis?.replaces?.ino === copy.ino)
  return isSetAside && members.writers().length > 2
}

/** Whether the author kept the version under a name such as `plain~`, and the merge has put its content there. */
function hasBackup(rows: Rows, copy: Inode, plain: string, changes: NameChange[]): boolean {
  const replacement = changes.findLast(({ isReplaced }) => isReplaced)
  const backup = replacement && rows.get(spareOf(replacement.id))
  const name = changes.findLast(({ gained }) => gained)?.gained?.name
  if (!backup?.nlink || backup === copy || !name?.startsWith(plain)) return false
  return backup.size === copy.size && rows.hasSameExtents(backup, copy, 0)
}

/**
 * Files that belong together form one version, and lib/git turns the copies in a repository into branches. A repository
 * that has arrived only in part is no unit yet. Its settings are files like any other.
 */
function removableNames(tree: Tree, copy: Inode): CopyName[] {
  const [units, git] = [new TreeUnits(tree), new GitFolders(tree)]
  const standsAlone = ({ parent, name }: CopyName): boolean => {
    const { kind } = units.of(parent, name.toString('latin1'))
    return kind === 'git' ? git.isSetting(parent, name) : kind === 'file' && !isInGitDirectory(tree, parent)
  }
  return tree.rows
    .namesOf(copy)
    .map(({ parent, key, name }) => ({ parent, name: tree.openName(key, name) }))
    .filter((one) => isConflictName(one.name) && standsAlone(one))
}
