import type { Tree } from '../tree/tree.js'
import type { Places } from './places.js'
import type { RecentOps } from './recent-ops.js'
import type { TreeEdits } from './tree-edits.js'

/** What the rules for offline work see and use. */
export interface Scene {
  readonly tree: Tree
  readonly ops: RecentOps
  readonly places: Places
  readonly edits: TreeEdits
  /** Whether a program on this device has the file open for writing, or has unflushed writes to it. */
  isBeingWritten(ino: number): boolean
  /** The op `trashing` has moved an item into a can, and this device or another has brought it back. */
  returned(ino: number, trashing: number): void
}
