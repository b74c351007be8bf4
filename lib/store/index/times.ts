/**
 * Times that lie further away than a log entry can hold: an index of commit c1b247c may have them, and could neither undo an op on
 * such a file nor give it to a device that joins. They become the nearest one, as whoever reads them in a log takes them.
 */
import { MAX_TIME_S, MIN_TIME_S } from '../../limits.js'
import type { Database } from './database.js'

const COLUMNS: [table: string, columns: string[]][] = [
  ['inode', ['atime', 'mtime', 'ctime']],
  ['history', ['mtime']],
]

/** Once for an index; before a transaction is open. */
export function keepNearestTimes(db: Database): void {
  if (db.getMeta('nearest_times') === 1) return
  db.sql.exec('BEGIN')
  for (const [table, columns] of COLUMNS) {
    for (const column of columns) {
      // In a log the sign of such a time is lost: all devices take it for the greatest.
      db.sql
        .prepare(`UPDATE ${table} SET ${column} = ? WHERE ${column} NOT BETWEEN ? AND ?`)
        .run(MAX_TIME_S, MIN_TIME_S, MAX_TIME_S)
    }
  }
  db.setMeta('nearest_times', 1)
  db.sql.exec('COMMIT')
}
