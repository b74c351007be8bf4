/** The ports through which POSIX calls ask the upkeep layer and the services of the order. */
import { type ContentOp, type Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import { Inode } from '../tree/inode.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Outcome } from '../tree/tree.js'

/** Stand-ins, which are shown for files whose new content has not arrived yet (stand-ins/former-content.ts). */
export interface StandIns {
  /** Returns the inode that is shown in place of `ino`. */
  shownFor(ino: number): number
  /** Whether `ino` is shown in place of another inode. */
  isShown(ino: number): boolean
  /** The inode whose size and content an open handle of `file` gets: a former version, or `file` itself. */
  contentFor(file: Inode): Inode
  /** The same, for a handle that is about to read. */
  reading(file: Inode): Inode
  /** Call this before `adopt` when `ino` is opened for appending. True if its name now refers to another inode. */
  yieldToAppend(ino: number): boolean
  /**
   * Call this before `ino` is changed locally: a stand-in then becomes the real file. Throws if that is not possible.
   */
  adopt(ino: number): void
  /** Returns a promise to await before `adopt`, or undefined if there is no need to wait. */
  ready(ino: number): Promise<void> | undefined
  /** The file that a stand-in is shown for, or else `inode` itself. */
  fileOf(inode: Inode): Inode
  /** Call this when the permissions or extended attributes of a file were changed locally. */
  attributesChanged(ino: number): void
  /** Call this when ops of other devices were applied. */
  received(changes: ChangeSet): void
}

/** Keeps open files stable while other devices change them (views/file-views.ts). */
export interface OpenViews {
  beforeMerge(slice: readonly Arrived[]): (() => void) | undefined
  mustFollow(slice: readonly Arrived[], waiting: readonly Op[]): boolean
  received(changes: ChangeSet): void
  written(inode: Inode, op: ContentOp): Outcome | Promise<Outcome> | undefined
  /** Whether `written` may do more with a flush of this inode than let it pass. */
  divertsWrites(inode: Inode): boolean
  withCommit<T>(file: Inode, submit: () => T): T
  originalOf(ino: number): Inode | undefined
  isLocked(ino: number): boolean
  released(ino: number): void
}

/** Shows whole folders that are in conflict otherwise than the tree has them (whole-folders/folder-views.ts). */
export interface ShownFolders {
  /** Whether programs must not look into the directory. */
  isClosed(dir: Inode): boolean
  /** Whether the directory is in a version that only this device shows as a conflict copy. Elsewhere it may be in use. */
  isDisplaced(dir: number): boolean
  /** Whether a thread's path may have led into the directory by way of a version that has just left that path. */
  mustLookAgain(dir: number, pid: number): boolean
  /** The inode that programs find under a name, or 0 for none. Undefined if that is the one in the tree. */
  shownAt(dir: number, name: Buffer): number | undefined
  /** The entry that a listing has in place of the tree's entry for `ino`, if it has another. */
  listedFor(ino: number): { name: Buffer; ino: number } | undefined
}

/** Removes the conflict copies that have become redundant (redundant-copies.ts). */
export interface CopyCleaner {
  received(changes: ChangeSet): void
  closed(ino: number): void
}

const nothing = (): undefined => undefined

export const NO_STAND_INS: StandIns = {
  shownFor: (ino) => ino,
  isShown: () => false,
  contentFor: (file) => file,
  reading: (file) => file,
  yieldToAppend: () => false,
  adopt: nothing,
  ready: nothing,
  fileOf: (inode) => inode,
  attributesChanged: nothing,
  received: nothing,
}

export const NO_VIEWS: OpenViews = {
  beforeMerge: nothing,
  mustFollow: () => false,
  isLocked: () => false,
  received: nothing,
  written: nothing,
  divertsWrites: () => false,
  withCommit: (_file, submit) => submit(),
  originalOf: nothing,
  released: nothing,
}

export const NO_SHOWN_FOLDERS: ShownFolders = {
  isClosed: () => false,
  isDisplaced: () => false,
  mustLookAgain: () => false,
  shownAt: nothing,
  listedFor: nothing,
}

export const NO_COPY_CLEANER: CopyCleaner = { received: nothing, closed: nothing }
