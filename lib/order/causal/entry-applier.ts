/**
 * Applies entries at their place in the order. Of the ops after that place, it undoes and reapplies those that depend on
 * the new ones (rework.ts), or that get another answer about their horizons (horizon.ts).
 */
import type { Op } from '../../log/ops.js'
import { INO_HIGH } from '../../log/ops.js'
import { type PlacedEntry } from './unstable-entries.js'
import { type Vector } from '../../log/version-vector.js'
import type { Outcome } from '../../tree/tree.js'
import { undo } from '../../tree/undo.js'
import { UndoRecorder, type UndoRecord } from '../../tree/undo-record.js'
import type { ChunkRef } from '../../log/ops.js'
import type { EngineHost } from '../engine.js'
import type { Position } from '../../tree/merge-order.js'
import { commute } from './commute.js'
import { FootprintIndex } from './footprint-index.js'
import { footprintOf, namedBy, type Footprint } from './footprints.js'
import { Horizons } from './horizon.js'
import { Rework, type Spot } from './rework.js'
import type { Places } from './places.js'
import { PlacedRecords } from './placed-records.js'
import { TailOps } from './tail-ops.js'
import { compare, Timeline } from './timeline.js'
import type { Rows } from '../../tree/rows.js'
import { activity } from '../../faults/activity.js'

export interface EntryApplierParts {
  timeline: Timeline
  kept: PlacedRecords
  tailOps: TailOps
  places: Places | undefined
}

type News = ReadonlyMap<PlacedEntry, { ops: Op[]; context: Vector }>
const NO_NEWS: News = new Map()

/** The result of applying an entry. */
interface Applied {
  records: UndoRecord[]
  footprints: Footprint[]
}

export class EntryApplier {
  readonly index: FootprintIndex
  readonly horizons: Horizons
  /** Whether an entry that is independent of later ones is applied without undoing them. Tests compare both modes. */
  appliesInPlace = true
  /** The number of ops that were undone and reapplied so far. */
  redone = 0
  /** The entry that is being applied, with its undo records so far. */
  #under: { first: number; inc: number; records: UndoRecord[] } | null = null
  /** Incremented when the tail changes anywhere but at its end. */
  revision = 0
  readonly #host: EngineHost
  readonly #timeline: Timeline
  readonly #kept: PlacedRecords
  readonly #tailOps: TailOps
  readonly #places: Places | undefined
  readonly #chunk = (ref: ChunkRef): number => this.#host.chunkNumber(ref)

  constructor(host: EngineHost, { timeline, kept, tailOps, places }: EntryApplierParts) {
    this.#host = host
    this.#timeline = timeline
    this.#kept = kept
    this.#tailOps = tailOps
    this.#places = places
    this.index = new FootprintIndex(kept)
    this.horizons = new Horizons(host.tree.rows, timeline, (e) => kept.contextOf(e), places)
  }

  /** Applies entries that have just been inserted into the timeline. */
  place(news: News): void {
    const order = [...news.keys()].sort(compare)
    const appliedAfter = (e: PlacedEntry | undefined): PlacedEntry[] =>
      e ? this.#from(e).filter((later) => !news.has(later)) : []
    if (appliedAfter(order[0]).length > 0) this.revision++
    const first = order.find(({ count }) => count > 0)
    const later = appliedAfter(first)
    this.horizons.reset()
    try {
      if (!later.some(({ count }) => count > 0)) this.#applyWhole(order, news)
      else if (!this.#mayKeep(later)) this.#applyAnew(order[0], news)
      else {
        this.#applyDue(this.#rework(order), order[0], news)
        this.#followHorizons(later)
      }
      this.#followBlocks(news)
    } finally {
      this.#under = null
    }
  }

  /** The undo record of an earlier op of the entry that is being applied. */
  recordBeingMade(inc: number, counter: number): UndoRecord | undefined {
    return this.#under?.inc === inc ? this.#under.records[counter - this.#under.first] : undefined
  }

  /** Stores an applied entry's ops, undo records and footprints. */
  settleIn(e: PlacedEntry, ops: Op[], context: Vector, { records, footprints }: Applied): void {
    this.#kept.put(e, { ops, records, context }, footprints)
    this.index.changed(e)
    this.#under = null
  }

  /** An entry and all that follow it. */
  #from(e: PlacedEntry): PlacedEntry[] {
    return this.#timeline.tail.slice(this.#timeline.after(e) - 1)
  }

