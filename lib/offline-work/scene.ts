import type { Inode } from '../tree/inode.js'
import type { Content } from '../tree/merge/state.js'
import type { Tree } from '../tree/tree.js'
import type { Noted } from './notices.js'
import type { Places } from './places.js'
import type { RecentOps } from './recent-ops.js'
import type { TrashMoves } from './trash-moves.js'
import type { TreeEdits } from './tree-edits.js'

/** What the rules for offline work see and use. */
export interface Scene {
  readonly tree: Tree
  readonly ops: RecentOps
  readonly places: Places
  readonly trash: TrashMoves
  readonly edits: TreeEdits
  /** The setting `git`. */
  readonly knowsGit: boolean
  /** Whether a program on this device has the file open for writing, or has unflushed writes to it. */
  isBeingWritten(ino: number): boolean
  /** The contents of a file at an earlier version, if they are still known. */
  versionOf(file: Inode, version: number): Content | undefined
  /** Tells the user of this device. Each device has to find its notices, also if another one has made the changes. */
  notice(noted: Noted): void
}
