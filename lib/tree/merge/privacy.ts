/**
 * Keeps a merge from making contents readable to more people (docs/internals/merging.md, "Permissions"). These rules apply
 * only to ops with a horizon.
 */
import {
  ALL_READERS,
  closedBy,
  closedByFolders,
  closing,
  letsOwnerIn,
  readingBits,
  type Permissions,
} from '../permissions.js'
import { ROOT_INO, type MergeInode, type MergeState } from './state.js'

/** The flags of a directory hold its ceiling from this bit on. */
const CEILING_SHIFT = 3
const ROOT_UID = 0
const OWN_FOLDERS = Buffer.from('.dfs')

/** The bits that a directory lacked when another was last merged into it. Changes to that other one cannot set them. */
export function ceilingOf({ flags }: Pick<MergeInode, 'flags'>): number {
  return (flags >> CEILING_SHIFT) & ALL_READERS
}

export function withCeiling(flags: number, closed: number): number {
  return (flags & ~(ALL_READERS << CEILING_SHIFT)) | (closed << CEILING_SHIFT)
}

/**
 * Lets the directory `target` take in the files of a directory with these permissions. Returns false if they have to stay
 * apart, because no mode keeps the owner of `target` out.
 */
export function uniteDirectories(state: MergeState, target: MergeInode, other: Permissions, name: Buffer): boolean {
  if (!state.keepsPrivate) return true
  const own = state.permissionsOf(target)
  // Root creates the folders of a copy with mode 700 before it sets their owners, and dfs needs its own folders united.
  const isExposed = letsOwnerIn(own, other) && !name.subarray(0, OWN_FOLDERS.length).equals(OWN_FOLDERS)
  if (isExposed && other.uid !== ROOT_UID) return false
  state.touch(target)
  if (isExposed && state.isMerge4) target.uid = ROOT_UID
  target.flags = withCeiling(target.flags, readingBits(own.mode) & ~own.mode)
  close(state, target, closedBy(own, other))
  return true
}

/** Before root gives its folder `alias` to `uid`: if the union has taken the directory from that user, it goes back. */
export function returnToOwner(state: MergeState, dir: MergeInode, alias: number, uid: number | undefined): void {
  if (uid === undefined || dir.ino === alias || dir.uid !== ROOT_UID || ceilingOf(dir) === 0) return
  const creation = state.namingsOf(alias).at(0)
  if (creation === undefined || state.attributesBefore(dir.ino, [creation])?.uid !== uid) return
  state.touch(dir)
  dir.uid = uid
}

/** Prepares `file` for getting the contents of `source`. Returns false if no mode can keep them private there. */
export function admitContents(state: MergeState, file: MergeInode, source: MergeInode): boolean {
  if (!state.keepsPrivate) return true
  const [own, other] = [state.permissionsOf(file), state.permissionsOf(source)]
  if (letsOwnerIn(own, other)) return false
  close(state, file, closedBy(own, other))
  return true
}

/** Call it when the merge, and not a user, takes `inode` from one directory to another. `from` may be unknown. */
export function leaveDirectory(
  state: MergeState,
  inode: MergeInode,
  from: MergeInode | undefined,
  to: MergeInode,
): void {
  if (state.keepsPrivate && from !== to) leaveFolders(state, inode, from && upFrom(state, from), to)
}

/** Keeps `inode`, which is in the directory `to`, as private as it was below the folders `left`. Either may be unknown. */
export function leaveFolders(
  state: MergeState,
  inode: MergeInode,
  left: Permissions[] | undefined,
  to: MergeInode | undefined,
): void {
  const closed = left && to ? closedByFolders(state.permissionsOf(inode), left, upFrom(state, to)) : ALL_READERS
  close(state, inode, closed)
}

function upFrom(state: MergeState, dir: MergeInode): Permissions[] {
  const dirs = new Set([dir])
  for (const { ino, parent } of dirs) {
    const above = ino === ROOT_INO ? undefined : state.get(parent)
    if (above) dirs.add(above)
  }
  return [...dirs].map((one) => state.permissionsOf(one))
}

function close(state: MergeState, inode: MergeInode, closed: number): void {
  if ((inode.isFile || inode.isDir) && (inode.mode & closed) !== 0) state.setMode(inode, closing(inode.mode, closed))
}
