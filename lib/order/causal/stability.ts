/** How much of the order can be final: what no entry asks for that may yet come, or be applied anew. */
import type { Vector } from '../../log/version-vector.js'
import type { Timeline } from './timeline.js'
import type { PlacedEntry } from './unstable-entries.js'

export interface StabilityParts {
  timeline: Timeline
  contextOf(e: PlacedEntry): Vector
  seen(inc: number): ReadonlyMap<number, number> | undefined
}

/**
 * How many entries of the tail all `members` have stated to have: the incarnations of each device that may write. If
 * they can go without the rest, those with the first `maxOps` ops or so. `limit`: the greatest height of one that may
 * be among them.
 */
export function stable(p: StabilityParts, members: readonly number[][], maxOps: number, limit?: number): number {
  const { tail } = p.timeline
  const isStated = (e: PlacedEntry) =>
    members.every((incs) => incs.some((inc) => inc === e.inc || (p.seen(inc)?.get(e.inc) ?? 0) >= e.seq))
  let n = 0
  while (n < tail.length && (limit === undefined || (tail[n].height ?? Infinity) <= limit) && isStated(tail[n])) n++
  n = seenByRest(p, n)
  let [part, ops] = [0, 0]
  while (part < n && ops < maxOps) ops += tail[part++].count
  return part < n ? seenByRest(p, part) || n : n
}

/**
 * How many of the first `n` entries all that come after them have seen. The
 * others are needed yet: an entry that is concurrent with them may be applied
 * anew, and then asks what they have changed. One without ops asks nothing.
 */
function seenByRest({ timeline, contextOf }: StabilityParts, n: number): number {
  while (n > 0) {
    let lowest = n
    for (const inc of timeline.incarnations()) {
      // Those that follow in its log have seen at least as much.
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
