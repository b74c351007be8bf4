/**
 * Ops that were recovered from the redo file after a crash. If the store is a copy, the original has recovered the same
 * ops under the same numbers, in an entry of its own. rebase.ts must not mistake them for changes that only the copy
 * has.
 */
import type { Database } from '../store/index/database.js'

/** An inclusive range of op counters. `incarnation` is a local index. */
export interface Recovered {
  incarnation: number
  from: number
  to: number
}

const KEY = 'recovered'
/** One range is needed for each crash since the store was copied, which usually means just one. */
const MAX_KEPT = 16

/** Writes within the open transaction. */
export function noteRecovered(db: Database, range: Recovered): void {
  db.setMeta(KEY, JSON.stringify([...recoveredIn(db), range].slice(-MAX_KEPT)))
}

export function recoveredIn(db: Database): Recovered[] {
  const known = db.getMeta(KEY)
  return known ? (JSON.parse(known) as Recovered[]) : []
}
