import type { Database } from '../store/index/database.js'

/** Ends the open transaction of an index that no journal owns, and keeps its write-ahead log small. */
export function commit(db: Database): void {
  if (db.sql.inTransaction) db.sql.exec('COMMIT')
  db.sql.pragma('wal_checkpoint(PASSIVE)')
}
