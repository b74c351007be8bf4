/**
 * Keeps the ops, contexts and undo records of entries that may still be reordered. The tables have all of them. The
 * most recently applied entries, which are the most likely to be undone, are also cached in memory.
 */
import type { Op } from '../../log/ops.js'
import { decodeVector, encodeVector, type Vector } from '../../log/version-vector.js'
import { decodeUndo, encodeUndo, type UndoRecord } from '../../tree/undo-record.js'
import type { PlacedEntry, UnstableEntries } from './unstable-entries.js'

/** The number of ops cached in memory, at about a kilobyte each. */
const MAX_HELD_OPS = 16_384

export interface Held {
  ops: Op[]
  records: UndoRecord[]
  context: Vector
}

export class PlacedRecords {
  readonly #placed: UnstableEntries
  readonly #ops: (inc: number, seq: number) => Op[]
  readonly #held = new Map<PlacedEntry, Held>()
  #heldOps = 0
  /** Changed undo records that `flush` has not yet written to the tables. */
  readonly #mended = new Map<PlacedEntry, UndoRecord[]>()

  constructor(placed: UnstableEntries, ops: (inc: number, seq: number) => Op[]) {
    this.#placed = placed
    this.#ops = ops
  }

  recordsOf(e: PlacedEntry): UndoRecord[] {
    return this.#held.get(e)?.records ?? this.#mended.get(e) ?? decodeUndo(this.#placed.undo(e))
  }

  contextOf(e: PlacedEntry): Vector {
    return this.#held.get(e)?.context ?? decodeVector(this.#placed.context(e))
  }

  opsOf(e: PlacedEntry): Op[] {
    return this.#held.get(e)?.ops ?? this.#ops(e.inc, e.seq)
  }

  /** Stores an entry that was applied or reapplied. */
  put(e: PlacedEntry, held: Held): void {
    this.#placed.put(e, encodeVector(held.context), encodeUndo(held.records))
    this.#mended.delete(e)
    this.letGo(e)
    this.#held.set(e, held)
    this.#heldOps += e.count
    for (const [old] of this.#held) {
      if (this.#heldOps <= MAX_HELD_OPS) break
      this.letGo(old)
    }
  }

  /** Replaces the entry's undo records. */
  mend(e: PlacedEntry, records: UndoRecord[]): void {
    this.#mended.set(e, records)
  }

  flush(): void {
    for (const [e, records] of this.#mended) this.#placed.setUndo(e, encodeUndo(records))
    this.#mended.clear()
  }

  letGo(e: PlacedEntry): void {
    if (this.#held.delete(e)) this.#heldOps -= e.count
  }

  clear(): void {
    this.#held.clear()
    this.#heldOps = 0
  }
}
