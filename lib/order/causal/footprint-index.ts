/**
 * Finds the entries whose footprints contain a use. It is filled from the stored footprints when an entry arrives late,
 * and only for the entries after that one. Its answers may include further entries, but never omit one that it covers.
 */
import { activity } from '../../faults/activity.js'
import { knob } from '../../knobs.js'
import type { Use } from '../../tree/uses.js'
import { firstIndex } from '../../util/search.js'
import { isAnswer } from './footprints.js'
import type { PlacedRecords } from './placed-records.js'
import { compare } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

/** About 40 bytes each, and two for a new file. A Map cannot hold more than 2^24. */
const MAX_NOTED = knob('footprints.MAX_NOTED', 8_000_000)
/** Small integers are the cheapest keys of a Map. */
const HASHES = 2 ** 30
/** Reading an entry costs as much as noting this many ops. */
const ENTRY_OPS = 10

export class FootprintIndex {
  /** The answers about their horizons that the covered entries have got. */
  readonly answers = new Map<PlacedEntry, Set<Use>>()
  readonly #kept: PlacedRecords
  readonly #covered = new Set<PlacedEntry>()
  readonly #users = new Map<number, PlacedEntry | PlacedEntry[]>()
  #notedOps = 0
  #finalOps = 0

  constructor(kept: PlacedRecords) {
    this.#kept = kept
  }

  /** Adds applied entries. It stops after about `maxOps` ops, and at an entry whose footprints it cannot have. */
  cover(entries: readonly PlacedEntry[], maxOps = Infinity): 'complete' | 'unfinished' | 'impossible' {
    for (const entry of entries) {
      if (entry.count === 0 || this.#covered.has(entry)) continue
      if (maxOps <= 0) return 'unfinished'
      const footprints = this.#users.size < MAX_NOTED.value && this.#kept.footprintsOf(entry)
      if (!footprints) return 'impossible'
      activity.beat()
      for (const footprint of footprints) for (const use of footprint) this.#add(entry, use)
      this.#covered.add(entry)
      this.#notedOps += entry.count
      maxOps -= entry.count + ENTRY_OPS
    }
    return 'complete'
  }

  /** In their order. Undefined if there are none. */
  usersOf(use: Use): readonly PlacedEntry[] | undefined {
    const users = this.#users.get(hashOf(use))
    return users === undefined || Array.isArray(users) ? users : [users]
  }

  /** Call it when an entry was applied again. */
  changed(entry: PlacedEntry): void {
    if (this.#covered.delete(entry)) this.#notedOps -= entry.count
    this.answers.delete(entry)
  }

  /** Call it when entries have become final. Starting over is cheaper than removing their uses. */
  forget(entries: readonly PlacedEntry[]): void {
    for (const entry of entries) {
      this.changed(entry)
      this.#finalOps += entry.count
    }
    if (this.#finalOps >= this.#notedOps) this.clear()
  }

  clear(): void {
    for (const table of [this.answers, this.#covered, this.#users]) table.clear()
    this.#notedOps = this.#finalOps = 0
  }

  #add(entry: PlacedEntry, use: Use): void {
    if (isAnswer(use)) {
      this.answers.set(entry, (this.answers.get(entry) ?? new Set<Use>()).add(use))
      return
    }
    const hash = hashOf(use)
    const users = this.#users.get(hash)
    if (users === undefined) this.#users.set(hash, entry)
    else if (!Array.isArray(users)) {
      if (users !== entry) this.#users.set(hash, [users, entry].sort(compare))
    } else if (users.at(-1) !== entry) {
      const at = firstIndex(users, (other) => compare(other, entry) >= 0)
      if (users[at] !== entry) users.splice(at, 0, entry)
    }
  }
}

function hashOf(use: Use): number {
  return (use ^ Math.imul(use / HASHES, 0x9e3779b1)) & (HASHES - 1)
}
