/**
 * Repairs rows that early releases left in an index. Up to release 1.2, each repair recorded in `meta` that it was done,
 * and such an index stays as it is.
 */
import { MAX_TIME_S, MIN_TIME_S } from '../limits.js'
import type { Sqlite } from '../util/sqlite.js'

const TIME_COLUMNS: [table: string, columns: string[]][] = [
  ['inode', ['atime', 'mtime', 'ctime']],
  ['history', ['mtime']],
]

/**
 * Replaces timestamps that are outside the range of a log entry. An index written by commit c1b247c may contain them,
 * and could then neither undo an op on such a file nor send the file to a joining device. They get the value that a
 * reader of the log would see. A snapshot has the same range as a log entry, so it cannot bring any.
 */
export function keepNearestTimes(sql: Sqlite): void {
  if (metaOf(sql, 'nearest_times') === 1) return
  for (const [table, columns] of TIME_COLUMNS) {
    for (const column of columns) {
      // The log loses the sign of such a time, so all devices read it as the maximum.
      const update = sql.prepare(`UPDATE ${table} SET ${column} = ? WHERE ${column} NOT BETWEEN ? AND ?`)
      update.run(MAX_TIME_S, MIN_TIME_S, MAX_TIME_S)
    }
  }
}

/**
 * Early releases carried two keys of `meta` through a resync, which then declared empty tables complete. Removes them,
 * so that the tables are rebuilt. Snapshots do not contain these keys.
 */
export function dropCarriedKeys(sql: Sqlite): void {
  const resyncedAtMs = metaOf(sql, 'anew_at')
  if (resyncedAtMs === undefined || resyncedAtMs === metaOf(sql, 'checked_anew_at')) return
  sql.exec("DELETE FROM meta WHERE key IN ('factor_dirs', 'lacking_plan')")
}

function metaOf(sql: Sqlite, key: string): unknown {
  return sql.prepare('SELECT value FROM meta WHERE key = ?').pluck().get(key)
}