  /** Whether the independent ops of these entries can be told from the others. */
  #mayKeep(entries: readonly PlacedEntry[]): boolean {
    return this.appliesInPlace && this.index.cover(entries) === 'complete'
  }

  #rework(fresh: readonly PlacedEntry[] = []): Rework {
    const { rows } = this.#host.tree
    return new Rework({ rows, timeline: this.#timeline, kept: this.#kept, index: this.index }, fresh)
  }

  /** Undoes entries in reverse order. */
  #takeBack(entries: readonly PlacedEntry[]): void {
    const { rows } = this.#host.tree
    for (let i = entries.length - 1; i >= 0; i--) {
      activity.beat()
      const records = this.#kept.recordsOf(entries[i])
      for (let j = records.length - 1; j >= 0; j--) undo(rows, records[j])
    }
  }

  /** Reapplies the ops of `entries` whose answers about their horizons are outdated. */
  #followHorizons(entries: readonly PlacedEntry[]): void {
    if (entries.length === 0) return
    if (this.index.cover(this.#from(entries[0])) !== 'complete') return this.#applyAnew(entries[0], NO_NEWS)
    const rework = this.#rework()
    const spots = entries.flatMap((e) => {
      const answers = this.index.answers.get(e)
      const outdated = answers && new Set(this.horizons.outdated(e, answers))
      if (!outdated?.size) return []
      const first = rework.spotOf(e)
      return this.#kept.footprintsOf(e)!.flatMap((uses, i) => (uses.some((use) => outdated.has(use)) ? first + i : []))
    })
    if (spots.length === 0) return
    if (!this.appliesInPlace) return this.#applyAnew(entries[0], NO_NEWS)
    this.revision++
    rework.undo(spots)
    this.#applyDue(rework, entries[0], NO_NEWS)
  }

  /** Called after `news` were applied. If they contain blocks, other entries may have to be reordered. */
  #followBlocks(news: News): void {
    const places = this.#places
    if (!places) return
    for (const [e, { ops, context }] of news) places.took(e.inc, e.seq, ops, context)
    const height = places.advance()
    if (height === undefined) return
    const { tail } = this.#timeline
    let from = tail.length
    while (from > 0 && (tail[from - 1].height ?? Infinity) > height) from--
    this.#rearrange(places, from)
    this.#followHorizons(tail.slice(from))
  }

  /** Sorts the tail from the index `from` on by the new heights. */
  #rearrange(places: Places, from: number): void {
    const { tail } = this.#timeline
    const moved = tail.slice(from)
    const was = tail.slice()
    for (const e of moved) e.height = places.heightOf(e.inc, e.seq)
    moved.sort(compare).forEach((e, i) => {
      tail[from + i] = e
    })
    while (from < tail.length && tail[from] === was[from]) from++
    if (from === tail.length) return
    let end = tail.length
    while (tail[end - 1] === was[end - 1]) end--
    this.revision++
    const { tree } = this.#host
    const changed = this.appliesInPlace
      ? commute(was.slice(from, end), tail.slice(from, end), tail.slice(end), {
          rows: tree.rows,
          footprintsOf: (e) => this.#kept.footprintsOf(e),
          recordsOf: (e) => this.#kept.recordsOf(e),
        })
      : undefined
    if (changed) for (const [e, records] of changed) this.#kept.setRecords(e, records)
    else {
      this.#takeBack(was.slice(from))
      this.#applyWhole(tail.slice(from), NO_NEWS)
    }
    // Its lists are in the former order.
    this.index.clear()
  }

  /** Undoes the entries from `first` on, and applies them in order. Those in `fresh` have not been applied yet. */
  #applyAnew(first: PlacedEntry, fresh: News): void {
    const entries = this.#from(first)
    this.revision++
    this.#takeBack(entries.filter((e) => !fresh.has(e)))
    this.#applyWhole(entries, fresh)
  }

  /** No later op may be applied. */
  #applyWhole(entries: readonly PlacedEntry[], fresh: News): void {
    for (const e of entries) {
      const applied: Applied = { records: [], footprints: [] }
      const { ops, context, position } = this.#begin(e, fresh, applied)
      for (const [i, op] of ops.entries()) {
        const recorder = new UndoRecorder()
        this.#applyOp(op, idOf(e, i), position, recorder)
        applied.records.push(recorder.images)
        applied.footprints.push(footprintOf(op, recorder))
      }
      if (!fresh.has(e)) this.redone += e.count
      this.settleIn(e, ops, context, applied)
    }
  }

  #applyDue(rework: Rework, from: PlacedEntry, fresh: News): void {
    for (const [e, isDue] of rework.entries(from)) {
      const applied: Applied = fresh.has(e)
        ? { records: [], footprints: [] }
        : { records: this.#kept.recordsOf(e), footprints: this.#kept.footprintsOf(e)! }
      // The rework corrects the records of this entry's later ops, and must get this very array.
      this.#kept.setRecords(e, applied.records)
      const { ops, context, position } = this.#begin(e, fresh, applied)
      const first = rework.spotOf(e)
      for (const [i, op] of ops.entries()) {
        if (!isDue[i]) continue
        const { record, footprint } = this.#applyEarly(rework, first + i, op, idOf(e, i), position)
        rework.correctTimes(first + i, record, footprint)
        applied.records[i] = record
        applied.footprints[i] = footprint
        if (!fresh.has(e)) this.redone++
      }
      this.settleIn(e, ops, context, applied)
    }
  }

  /** An op's footprint is known only afterwards, so it is tried until it has met no trace of a later op. */
  #applyEarly(
    rework: Rework,
    spot: Spot,
    op: Op,
    id: number,
    position: Position,
  ): { record: UndoRecord; footprint: Footprint } {
    for (let footprint = namedBy(op); ;) {
      rework.undoDependents(spot, footprint)
      const recorder = new UndoRecorder()
      try {
        this.#applyOp(op, id, position, recorder)
      } catch (error) {
        // A rule need not cope with the results of later ops. Errors of the store have a code.
        if ('code' in (error as Error) || !rework.hasDependents(spot, footprintOf(op, recorder))) throw error
      }
      footprint = footprintOf(op, recorder)
      if (!rework.hasDependents(spot, footprint)) return { record: recorder.images, footprint }
      undo(this.#host.tree.rows, recorder.images)
    }
  }

  #begin(e: PlacedEntry, fresh: News, { records }: Applied): { ops: Op[]; context: Vector; position: Position } {
    const { ops, context } = fresh.get(e) ?? { ops: this.#kept.opsOf(e), context: this.#kept.contextOf(e) }
    const position = this.horizons.positionOf(context, e)
    this.#under = { first: e.first, inc: e.inc, records }
    this.#tailOps.begin(e, context, position)
    return { ops, context, position }
  }

  #applyOp(op: Op, id: number, position: Position, recorder: UndoRecorder): void {
    const { tree, applier } = this.#host
    activity.beat()
    const outcome = recording(tree.rows, recorder, () => applier.merge(unnumbered(op), id, this.#chunk, position))
    if (outcome !== '') undo(tree.rows, recorder.images.splice(0))
    tree.rows.pairs.add(op, id)
  }
}

function idOf(e: PlacedEntry, op: number): number {
  return e.inc * INO_HIGH + e.first + op
}

/** Runs `apply`, and passes its row changes to the recorder. */
export function recording(rows: Rows, recorder: UndoRecorder, apply: () => Outcome): Outcome {
  rows.recorder = recorder
  try {
    return apply()
  } finally {
    rows.recorder = null
  }
}

/** A content op without the chunk numbers of this device, which may have changed since it was applied. */
function unnumbered(op: Op): Op {
  return op.type === 'content' ? { ...op, chunks: op.chunks.map(({ id, h, len }) => ({ id, h, len })) } : op
}
