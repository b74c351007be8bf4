/**
 * Ops that were recovered from the redo file after a crash. If the store is a copy, the original has recovered the same ops under the same numbers,
 * in an entry of its own: rebase.ts must not take them for changes that only the copy has.
 */
import type { Database } from '../store/index/database.js'

/** Counters of ops, from the first to the last. `incarnation`: its local index. */
export interface Recovered {
  incarnation: number
  from: number
  to: number
}

const KEY = 'recovered'
/** Crashes since the copy was made, mostly one. */
const MAX_KEPT = 16

/** Within the open transaction. */
export function noteRecovered(db: Database, range: Recovered): void {
  db.setMeta(KEY, JSON.stringify([...recoveredIn(db), range].slice(-MAX_KEPT)))
}

export function recoveredIn(db: Database): Recovered[] {
  const known = db.getMeta(KEY) as string | undefined
  return known ? (JSON.parse(known) as Recovered[]) : []
}
