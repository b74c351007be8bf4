/**
 * One pass over the tail that applies some ops, in their order, to a tree that already contains later ones.
 *
 * Invariant: an op is applied or undone only while no later op that depends on it is applied. Dependent ops therefore
 * always take effect in their order, and the result is that of a plain replay (footprints.ts).
 *
 * The tail must not change during the pass, and the index must cover all applied entries that the pass can reach.
 */
import { activity } from '../../faults/activity.js'
import type { Rows } from '../../tree/rows.js'
import type { Stamp, UndoRecord } from '../../tree/undo-record.js'
import { undo } from '../../tree/undo.js'
import { kindOfUse, subjectOf, USE, useOf, type Use } from '../../tree/uses.js'
import { firstIndex } from '../../util/search.js'
import type { FootprintIndex } from './footprint-index.js'
import { rivalsOf, type Footprint } from './footprints.js'
import type { PlacedRecords } from './placed-records.js'
import { compare, type Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

/** The place of an op: the index of its entry in the tail, times SPOTS, plus its index in the entry. */
export type Spot = number
const SPOTS = 2 ** 24

export interface ReworkParts {
  rows: Rows
  timeline: Timeline
  kept: PlacedRecords
  index: FootprintIndex
}

export class Rework {
  readonly #parts: ReworkParts
  /** Has a 1 for each op that the pass has to apply. */
  readonly #due = new Map<PlacedEntry, Uint8Array>()
  /** For a use, a range in which no applied op has it. Without this, searches would pass undone ops again and again. */
  readonly #gaps = new Map<Use, { after: Spot; before: Spot }>()
  /** The footprints of the entries that were searched, and their ops by use. Dependents are found in no useful order. */
  readonly #searched = new Map<PlacedEntry, { footprints: readonly Footprint[]; ops: Map<Use, number[]> }>()

  /** `fresh`: entries that have never been applied. */
  constructor(parts: ReworkParts, fresh: Iterable<PlacedEntry>) {
    this.#parts = parts
    for (const entry of fresh) this.#due.set(entry, new Uint8Array(entry.count).fill(1))
  }

  /** The spot of an entry's first op. */
  spotOf(entry: PlacedEntry): Spot {
    return (this.#parts.timeline.after(entry) - 1) * SPOTS
  }

  /** Yields the entries that have ops to apply. Later ops, also of the current entry, may become due meanwhile. */
  *entries(from: PlacedEntry): Generator<[entry: PlacedEntry, isDue: Uint8Array]> {
    for (let spot = this.spotOf(from); this.#due.size > 0; spot += SPOTS) {
      const entry = this.#entryAt(spot)
      const isDue = this.#due.get(entry)
      if (isDue) yield [entry, isDue]
      this.#due.delete(entry)
      this.#searched.delete(entry)
    }
  }

  hasDependents(spot: Spot, footprint: Footprint): boolean {
    return rivalsOf(footprint).some((use) => this.#nextApplied(use, spot) < Infinity)
  }

  /** Undoes the later ops that depend on an op with this footprint, directly or through others. */
  undoDependents(spot: Spot, footprint: Footprint): void {
    const spots: Spot[] = []
    this.#markDependents(spot, footprint, spots)
    if (spots.length > 0) this.undo(spots)
  }

  /** Undoes applied ops and their dependents, which it adds to `spots`. */
  undo(spots: Spot[]): void {
    const { rows, kept } = this.#parts
    for (const spot of spots) this.#mark(spot)
    for (const spot of spots) this.#markDependents(spot, this.#footprintAt(spot), spots)
    for (const spot of spots.sort((a, b) => b - a)) {
      activity.beat()
      const record = kept.recordsOf(this.#entryAt(spot))[spot % SPOTS]
      const shared = this.#sharedDirs(spot, this.#footprintAt(spot)).map((dir) => [dir, this.#timesOf(dir)] as const)
      undo(rows, record)
      for (const [dir, latest] of shared) this.#passOn(spot, dir, latest)
    }
  }

  /** Call it when an op was applied. Corrects the times of the directories in which later ops have changed names. */
  correctTimes(spot: Spot, record: UndoRecord, footprint: Footprint): void {
    for (const dir of this.#sharedDirs(spot, footprint)) {
      const next = this.#nextApplied(useOf(USE.times, dir), spot)
      const image = timesImage(record, dir)
      const latest = image.old
      image.old = timesImage(this.#parts.kept.recordsOf(this.#entryAt(next))[next % SPOTS], dir).old
      if (setsTimes(footprint, dir)) this.#passOn(spot, dir, latest)
    }
  }

  #sharedDirs(spot: Spot, footprint: Footprint): number[] {
    const uses = footprint.filter((use) => kindOfUse(use) === USE.times && this.#nextApplied(use, spot) < Infinity)
    return (uses.length > 1 ? [...new Set(uses)] : uses).map(subjectOf)
  }

  /** `dir` has the times that belong just after `spot`. Hands them to the later ops, the last of which has left `latest`. */
  #passOn(spot: Spot, dir: number, latest: Stamp): void {
    const { rows, kept } = this.#parts
    const use = useOf(USE.times, dir)
    for (let next = this.#nextApplied(use, spot); next < Infinity; next = this.#nextApplied(use, next)) {
      const entry = this.#entryAt(next)
      const records = kept.recordsOf(entry)
      timesImage(records[next % SPOTS], dir).old = this.#timesOf(dir)
      kept.setRecords(entry, records)
      if (setsTimes(this.#footprintAt(next), dir)) return rows.setStamp(rows.get(dir)!, latest)
    }
  }

  #timesOf(dir: number): Stamp {
    const { mtime, mtimeNs, ctime, ctimeNs } = this.#parts.rows.get(dir)!
    return { mtime, mtimeNs, ctime, ctimeNs }
  }

  #markDependents(spot: Spot, footprint: Footprint, found: Spot[]): void {
    for (const use of rivalsOf(footprint)) {
      for (let next; (next = this.#nextApplied(use, spot)) < Infinity; found.push(next)) this.#mark(next)
    }
  }

  #mark(spot: Spot): void {
    activity.beat()
    const entry = this.#entryAt(spot)
    if (!this.#due.has(entry)) this.#due.set(entry, new Uint8Array(entry.count))
    this.#due.get(entry)![spot % SPOTS] = 1
  }

  /** The first op after `after` that has the use and is not due. Infinity if there is none. */
  #nextApplied(use: Use, after: Spot): Spot {
    const users = this.#parts.index.usersOf(use)
    if (!users) return Infinity
    const gap = this.#gaps.get(use)
    let next = after
    do {
      const isInGap = gap !== undefined && gap.after <= next && next < gap.before
      next = isInGap ? gap.before : this.#nextUser(use, users, next)
    } while (next < Infinity && this.#due.get(this.#entryAt(next))?.[next % SPOTS])
    if (gap && gap.after <= after && after < gap.before) gap.before = next
    else this.#gaps.set(use, { after, before: next })
    return next
  }

  #nextUser(use: Use, users: readonly PlacedEntry[], after: Spot): Spot {
    const from = this.#entryAt(after)
    for (let at = firstIndex(users, (entry) => compare(entry, from) >= 0); at < users.length; at++) {
      const ops = this.#search(users[at]).ops.get(use) ?? []
      const first = users[at] === from ? firstIndex(ops, (op) => op > after % SPOTS) : 0
      if (first < ops.length) return this.spotOf(users[at]) + ops[first]
    }
    return Infinity
  }

  #search(entry: PlacedEntry): { footprints: readonly Footprint[]; ops: Map<Use, number[]> } {
    let searched = this.#searched.get(entry)
    if (searched) return searched
    const [footprints, ops] = [this.#parts.kept.footprintsOf(entry)!, new Map<Use, number[]>()]
    for (const [op, footprint] of footprints.entries()) {
      for (const use of footprint) if (!ops.get(use)?.push(op)) ops.set(use, [op])
    }
    this.#searched.set(entry, (searched = { footprints, ops }))
    return searched
  }

  #entryAt(spot: Spot): PlacedEntry {
    return this.#parts.timeline.tail[Math.floor(spot / SPOTS)]
  }

  #footprintAt(spot: Spot): Footprint {
    return this.#search(this.#entryAt(spot)).footprints[spot % SPOTS]
  }
}

function setsTimes(footprint: Footprint, dir: number): boolean {
  return !footprint.includes(useOf(USE.keptTimes, dir))
}

/** An undo ends with the first image, so only that one counts. */
function timesImage(record: UndoRecord, dir: number): { old: Stamp } {
  return record.find((image) => image.t === 'names' && image.ino === dir) as { old: Stamp }
}
