/** Decides how much of the order can become final: the entries that no future or reapplied entry will need. */
import type { Vector } from '../../log/version-vector.js'
import { firstIndex } from '../../util/search.js'
import type { Places } from './places.js'
import type { Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

export interface StabilityParts {
  timeline: Timeline
  contextOf(e: PlacedEntry): Vector
  seen(inc: number): ReadonlyMap<number, number> | undefined
}

/**
 * Returns how many entries of the tail all `members` have acknowledged. Each member lists the incarnations of one
 * device that may write. The result is limited to about `maxOps` ops if those entries can become final without the
 * rest. `limit` is the greatest height that an included entry may have.
 */
export function stable(p: StabilityParts, members: readonly number[][], maxOps: number, limit?: number): number {
  const { tail } = p.timeline
  const isStated = (e: PlacedEntry) =>
    members.every((incs) => incs.some((inc) => inc === e.inc || (p.seen(inc)?.get(e.inc) ?? 0) >= e.seq))
  let n = 0
  while (n < tail.length && (limit === undefined || (tail[n].height ?? Infinity) <= limit) && isStated(tail[n])) n++
  n = seenByRest(p, n)
  const part = firstWith(tail, n, maxOps)
  return part < n ? seenByRest(p, part) || n : n
}

/**
 * The height up to which a chain's entries may become final. `members`: the entries that each device has acknowledged.
 * An entry that can still move needs those whose present order its device did not know (horizon.ts).
 */
export function stableHeight({ timeline, contextOf }: StabilityParts, places: Places, members: Vector[]): number {
  const fixed = places.finalHeight(members)
  const { tail } = timeline
  const lowest = tail[0]?.height ?? Infinity
  let height = fixed
  for (let i = firstIndex(tail, (e) => (e.height ?? Infinity) > fixed); i < tail.length && height >= lowest; i++) {
    if (tail[i].count > 0) height = Math.min(height, places.knownHeight(contextOf(tail[i])))
  }
  return height
}

/** Returns how many of the first `n` entries it takes to reach `maxOps` ops. */
export function firstWith(tail: readonly PlacedEntry[], n: number, maxOps: number): number {
  let [part, ops] = [0, 0]
  while (part < n && ops < maxOps) ops += tail[part++].count
  return part
}

/**
 * Returns how many of the first `n` entries were seen by all entries after them. The others are still needed: a
 * concurrent entry may be reapplied, and then asks what they changed. An entry without ops never asks.
 */
function seenByRest({ timeline, contextOf }: StabilityParts, n: number): number {
  while (n > 0) {
    let lowest = n
    for (const inc of timeline.incarnations()) {
      // Later entries of the same log have seen at least as much.
      const e = timeline.firstFrom(inc, n)
      if (!e) continue
      const context = contextOf(e)
      for (const other of timeline.incarnations()) {
        if (other === inc) continue
        const first = timeline.first(other)!
        const unseen = timeline.find(other, Math.max(first.seq, (context.get(other) ?? 0) + 1))
        if (unseen) lowest = Math.min(lowest, timeline.after(unseen) - 1)
      }
    }
    if (lowest === n) break
    n = lowest
  }
  return Math.min(n, timeline.tail.length)
}
