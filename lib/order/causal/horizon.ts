/**
 * The horizon of an entry is the longest prefix of the order whose ops this entry, and every entry with ops in between,
 * has seen. It follows from the log alone, and no device has finalized anything beyond it (stability.ts).
 *
 * A late entry lowers the horizons of the entries after it, and a block can move them either way. Each entry therefore
 * keeps the answers that it got about its horizon, and is applied again if one of them changes. Most entries never ask.
 */
import type { Vector } from '../../log/version-vector.js'
import type { Position } from '../../tree/merge-order.js'
import { firstIndex } from '../../util/search.js'
import type { Reads } from './footprints.js'
import type { Places } from './places.js'
import { compare, type Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

/** An earlier entry, or the earlier ops of the entry itself. */
type Asked = PlacedEntry | 'itself'
type Answers = Map<Asked, boolean>

export interface EntryPosition extends Position {
  readonly reads: Reads
  readonly answers: Answers
}

export class Horizons {
  readonly #timeline: Timeline
  readonly #contextOf: (e: PlacedEntry) => Vector
  readonly #places: Places | undefined
  /** The answers that may change. They are unknown for the entries that were applied before a restart. */
  readonly #answers = new Map<PlacedEntry, Answers | 'unknown'>()
  /** The last result, as indexes of the tail. Without it, a long series of overlapping entries takes quadratic time. */
  #last: { index: number; horizon: number } | undefined

  constructor(timeline: Timeline, contextOf: (e: PlacedEntry) => Vector, places: Places | undefined) {
    this.#timeline = timeline
    this.#contextOf = contextOf
    this.#places = places
  }

  /** The position of an entry. Without `entry`, that of this device's next one, which has seen everything. */
  positionOf(context: Vector, entry?: PlacedEntry): EntryPosition {
    const timeline = this.#timeline
    const reads: Reads = { inodes: [], dirs: [], names: [] }
    const answers: Answers = new Map()
    let isBefore: ((asked: Asked) => boolean) | undefined
    return {
      reads,
      answers,
      sees: entry ? timeline.view(entry.inc, context).sees : () => true,
      isBeforeHorizon: (op) => {
        if (timeline.isFinal(op)) return true
        const of = timeline.findOp(op)
        const asked = of && of !== entry ? of : 'itself'
        const answer = (isBefore ??= this.#test(context, entry))(asked)
        if (answer || this.#places) answers.set(asked, answer)
        return answer
      },
      readInode: (ino, isDir) => {
        const list = isDir ? reads.dirs : reads.inodes
        if (list[list.length - 1] !== ino) list.push(ino)
      },
      readName: (key) => reads.names.push(key),
    }
  }

  /** Call it when an entry was applied. */
  note(entry: PlacedEntry, { answers }: EntryPosition): void {
    if (answers.size > 0) this.#answers.set(entry, answers)
    else this.#answers.delete(entry)
  }

  /** The first entry from `from` on that would get another answer now. */
  firstOutdated(from: PlacedEntry): PlacedEntry | undefined {
    const later = [...this.#answers.keys()].filter((entry) => compare(entry, from) >= 0).sort(compare)
    return later.find((entry) => {
      const answers = this.#answers.get(entry)!
      if (answers === 'unknown') return true
      const isBefore = this.#test(this.#contextOf(entry), entry)
      return [...answers].some(([asked, answer]) => isBefore(asked) !== answer)
    })
  }

  /** Call it when entries were added to the tail. */
  inserted(): void {
    this.#last = undefined
  }

  /** Call it when entries have become final. */
  forget(entries: readonly PlacedEntry[]): void {
    for (const entry of entries) this.#answers.delete(entry)
    this.#last = undefined
  }

  /** Call it when the tail was read from the tables. */
  reset(): void {
    this.#answers.clear()
    for (const entry of this.#timeline.tail) if (entry.count > 0) this.#answers.set(entry, 'unknown')
    this.#last = undefined
  }

  #test(context: Vector, entry: PlacedEntry | undefined): (asked: Asked) => boolean {
    const { tail } = this.#timeline
    const index = entry ? this.#indexOf(entry) : tail.length
    const horizon = this.#horizonOf(context, index)
    const next = horizon < index ? tail[horizon] : undefined
    return (asked) => (asked === 'itself' ? !next && !this.#places : !next || compare(asked, next) < 0)
  }

  /** The number of entries of the tail before the horizon of the one at `index`. */
  #horizonOf(context: Vector, index: number): number {
    const timeline = this.#timeline
    // With a chain, a device must also have seen the entries in the order that they have now.
    const height = this.#places?.knownHeight(context)
    const known = height === undefined ? index : firstIndex(timeline.tail, (e) => (e.height ?? Infinity) > height)
    const last = this.#last
    let horizon = this.#seenPrefix(context, Math.min(index, known))
    for (let former = index; horizon < former;) {
      if (last && horizon <= last.index && last.index < index) horizon = Math.min(horizon, last.horizon)
      former = horizon
      for (const inc of timeline.incarnations()) {
        // Later entries of the same log have seen at least as much.
        const between = timeline.firstFrom(inc, former)
        if (between && this.#indexOf(between) < index) horizon = this.#seenPrefix(this.#contextOf(between), horizon)
      }
    }
    if (!this.#places && index < timeline.tail.length) this.#last = { index, horizon }
    return horizon
  }

  /** How many of the first `count` entries come before the first op that is not in `context`. */
  #seenPrefix(context: Vector, count: number): number {
    const timeline = this.#timeline
    for (const inc of timeline.incarnations()) {
      const unseen = timeline.find(inc, Math.max(timeline.first(inc)!.seq, (context.get(inc) ?? 0) + 1))
      const from = unseen ? this.#indexOf(unseen) : count
      const withOps = from < count && timeline.firstFrom(inc, from)
      if (withOps) count = Math.min(count, this.#indexOf(withOps))
    }
    return count
  }

  #indexOf(entry: PlacedEntry): number {
    return this.#timeline.after(entry) - 1
  }
}
