/** Decides which sets a backup keeps. Days, weeks (from Monday) and months are those of the local time zone. */
import type { BackupKeep } from '../api/backups.js'
import { inOrder, type Catalog } from './catalog.js'
import { DAY_MS, isPackName, type ListedSet } from './layout.js'

const dayOf = (date: Date): number => Date.UTC(date.getFullYear(), date.getMonth(), date.getDate()) / DAY_MS
/** 1970 began on a Thursday. */
const weekOf = (date: Date): number => Math.floor((dayOf(date) + 3) / 7)
const monthOf = (date: Date): number => date.getFullYear() * 12 + date.getMonth()

const PERIODS = [
  ['daily', dayOf],
  ['weekly', weekOf],
  ['monthly', monthOf],
] as const

/** The number of days, weeks and months that have a set. */
export function periodsOf(sets: readonly { timeMs: number }[]): BackupKeep {
  const count = (periodOf: (date: Date) => number): number =>
    new Set(sets.map(({ timeMs }) => periodOf(new Date(timeMs)))).size
  return { daily: count(dayOf), weekly: count(weekOf), monthly: count(monthOf) }
}

/**
 * The entries of a catalog that can be removed. A set is displaced only by sets that are at least as useful. A set that
 * is ahead of the store has another history than the rest, so it neither expires nor displaces any.
 */
export function expiredIn({ sets, unreadable, missing }: Catalog, keep: BackupKeep, nowMs: number): Set<ListedSet> {
  const intact = sets.filter(({ isIncomplete, damaged }) => !isIncomplete && !damaged)
  const partial = sets.filter(({ isIncomplete, damaged }) => isIncomplete ?? damaged)
  const ranks = [intact, partial, missing, unreadable.filter(({ mayNeedKey }) => !mayNeedKey)].map((rank) =>
    rank.filter(({ isAhead }) => !isAhead),
  )
  const expired = new Set(
    ranks.flatMap((rank, i) => {
      const displaced = new Set(expiredSets(inOrder(ranks.slice(0, i + 1).flat()), keep, nowMs))
      return rank.filter((set) => displaced.has(set))
    }),
  )
  // Oldest first, because a repair may be damaged in turn.
  for (const [i, set] of sets.entries()) {
    if (!expired.has(set)) for (const repair of repairsOf(set, sets.slice(i + 1))) expired.delete(repair)
  }
  return expired
}

/**
 * The sets that may have the only good copy of data that `set` has lost. Heads never change, so a restore finds that
 * copy in the packs of the runs that did without the damaged pack, up to the first one that was complete.
 */
function repairsOf({ damaged = [] }: ListedSet, later: readonly ListedSet[]): ListedSet[] {
  const unreplaced = new Set(damaged.filter(isPackName))
  return later.filter((set) => {
    const shared = new Set(set.damaged)
    const replaced = [...unreplaced].filter((name) => !shared.has(name))
    if (!set.isIncomplete) for (const name of replaced) unreplaced.delete(name)
    return replaced.length > 0
  })
}

/**
 * The sets that can be removed. `sets` are in the order in which they were written. Only periods that have a set
 * count, so nothing expires while no backups are made.
 */
export function expiredSets<T extends { timeMs: number }>(sets: readonly T[], keep: BackupKeep, nowMs: number): T[] {
  // A backup right after a mistake must not replace the one from just before it.
  const kept = new Set(sets.filter(({ timeMs }) => timeMs > nowMs - DAY_MS))
  for (const newest of sets.slice(-1)) kept.add(newest)
  // Sets from a clock that was ahead must not use up the periods.
  const dated = sets.filter(({ timeMs }) => timeMs <= nowMs).reverse()
  for (const [rule, periodOf] of PERIODS) {
    const periods = new Set<number>()
    for (const set of dated) {
      const period = periodOf(new Date(set.timeMs))
      if (periods.size === keep[rule] || periods.has(period)) continue
      periods.add(period)
      kept.add(set)
    }
    // A young backup reaches as far back as it can.
    if (periods.size < keep[rule]) kept.add(sets[0])
  }
  return sets.filter((set) => !kept.has(set))
}
