/**
 * Keeps the ops, contexts, footprints and undo records of entries that may still be reordered. The tables have all
 * of them. The entries that were applied or read most recently are also cached in memory, because a merge asks for
 * their ops one by one.
 */
import { knob } from '../../knobs.js'
import type { Op } from '../../log/ops.js'
import { decodeVector, encodeVector, type Vector } from '../../log/version-vector.js'
import { decodeUndo, encodeUndo, type UndoRecord } from '../../tree/undo-record.js'
import type { PlacedEntry, UnstableEntries } from './unstable-entries.js'
import { Reader, Writer } from '../../util/codec.js'
import { readFootprints, writeFootprints, type Footprint } from './footprints.js'

/** The number of ops cached in memory, at about a kilobyte each. */
const MAX_HELD_OPS = knob('placed-records.MAX_HELD_OPS', 16_384)

export interface Held {
  ops: Op[]
  records: UndoRecord[]
  context: Vector
}

export class PlacedRecords {
  readonly #placed: UnstableEntries
  readonly #ops: (inc: number, seq: number) => Op[]
  readonly #held = new Map<PlacedEntry, Partial<Held>>()
  #heldOps = 0
  /** Changed undo records that `flush` has not yet written to the tables. */
  readonly #unwritten = new Map<PlacedEntry, UndoRecord[]>()

  constructor(placed: UnstableEntries, ops: (inc: number, seq: number) => Op[]) {
    this.#placed = placed
    this.#ops = ops
  }

  recordsOf(e: PlacedEntry): UndoRecord[] {
    return this.#unwritten.get(e) ?? (this.#hold(e).records ??= decodeUndo(this.#placed.undo(e)))
  }

  contextOf(e: PlacedEntry): Vector {
    return (this.#hold(e).context ??= decodeVector(this.#placed.context(e)))
  }

  /**
   * They are stored after the context. Releases up to 1.0 ignore them there, and drop them when they reapply the entry.
   * The result is undefined in that case.
   */
  footprintsOf(e: PlacedEntry): Footprint[] | undefined {
    const stored = this.#placed.context(e)
    return readFootprints(new Reader(stored.subarray(encodeVector(decodeVector(stored)).length)), e.count)
  }

  opsOf(e: PlacedEntry): Op[] {
    return (this.#hold(e).ops ??= this.#ops(e.inc, e.seq))
  }

  /** Stores an entry that was applied or reapplied. */
  put(e: PlacedEntry, held: Held, footprints: readonly Footprint[]): void {
    const w = new Writer()
    w.fixed(encodeVector(held.context))
    writeFootprints(w, footprints)
    this.#placed.put(e, w.take(), encodeUndo(held.records))
    this.#unwritten.delete(e)
    this.letGo(e)
    Object.assign(this.#hold(e), held)
  }

  /** Returns the cached parts of an entry. Makes room for a new one, even if it is larger than the cache. */
  #hold(e: PlacedEntry): Partial<Held> {
    let held = this.#held.get(e)
    if (held) return held
    this.#heldOps += weightOf(e)
    for (const old of this.#held.keys()) {
      if (this.#heldOps <= MAX_HELD_OPS.value) break
      this.letGo(old)
    }
    this.#held.set(e, (held = {}))
    return held
  }

  /** Replaces the entry's undo records. */
  setRecords(e: PlacedEntry, records: UndoRecord[]): void {
    this.#unwritten.set(e, records)
    this.#hold(e).records = records
  }

  flush(): void {
    for (const [e, records] of this.#unwritten) this.#placed.setUndo(e, encodeUndo(records))
    this.#unwritten.clear()
  }

  letGo(e: PlacedEntry): void {
    if (this.#held.delete(e)) this.#heldOps -= weightOf(e)
  }

  clear(): void {
    this.#held.clear()
    this.#heldOps = 0
  }
}

/** An entry without ops takes room, too. */
function weightOf(e: PlacedEntry): number {
  return Math.max(1, e.count)
}
