import type { Op } from '../../log/ops.js'
import type { Vector } from '../../log/version-vector.js'

/**
 * Assigns entries positions that do not follow from the entries alone. Entries are sorted by height, then by key, and
 * entries without a height come last. An entry's height is at least that of every entry that it had seen.
 */
export interface Places {
  /** Called after an entry was applied, within its transaction. */
  took(inc: number, seq: number, ops: readonly Op[], context: Vector): void
  /** Recomputes the heights. Returns the height above which entries may have moved, or undefined if none has. */
  advance(): number | undefined
  /** Only for entries that may still be reordered. */
  heightOf(inc: number, seq: number): number | undefined
  /** The height up to which nothing will be reordered, given the entries that each device has acknowledged. */
  finalHeight(members: readonly Vector[]): number
  /** The height up to which a device that had the entries `seen` had them in their present order. */
  knownHeight(seen: Vector): number
  /** Marks the entries up to this height as final. */
  settle(height: number): void
  /** Reads the tables again. */
  reload(): void
}

/** The queries that `Places` asks the engine about entries that may still be reordered. */
export interface PlacedLogs {
  contextOf(inc: number, seq: number): Vector
  firstOp(inc: number, seq: number): number
  applied(inc: number): number
}
