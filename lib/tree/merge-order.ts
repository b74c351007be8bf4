import type { UnsettledOps } from './merge-steps.js'
import type { UndoRecord } from './undo-record.js'

/** The port through which a merge asks the order engine about ops that are applied but not final. */
export interface MergeOrder {
  /** The undo record of an op. */
  recordOf(op: number): UndoRecord | undefined
  /** The inode that an op writes to, or 0 if it is not such a write. */
  writtenBy(op: number): number
  /** The origin of an op that appends (lib/log/origin.ts). */
  originOf(op: number): number | undefined
  /** Negative if `a` comes before `b`. */
  compare(a: number, b: number): number
  /** Whether the ops that an op has seen may be in another order here than on its device, as with a chain. */
  readonly isReordered: boolean
  readonly unsettled: UnsettledOps
}

/** For an engine whose ops are final as soon as they are applied. */
export const NO_ORDER: MergeOrder = {
  recordOf: () => undefined,
  writtenBy: () => 0,
  originOf: () => undefined,
  compare: (a, b) => a - b,
  isReordered: false,
  unsettled: {
    opOf: () => undefined,
    viewOf: () => undefined,
    isFinal: () => true,
    replacementsBefore: () => [],
    choicesBefore: () => [],
  },
}
