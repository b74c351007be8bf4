/**
 * All that a merge rule can know or change (docs/internals/merging.md, "Why devices converge"). Every answer follows
 * from the entries up to the op that is being applied. The dependency check keeps the rules from importing anything
 * else that has state, so do not add a member whose result could differ between devices.
 *
 * The numbers of inodes and ops differ between devices. Test them only for equality, and sort them with `compare`.
 */
import type { Time } from '../../clock.js'
import type { DfsErrorCode } from '../../errors.js'
import type { ChunkRef, ContentOp, CreateOp, Op, Rules, SetAttrOp, XattrOp } from '../../log/ops.js'
import type { SeenPermissions } from '../../log/rules.js'
import type { Inode } from '../inode.js'
import type { Permissions } from '../permissions.js'

export { authorOf, ROOT_INO, WAS_APPENDED_TO } from '../inode.js'

export type Outcome = '' | DfsErrorCode

/** An inode as the log has made it: without unflushed writes, access times or open handles. */
export type MergeInode = Pick<
  Inode,
  'ino' | 'mode' | 'nlink' | 'uid' | 'gid' | 'parent' | 'version' | 'flags' | 'stored' | 'isDir' | 'isFile'
>

export type Attributes = Pick<CreateOp, 'mode' | 'uid' | 'gid' | 'xattrs'>

/** The ops that the device of an op had applied before it made that op. */
export interface View {
  /** Whether the op with this id is among them. Always true for 0. */
  sees(op: number): boolean
}

/** A name, and the op that placed it. `op` is negative if the file was moved there. */
export interface Place {
  parent: number
  name: Buffer
  op: number
}

/** A name in a directory. `op` is that of its Place. */
export interface Entry {
  name: Buffer
  ino: number
  op: number
}

/** The op `op` made an inode a conflict copy of the inode `of`. */
export interface Conflict {
  of: number
  op: number
}

export interface Extent {
  off: number
  len: number
  chunk: number
  coff: number
}

export interface Content {
  size: number
  extents: Extent[]
}

/** The bytes that `op` has appended to the version `root`. `isLoose`: its device had not seen the file's root. */
export interface Run {
  op: number
  off: number
  len: number
  root: number
  isLoose: boolean
}

/** The bytes that one op has appended; their extents begin at 0. */
export interface Appendix {
  op: number
  len: number
  extents: Extent[]
}

/** An earlier state of a file. `runs` were appended to the version `root`. `since`: see `Wanted`. */
export interface Snapshot extends Content {
  version: number
  runs: Run[]
  root: number
  since: Appendix[]
}

/** Selects a state of a file by its root version and by the appends that it has. */
export type StateTest = (root: number, hasRun: (op: number) => boolean) => boolean

/**
 * Selects the latest state that passes a test, or a version. With `by`, it goes back from that version to before any
 * write that `by` had not seen, and `since` gets the later appends whose devices had not seen that write either.
 */
export type Wanted = StateTest | { version: number; by?: View }

/** The op `id` gave the name of the file `ino` to another file. `since` is the op that took the name away. */
export interface Replacement {
  id: number
  ino: number
  since: number
  parent: number
  name: Buffer
}

/** The op `id` resolved a conflict, and kept a file at `version`. */
export interface Choice {
  id: number
  version: number
}

export interface MergeState {
  /** Whether the current op has the mark `merge-4`. */
  readonly isMerge4: boolean

  // Earlier ops. Nothing is known of those before the horizon.

  /** Whether the ops that an op has seen may be in another order here than on its device, as with a chain. */
  readonly isReordered: boolean
  isBeforeHorizon(op: number): boolean
  opOf(id: number): Op | undefined
  rulesOf(id: number): Rules | undefined
  viewOf(id: number): View | undefined
  /** The origin of an op that appends (lib/log/origin.ts). */
  originOf(id: number): number | undefined
  /** Negative if `a` comes before `b`. Ops before the horizon are in an arbitrary order that all devices share. */
  compare(a: number, b: number): number
  /** The first replacement of `ino` of which the current op had seen no step. */
  unseenReplacement(ino: number): Replacement | undefined
  /** The resolutions that keep `ino` and that the current op had not seen, in their order. */
  unseenChoices(ino: number): Choice[]
  /** The same for the ops that rename or remove it. */
  unseenNameChanges(ino: number): number[]
  /** The same for the ops that create or rename it. */
  unseenPlacements(ino: number): number[]
  /** The same for the ops that give its name to a new file, and state it as the predecessor. */
  unseenSuccessions(ino: number): number[]
  /** The same for the ops that list this number among their unions. */
  unseenReliances(dir: number): number[]
  /** The file whose name an earlier op has given to the new file `ino`, or 0. It reads every op, so use it rarely. */
  predecessorOf(ino: number): number
  /** Whether an earlier op that the append `id` had not seen repeats or moves its lines. */
  hasUnseenRepeat(id: number): boolean
  /** All earlier ops that give `ino` a name or take one, in their order. It reads every op, so use it rarely. */
  namingsOf(ino: number): number[]
  /** The same for the ops that put a name into the directory with this very number. */
  namingsIn(dir: number): number[]
  /** The same for the ops that change the attributes of the inode with this very number. */
  attributeChangesOf(ino: number): number[]
  /** The name of the device that writes a log. */
  author(log: number): string

  // Inodes. One that was removed before the horizon does not exist.

