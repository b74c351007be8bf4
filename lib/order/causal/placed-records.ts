/**
 * What is known of entries that may yet change their places: their ops, what they had seen, and how to take them back.
 * The tables have all of it; of those that were applied last, which are mostly what is taken back, it is in memory,
 * too.
 */
import type { Op } from '../../log/ops.js'
import { decodeVector, encodeVector, type Vector } from '../../log/version-vector.js'
import { decodeUndo, encodeUndo, type UndoRecord } from '../../tree/undo-record.js'
import type { PlacedEntry, UnstableEntries } from './unstable-entries.js'

/** Of so many ops everything is kept in memory, about a kilobyte each. */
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
  /** Records that differ from what the tables have, until `flush`. */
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

  /** It was applied, for the first time or anew; into the tables. */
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

  /** Its records are others than they were. */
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
