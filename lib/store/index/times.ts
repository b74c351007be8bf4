/**
 * Replaces timestamps that are outside the range of a log entry. An index written by commit c1b247c may contain them,
 * and could then neither undo an op on such a file nor send the file to a joining device. They get the value that a
 * reader of the log would see.
 */
import { MAX_TIME_S, MIN_TIME_S } from '../../limits.js'
import type { Database } from './database.js'

const COLUMNS: [table: string, columns: string[]][] = [
  ['inode', ['atime', 'mtime', 'ctime']],
  ['history', ['mtime']],
]

/** Runs once per index. Call it before a transaction is open. */
export function keepNearestTimes(db: Database): void {
  if (db.getMeta('nearest_times') === 1) return
  db.sql.exec('BEGIN')
  for (const [table, columns] of COLUMNS) {
    for (const column of columns) {
      // The log loses the sign of such a time, so all devices read it as the maximum.
      db.sql
        .prepare(`UPDATE ${table} SET ${column} = ? WHERE ${column} NOT BETWEEN ? AND ?`)
        .run(MAX_TIME_S, MIN_TIME_S, MAX_TIME_S)
    }
  }
  db.setMeta('nearest_times', 1)
  db.sql.exec('COMMIT')
}
