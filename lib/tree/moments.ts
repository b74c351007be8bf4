/**
 * Says which state a file or a name had at a time. Its steps are in the order of the merge, which after days apart is not
 * the order of their times: a step may *overtake* earlier ones (step-clock.ts). Each step then counts from its own time,
 * and the merged result counts again from just after the overtaken step.
 */

/** From `tMs` on, the state is the one after the first `count` steps. */
export interface Moment {
  tMs: number
  count: number
}

/** Not sorted by time. Of two moments with the same time, the later one in the list counts. */
export function* momentsOf(steps: readonly { tMs: number }[]): Generator<Moment> {
  let [latestMs, mergedMs] = [-Infinity, -Infinity]
  for (const [i, { tMs }] of steps.entries()) {
    yield { tMs, count: i + 1 }
    if (tMs < latestMs) mergedMs = latestMs + 1
    if (tMs < mergedMs) yield { tMs: mergedMs, count: i + 1 }
    latestMs = Math.max(latestMs, tMs)
  }
}

/** How many of these steps lead to the state at the end of a millisecond. */
export function countAt(steps: readonly { tMs: number }[], atMs: number): number {
  let found: Moment = { tMs: -Infinity, count: 0 }
  for (const moment of momentsOf(steps)) if (moment.tMs <= atMs && moment.tMs >= found.tMs) found = moment
  return found.count
}
