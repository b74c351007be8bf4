/** Looks up the ops that are not final on this device. */
import { INO_HIGH, isBased, type Op } from '../../log/ops.js'
import { placementsBy } from '../../tree/merge/placements.js'
import { replacementBy } from '../../tree/merge/saves.js'
import type { Choice, Replacement, View } from '../../tree/merge/state.js'
import type { UnsettledOps } from '../../tree/merge-order.js'
import type { PlacedRecords } from './placed-records.js'
import { TailNamings } from './tail-namings.js'
import { compare, type Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

/** By inode, then by the id of the op. */
type ByInode<T> = Map<number, Map<number, T>>

export class TailOps implements UnsettledOps {
  readonly namings: TailNamings
  readonly #timeline: Timeline
  readonly #records: PlacedRecords
  /** These are filled on demand, so that a device without concurrent entries reads none. */
  readonly #replacements: ByInode<Replacement> = new Map()
  readonly #choices: ByInode<Choice> = new Map()
  readonly #nameChanges: ByInode<{ id: number }> = new Map()
  readonly #placements: ByInode<{ id: number }> = new Map()
  readonly #successions: ByInode<{ id: number }> = new Map()
  readonly #reliances: ByInode<{ id: number }> = new Map()
  /** By origin instead. */
  readonly #repeats: ByInode<{ id: number }> = new Map()
  readonly #indexes = [
    this.#replacements,
    this.#choices,
    this.#nameChanges,
    this.#placements,
    this.#successions,
    this.#reliances,
    this.#repeats,
  ]
  /** For each log, the range of entries that was read into these maps. */
  readonly #read = new Map<number, { from: number; to: number }>()
  /** The entry that is being applied, whose context the tables may not have yet. */
  #current: { entry: PlacedEntry; view: View; context: ReadonlyMap<number, number>; isRead: boolean } | undefined

  constructor(timeline: Timeline, records: PlacedRecords) {
    this.#timeline = timeline
    this.#records = records
    this.namings = new TailNamings(timeline, records)
  }

  /** Call this before the ops of an entry are applied. */
  begin(entry: PlacedEntry, context: ReadonlyMap<number, number>, view: View): void {
    this.#current = { entry, view, context, isRead: false }
  }

  opOf(id: number): Op | undefined {
    const entry = this.#timeline.findOp(id)
    return entry && this.#records.opsOf(entry)[(id % INO_HIGH) - entry.first]
  }

  viewOf(id: number): View | undefined {
    const entry = this.#timeline.findOp(id)
    if (!entry) return undefined
    if (entry === this.#current?.entry) return this.#current.view
    return this.#timeline.view(entry.inc, this.#records.contextOf(entry))
  }

  isFinal(id: number): boolean {
    return this.#timeline.isFinal(id)
  }

  replacementsBefore(ino: number, id: number): Replacement[] {
    return this.#unseenBefore(this.#replacements, ino, id)
  }

  choicesBefore(ino: number, id: number): Choice[] {
    return this.#unseenBefore(this.#choices, ino, id)
  }

  nameChangesBefore(ino: number, id: number): number[] {
    return this.#unseenBefore(this.#nameChanges, ino, id).map((change) => change.id)
  }

  placementsBefore(ino: number, id: number): number[] {
    return this.#unseenBefore(this.#placements, ino, id).map((placement) => placement.id)
  }

  successionsBefore(ino: number, id: number): number[] {
    return this.#unseenBefore(this.#successions, ino, id).map((succession) => succession.id)
  }

  reliancesBefore(dir: number, id: number): number[] {
    return this.#unseenBefore(this.#reliances, dir, id).map((reliance) => reliance.id)
  }

  repeatsBefore(origin: number, id: number): number[] {
    return this.#unseenBefore(this.#repeats, origin, id).map((repeat) => repeat.id)
  }

  /** Call this when entries have become final. */
  settled(): void {
    this.namings.clear()
    for (const index of this.#indexes) {
      for (const [ino, all] of index) {
        for (const id of all.keys()) if (this.isFinal(id)) all.delete(id)
        if (all.size === 0) index.delete(ino)
      }
    }
  }

  clear(): void {
    for (const map of [...this.#indexes, this.#read]) map.clear()
    this.namings.clear()
    this.#current = undefined
  }

  #unseenBefore<T extends { id: number }>(index: ByInode<T>, ino: number, id: number): T[] {
    const current = this.#current
    // A new op of this device has seen everything.
    if (!current || current.entry !== this.#timeline.findOp(id)) return []
    if (!current.isRead) {
      for (const inc of this.#timeline.incarnations()) {
        if (inc !== current.entry.inc) this.#readLog(inc, (current.context.get(inc) ?? 0) + 1, current.entry)
      }
      current.isRead = true
    }
    const all = index.get(ino)
    if (!all) return []
    return [...all.values()]
      .filter((other) => !current.view.sees(other.id) && this.#timeline.compareOps(other.id, id) < 0)
      .sort((a, b) => this.#timeline.compareOps(a.id, b.id))
  }

  /** Reads the entries of a log from `seq` on that come before `end`. */
  #readLog(inc: number, seq: number, end: PlacedEntry): void {
    const from = Math.max(seq, this.#timeline.first(inc)!.seq)
    let range = this.#read.get(inc)
    if (!range || from > range.to) this.#read.set(inc, (range = { from, to: from }))
    while (range.from > from) this.#readEntry(this.#timeline.find(inc, --range.from)!)
    for (let e; (e = this.#timeline.find(inc, range.to)) && compare(e, end) < 0; range.to++) this.#readEntry(e)
  }

  #readEntry(entry: PlacedEntry): void {
    if (entry.count === 0) return
    this.#records.opsOf(entry).forEach((op, i) => {
      if (!isBased(op)) return
      const id = entry.inc * INO_HIGH + entry.first + i
      if (op.rules?.predecessor) add(this.#successions, op.rules.predecessor.ino, { id })
      for (const { numbers } of op.rules?.unions ?? []) for (const dir of numbers) add(this.#reliances, dir, { id })
      if (!op.basis) return
      if (op.type === 'rename' || op.type === 'unlink') add(this.#nameChanges, op.ino, { id })
      if (op.type === 'rename' && op.over !== 0) add(this.#nameChanges, op.over, { id })
      if (op.type !== 'link') for (const { ino } of placementsBy(op, id)) add(this.#placements, ino, { id })
      if (op.type === 'content') {
        if (op.again) add(this.#repeats, op.again, { id })
        for (const { origin } of op.moved ?? []) add(this.#repeats, origin, { id })
      }
      const replacement = replacementBy(op, id, this)
      if (replacement) add(this.#replacements, replacement.ino, replacement)
      for (const { ino, version } of op.basis.keeps ?? []) add(this.#choices, ino, { id, version })
    })
  }
}

function add<T extends { id: number }>(index: ByInode<T>, ino: number, item: T): void {
  index.set(ino, (index.get(ino) ?? new Map<number, T>()).set(item.id, item))
}
