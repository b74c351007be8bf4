/** The ports through which POSIX calls ask the upkeep layer and the services of the order. */
import { type ContentOp, type Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import { Inode } from '../tree/inode.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Outcome } from '../tree/tree.js'

/** Files whose new content is not here yet, and what stands for them meanwhile (history/former-content.ts). */
export interface StandIns {
  /** The inode that is seen in place of `ino`. */
  shownFor(ino: number): number
  /** Whether it is seen in place of another. */
  isShown(ino: number): boolean
  /** The inode whose size and content an open handle of `file` gets: a former version, or `file` itself. */
  contentFor(file: Inode): Inode
  /** The same, for a handle that is about to read. */
  reading(file: Inode): Inode
  /** Before `adopt`, when `ino` is opened to append. True: its name stands for another inode now. */
  yieldToAppend(ino: number): boolean
  /** It is about to be changed here. Throws. */
  adopt(ino: number): void
  /** What to await before `adopt`; undefined: nothing. */
  ready(ino: number): Promise<void> | undefined
  /** Ops of others were applied. */
  received(changes: ChangeSet): void
}

/** Keeps open files steady while others change them (views/file-views.ts). */
export interface OpenViews {
  beforeMerge(slice: readonly Arrived[]): (() => void) | undefined
  mustFollow(slice: readonly Arrived[], waiting: readonly Op[]): boolean
  received(changes: ChangeSet): void
  written(inode: Inode, op: ContentOp): Outcome | Promise<Outcome> | undefined
  originalOf(ino: number): Inode | undefined
  released(ino: number): void
}
