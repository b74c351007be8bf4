/**
 * The horizon of an entry is the longest prefix of the order whose ops this entry, and every entry with ops in between,
 * has seen. It follows from the log alone, and no device has finalized anything beyond it (stability.ts).
 *
 * A late entry lowers the horizons of the entries after it, and a block can move them either way. The answers that an
 * op got about its horizon are therefore in its footprint, and it is applied again if one changes. Most ops never ask.
 */
import { INO_HIGH } from '../../log/ops.js'
import type { Vector } from '../../log/version-vector.js'
import type { Position } from '../../tree/merge-order.js'
import type { Rows } from '../../tree/rows.js'
import { kindOfUse, subjectOf, USE, type Use } from '../../tree/uses.js'
import { firstIndex } from '../../util/search.js'
import type { Places } from './places.js'
import { compare, type Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

/** An earlier entry, or the earlier ops of the entry itself. */
type Asked = PlacedEntry | 'itself'

export class Horizons {
  readonly #timeline: Timeline
  readonly #contextOf: (e: PlacedEntry) => Vector
  readonly #places: Places | undefined
  readonly #rows: Rows
  /** The last result, as indexes of the tail. Without it, a long series of overlapping entries takes quadratic time. */
  #last: { index: number; horizon: number } | undefined

  constructor(rows: Rows, timeline: Timeline, contextOf: (e: PlacedEntry) => Vector, places: Places | undefined) {
    this.#rows = rows
    this.#timeline = timeline
    this.#contextOf = contextOf
    this.#places = places
  }

  /** The position of an entry. Without `entry`, that of this device's next one, which has seen everything. */
  positionOf(context: Vector, entry?: PlacedEntry): Position {
    const timeline = this.#timeline
    let isBefore: ((asked: Asked) => boolean) | undefined
    return {
      sees: entry ? timeline.view(entry.inc, context).sees : () => true,
      isBeforeHorizon: (op) => {
        if (timeline.isFinal(op)) return true
        const of = timeline.findOp(op)
        const asked = of && of !== entry ? of : 'itself'
        const answer = (isBefore ??= this.#test(context, entry))(asked)
        const subject = asked === 'itself' ? 0 : asked.inc * INO_HIGH + asked.first
        // Without a chain, a horizon never rises.
        if (answer || this.#places)
          this.#rows.recorder?.uses.add(answer ? USE.beforeHorizon : USE.afterHorizon, subject)
        return answer
      },
    }
  }

  /** Those of an entry's answers that would be different now. */
  outdated(entry: PlacedEntry, answers: Iterable<Use>): Use[] {
    const isBefore = this.#test(this.#contextOf(entry), entry)
    return [...answers].filter((use) => {
      const asked = subjectOf(use) === 0 ? 'itself' : this.#timeline.findOp(subjectOf(use))
      return (asked === undefined || isBefore(asked)) !== (kindOfUse(use) === USE.beforeHorizon)
    })
  }

  /** Call it when entries were added to the tail or removed from it. */
  reset(): void {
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
