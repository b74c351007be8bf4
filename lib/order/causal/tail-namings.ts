/** Finds the ops that have changed names or attributes and are not final. Few merges ask, so it reads entries on demand. */
import { INO_HIGH, isBased } from '../../log/ops.js'
import type { Namings } from '../../tree/merge-order.js'
import { placementsBy, removedBy } from '../../tree/merge/placements.js'
import type { PlacedRecords } from './placed-records.js'
import { compare, type Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

/** By inode, the ids of ops. */
type Index = Map<number, Set<number>>

export class TailNamings implements Namings {
  readonly #timeline: Timeline
  readonly #records: PlacedRecords
  readonly #byInode: Index = new Map()
  readonly #byDirectory: Index = new Map()
  readonly #attributeChanges: Index = new Map()
  readonly #successions: Index = new Map()
  /** For each log, the last entry that was read. */
  readonly #read = new Map<number, number>()

  constructor(timeline: Timeline, records: PlacedRecords) {
    this.#timeline = timeline
    this.#records = records
  }

  of(ino: number, id: number): number[] {
    return this.#before(this.#byInode, ino, id)
  }

  in(dir: number, id: number): number[] {
    return this.#before(this.#byDirectory, dir, id)
  }

  attributeChangesOf(ino: number, id: number): number[] {
    return this.#before(this.#attributeChanges, ino, id)
  }

  successionsBy(ino: number, id: number): number[] | undefined {
    return this.#timeline.findOp(id) ? this.#before(this.#successions, ino, id) : undefined
  }

  clear(): void {
    for (const map of [this.#byInode, this.#byDirectory, this.#attributeChanges, this.#successions, this.#read])
      map.clear()
  }

  #before(index: Index, ino: number, id: number): number[] {
    const timeline = this.#timeline
    const end = timeline.findOp(id)
    if (!end) throw new Error('invariant: a new op of this device has met an unknown namesake')
    for (const inc of timeline.incarnations()) {
      let seq = Math.max(timeline.first(inc)!.seq, (this.#read.get(inc) ?? 0) + 1)
      for (let e; (e = timeline.find(inc, seq)) && compare(e, end) <= 0; seq++) this.#readEntry(e)
    }
    return [...(index.get(ino) ?? [])]
      .filter((other) => timeline.compareOps(other, id) < 0)
      .sort((a, b) => timeline.compareOps(a, b))
  }

  #readEntry(entry: PlacedEntry): void {
    for (const [i, op] of entry.count === 0 ? [] : this.#records.opsOf(entry).entries()) {
      const id = entry.inc * INO_HIGH + entry.first + i
      for (const { ino, parent } of placementsBy(op, id)) {
        add(this.#byInode, ino, id)
        add(this.#byDirectory, parent, id)
      }
      if (removedBy(op) !== 0) add(this.#byInode, removedBy(op), id)
      if (op.type === 'setattr' || op.type === 'xattr') add(this.#attributeChanges, op.ino, id)
      if (isBased(op) && op.rules?.predecessor) add(this.#successions, op.rules.predecessor.successor, id)
    }
    this.#read.set(entry.inc, entry.seq)
  }
}

function add(index: Index, ino: number, id: number): void {
  index.set(ino, (index.get(ino) ?? new Set<number>()).add(id))
}
