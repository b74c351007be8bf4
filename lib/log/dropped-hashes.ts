/**
 * Short hashes of the entries that were dropped from the logs. A resync uses them to find where two histories of a log
 * part, long after the entries themselves are gone (last-common.ts).
 *
 * The newest entries all keep their hash. Older ones are thinned out, so the table grows with the logarithm of a log's
 * length, and the gap between two hashes is always small compared with their age.
 */
import { knob } from '../knobs.js'
import type { Database } from '../store/index/database.js'

/** Members are trusted here, so a hash only has to rule out an accidental match. */
export const SHORT_HASH_BYTES = 6
/** So many of the newest dropped entries all keep their hash. Each doubling of the age keeps every second one. */
const DENSE_ENTRIES = knob('dropped-hashes.DENSE_ENTRIES', 16_384)

export class DroppedHashes {
  readonly #sql: Database['sql']

  constructor(db: Database) {
    this.#sql = db.sql
    DroppedHashes.createTable(db)
  }

  static createTable(db: Database): void {
    db.sql.exec(`CREATE TABLE IF NOT EXISTS dropped_hash(inc INTEGER NOT NULL, seq INTEGER NOT NULL, hash BLOB NOT NULL,
      PRIMARY KEY(inc, seq)) WITHOUT ROWID`)
  }

  /** Keeps the hashes of the entries `from` to `to` - 1. Call it before they are deleted, in the same transaction. */
  keep(inc: number, from: number, to: number): void {
    this.#sql
      .prepare(
        `INSERT OR REPLACE INTO dropped_hash
         SELECT inc, seq, substr(hash, 1, ${SHORT_HASH_BYTES}) FROM log WHERE inc = ? AND seq < ?`,
      )
      .run(inc, to)
    // Entry 1 always stays.
    const thin = this.#sql.prepare('DELETE FROM dropped_hash WHERE inc = ? AND seq >= ? AND seq < ? AND (seq - 1) % ?')
    for (let age = DENSE_ENTRIES.value, step = 2; age < to; age *= 2, step *= 2)
      thin.run(inc, from - age, to - age, step)
  }

  get(inc: number, seq: number): Buffer | undefined {
    return this.#sql.prepare('SELECT hash FROM dropped_hash WHERE inc = ? AND seq = ?').pluck().get(inc, seq) as
      Buffer | undefined
  }

  /** The entries up to `seq` that have a hash here, in order. */
  seqsUpTo(inc: number, seq: number): number[] {
    return this.#sql
      .prepare('SELECT seq FROM dropped_hash WHERE inc = ? AND seq <= ? ORDER BY seq')
      .pluck()
      .all(inc, seq) as number[]
  }
}