  /** An alias gives the inode that it stands for. */
  get(ino: number): MergeInode | undefined
  /** Like `get`, but only for an inode that has a name. */
  linked(ino: number): MergeInode | undefined
  resolve(ino: number): number
  /** The last name of a removed inode, which is empty if it is not known, and the op that removed it. */
  graveOf(inode: MergeInode): Place | undefined
  /** Whether `dir` is `top` or lies below it. */
  isWithin(dir: MergeInode, top: MergeInode): boolean
  /** Creates a blank inode with this time of modification. No inode with a name may have the number. */
  add(ino: number, time: Time): MergeInode
  /** The same for the inode of a create op. */
  fresh(op: CreateOp): MergeInode
  /** Lets a new inode count as removed, from the same name as `like`. */
  bury(inode: MergeInode, like: MergeInode | undefined): void
  /** Makes the number of a new or removed directory stand for `target`. */
  setAlias(ino: number, target: number): void
  /** The numbers that stand for a directory. */
  aliasesOf(ino: number): number[]
  /** Makes an alias stand for another directory, or with 0, frees its number. */
  redirect(alias: number, target: number): void
  /** Call it before you assign to a field of an inode that is not new. */
  touch(inode: MergeInode): void
  /** Whether the rules in privacy.ts apply to the current op. */
  readonly keepsPrivate: boolean
  permissionsOf(inode: MergeInode): Permissions
  /** False if the inode does not exist. The op depends on all others that use the inode, even if they only read it. */
  hasOtherPermissions(ino: number, seen: SeenPermissions): boolean
  /** Also adjusts the ACL. */
  setMode(inode: MergeInode, mode: number): void
  copyXattrs(from: MergeInode, to: MergeInode): void
  /** The attributes of `ino` before the given ops. For an alias, they must include the op that has made it one. */
  attributesBefore(ino: number, ops: number[]): Attributes | undefined
  /** Replaces all of them. */
  setAttributes(inode: MergeInode, attributes: Attributes): void
  /** Applies a change as it is. */
  changeAttributes(op: SetAttrOp | XattrOp): void
  conflictOf(ino: number): Conflict | undefined
  setConflict(ino: number, to: Conflict | null): void
  /** The conflict copies of `ino` that have a name. */
  conflictsOf(ino: number): MergeInode[]
  /** The same, with those that were dropped. */
  everyCopyOf(ino: number): MergeInode[]
  /** Those that were dropped because they equalled it, and have an unseen version or `unseenNameChanges`. */
  droppedCopiesOf(ino: number): MergeInode[]

  // Names

  at(dir: MergeInode, name: Buffer): { ino: number; op: number } | undefined
  /** One of the names of an inode. */
  placeOf(inode: MergeInode): Place | undefined
  placesOf(inode: MergeInode): Place[]
  isEmptyDir(ino: number): boolean
  entriesOf(dir: MergeInode): Entry[]
  /** Adds a free name to an inode, which may have been removed. `mark` is the `op` of its Place. */
  name(inode: MergeInode, dir: MergeInode, name: Buffer, mark: number, time: Time): void
  unname(dir: MergeInode, name: Buffer, inode: MergeInode, id: number, time: Time): void
  /** These two change only the directory's entry, and no inode. `old` is null if the name is known to be free. */
  put(dir: MergeInode, name: Buffer, ino: number, mark: number, old?: null): void
  take(dir: MergeInode, name: Buffer): void
  /** Updates the inodes after a name was moved with `take` and `put`. */
  moved(inode: MergeInode, from: MergeInode, to: MergeInode, time: Time): void
  /** Call it when the names of a directory change, and it gains so many links. */
  touchNames(dir: MergeInode, links: number): void
  /** Sets the times of a directory, after `touchNames`. */
  stamp(dir: MergeInode, time: Time): void

  // Contents. Appends before the horizon have no run, and count as written content.

  /** The extents within [from, to), cut to that range. */
  extents(inode: MergeInode, from?: number, to?: number): Extent[]
  digestOf(extents: readonly Extent[]): Buffer
  /** Whether these extents of a file have the digest, or had it before the repacks that the op has not seen. */
  hasDigest(inode: MergeInode, extents: readonly Extent[], digest: Buffer): boolean
  /** Whether two files have the same extents, or two symlinks the same target. It searches from the offset `from`. */
  hasSameContent(a: MergeInode, b: MergeInode, from: number): boolean
  /** Sorted by offset. */
  runs(inode: MergeInode): Run[]
  /** The version before the first run. */
  rootOf(inode: MergeInode): number
  /** The root, if the current op had not seen it. */
  unseenRoot(inode: MergeInode): number | undefined
  /** Of each log, the last append to the file, if the current op had not seen it. */
  unseenAppends(inode: MergeInode): number[]
  /** Whether `version` is the root or has a run. A version before the horizon stands for any root that was seen. */
  buildsOn(inode: MergeInode, version: number): boolean
  /** Undefined if the state lies before the horizon. */
  rewind(inode: MergeInode, wanted: Wanted): Snapshot | undefined
  /** Applies a content op to the file as it is. */
  write(op: ContentOp, id: number, chunkNumber: (ref: ChunkRef) => number, isLoose?: boolean): Outcome
  addExtent(inode: MergeInode, off: number, len: number, chunk: number, coff: number): void
  /** Drops the extents from an offset on. */
  dropExtents(inode: MergeInode, from: number): void
  setRun(inode: MergeInode, op: number, to: Omit<Run, 'op'> | null): void
  /** These two include the runs before the horizon, which a later op with a lower horizon may need. */
  copyRuns(from: MergeInode | Snapshot, to: MergeInode): void
  clearRuns(inode: MergeInode): void
}
