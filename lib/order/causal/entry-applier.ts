/**
 * Applies entries at their place in the order. Entries after that place are undone and reapplied, unless the new entry
 * is independent of them (footprints.ts), and changes no answer that they got about their horizons (horizon.ts).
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
import { commute, stampInOrder } from './commute.js'
import { Footprints, inodesOf, type Names, type Reads } from './footprints.js'
import { Horizons, type EntryPosition } from './horizon.js'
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

/** The result of applying an entry. */
interface Applied {
  records: UndoRecord[]
  position: EntryPosition
}

export class EntryApplier {
  readonly footprints: Footprints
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
  readonly #names: Names
  /** Kept only where blocks can reorder entries. */
  readonly #reads = new WeakMap<PlacedEntry, Reads>()
  readonly #chunk = (ref: ChunkRef): number => this.#host.chunkNumber(ref)

  constructor(host: EngineHost, { timeline, kept, tailOps, places }: EntryApplierParts) {
    this.#host = host
    this.#timeline = timeline
    this.#kept = kept
    this.#tailOps = tailOps
    this.#places = places
    this.#names = {
      resolve: (ino) => host.tree.rows.resolve(ino),
      keyOf: (dir, name) => host.tree.keyOf(dir, name),
      movesDirectory: (op) => this.#movesDirectory(op),
    }
    this.footprints = new Footprints(this.#names)
    this.horizons = new Horizons(timeline, (e) => kept.contextOf(e), places)
  }

  /** Applies entries that have just been inserted into the timeline. */
  place(news: News): void {
    const order = [...news.keys()].sort(compare)
    const { tail } = this.#timeline
    let end = tail.length - 1
    while (end >= 0 && news.has(tail[end])) end--
    const last = tail[end]
    const isLate = last && order[0] && compare(order[0], last) < 0
    if (isLate) this.revision++
    this.horizons.inserted()
    try {
      let n = 0
      for (; n < order.length; n++) {
        const e = order[n]
        const { ops, context } = news.get(e)!
        const applied =
          last === undefined || compare(e, last) > 0
            ? this.#apply(e, ops, context)
            : this.#applyInPlace(e, ops, context)
        if (!applied) break
        this.settleIn(e, ops, context, applied)
      }
      if (n < order.length) this.#applyAnew(order[n], new Map(order.slice(n).map((e) => [e, news.get(e)!])))
      if (isLate) this.#followHorizons(order[0])
      this.#followBlocks(news)
    } finally {
      this.#under = null
    }
  }

  /** The undo record of an earlier op of the entry that is being applied. */
  recordBeingMade(inc: number, counter: number): UndoRecord | undefined {
    return this.#under?.inc === inc ? this.#under.records[counter - this.#under.first] : undefined
  }

  /** Stores an applied entry's ops and undo records, and notes its footprint. */
  settleIn(e: PlacedEntry, ops: Op[], context: Vector, { records, position }: Applied): void {
    this.#kept.put(e, { ops, records, context })
    const { tail } = this.#timeline
    this.footprints.note(e, ops, records, position.reads, tail[tail.length - 1])
    this.horizons.note(e, position)
    if (this.#places) this.#reads.set(e, position.reads)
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

  /** Reapplies the entries from `from` on, as far as changed horizons require it. */
  #followHorizons(from: PlacedEntry | undefined): void {
    const outdated = from && this.horizons.firstOutdated(from)
    if (!outdated) return
    this.revision++
    this.#applyAnew(outdated, new Map())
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
    this.#followHorizons(tail[from])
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
          names: this.#names,
          opsOf: (e) => this.#kept.opsOf(e),
          readsOf: (e) => this.#reads.get(e),
          recordsOf: (e) => this.#kept.recordsOf(e),
        })
      : undefined
    if (changed) for (const [e, records] of changed) this.#kept.mend(e, records)
    else {
      this.#takeBack(was.slice(from))
      for (const e of tail.slice(from)) {
        const ops = this.#kept.opsOf(e)
        const context = this.#kept.contextOf(e)
        this.redone += e.count
        this.settleIn(e, ops, context, this.#apply(e, ops, context))
      }
    }
    // Footprints depend on the order in which entries were noted, so they are invalid now.
    this.footprints.reset(tail[tail.length - 1])
  }

  /** Undoes the entries from `first` on, and applies them in order. Those in `fresh` have not been applied yet. */
  #applyAnew(first: PlacedEntry, fresh: News): void {
    const from = this.#timeline.after(first) - 1
    const slice = this.#timeline.tail.slice(from)
    this.#takeBack(slice.filter((e) => !fresh.has(e)))
    this.footprints.lower(this.#timeline.tail[from - 1] ?? null)
    for (const e of slice) {
      const arrived = fresh.get(e)
      const ops = arrived?.ops ?? this.#kept.opsOf(e)
      const context = arrived?.context ?? this.#kept.contextOf(e)
      if (!arrived) this.redone += e.count
      this.settleIn(e, ops, context, this.#apply(e, ops, context))
    }
  }

  /**
   * Applies an entry to the current tree, which already contains later entries. If it depends on one of them, returns
   * undefined and changes nothing. footprints.ts explains why the result is the same as in order.
   */
  #applyInPlace(e: PlacedEntry, ops: Op[], context: Vector): Applied | undefined {
    if (!this.appliesInPlace || !this.footprints.reaches(e)) return undefined
    const { rows } = this.#host.tree
    for (const op of ops) {
      if (!this.footprints.mayBeApart(e, op)) return undefined
      if (rows.conflicts.size === 0) continue
      for (const ino of inodesOf(op)) {
        const stands = rows.resolve(ino)
        if (rows.conflicts.has(stands) || rows.conflictsOf(stands)) return undefined
      }
    }
    const applied = this.#apply(e, ops, context, true)
    const { records, position } = applied
    if (records.length < ops.length || !this.footprints.hasReadApart(e, position.reads)) {
      for (const record of records.reverse()) undo(rows, record)
      return undefined
    }
    stampInOrder(records, {
      rows,
      nextIn: (dir) => this.footprints.nextIn(dir, e),
      recordsOf: (next) => this.#kept.recordsOf(next),
      mend: (next, theirs) => this.#kept.mend(next, theirs),
    })
    return applied
  }

  /** With `isInPlace`, it stops before the first op that depends on a later entry. */
  #apply(e: PlacedEntry, ops: Op[], context: Vector, isInPlace = false): Applied {
    const position = this.horizons.positionOf(context, e)
    const { tree, applier } = this.#host
    const records: UndoRecord[] = []
    this.#under = { first: e.first, inc: e.inc, records }
    this.#tailOps.begin(e, context, position)
    for (let i = 0; i < ops.length; i++) {
      activity.beat()
      const recorder = new UndoRecorder()
      const op = unnumbered(ops[i])
      if (isInPlace && this.#movesDirectory(op) && !this.footprints.mayMoveDirectory(e)) break
      const outcome = recording(tree.rows, recorder, () =>
        applier.merge(op, e.inc * INO_HIGH + e.first + i, this.#chunk, position),
      )
      const isAccepted = !isInPlace || this.footprints.isApart(e, op, recorder.images)
      if (outcome !== '' || !isAccepted) undo(tree.rows, recorder.images.splice(0))
      if (!isAccepted) break
      records.push(recorder.images)
    }
    this.#under = null
    return { records, position }
  }

  #movesDirectory(op: Op): boolean {
    return op.type === 'rename' && (op.exchange || this.#host.tree.get(op.ino)?.isDir === true)
  }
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
