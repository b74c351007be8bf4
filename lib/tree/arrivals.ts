/**
 * Records when log entries of other devices arrived here, if that differs from the time they state: they were delayed,
 * or the writer's clock is wrong. The history needs this when the entries become final, which may be after a restart.
 */
import { INO_HIGH } from '../log/ops.js'
import type { Database, Statement } from '../store/index/database.js'

/** Clocks that differ by less than this count as equal. */
export const CLOCK_TOLERANCE_MS = 2000

export interface Arrival {
  /** The time that the entry states. */
  clockMs: number
  /** When it arrived, by this device's clock. */
  atMs: number
  /** How far the writer's clock is behind ours, assuming that the newest entry of the batch had just been written. */
  offsetMs: number
}

export interface ArrivedEntry {
  inc: number
  first: number
  clockMs: number
  ops: readonly unknown[]
}

type Row = [first: number, last: number, clockMs: number, atMs: number, offsetMs: number]

export class EntryArrivals {
  readonly #insert: Statement
  readonly #find: Statement
  readonly #delete: Statement
  readonly #db: Database
  #size: number
  /** The last row found. The ops of an entry are looked up one after another. */
  #recent: Row | undefined

  constructor(db: Database) {
    const { sql } = db
    this.#db = db
    sql.exec(`CREATE TABLE IF NOT EXISTS arrival(last_op INTEGER PRIMARY KEY, first_op INTEGER NOT NULL,
      clock INTEGER NOT NULL, at INTEGER NOT NULL, offset INTEGER NOT NULL)`)
    this.#insert = sql.prepare('INSERT OR IGNORE INTO arrival(first_op, last_op, clock, at, offset) VALUES (?,?,?,?,?)')
    this.#find = sql
      .prepare(
        `SELECT first_op, last_op, clock, at, offset FROM arrival
      WHERE last_op >= ? ORDER BY last_op LIMIT 1`,
      )
      .raw(true)
    this.#delete = sql.prepare('DELETE FROM arrival WHERE last_op = ?')
    this.#size = sql.prepare('SELECT count(*) FROM arrival').pluck().get() as number
  }

  /** Notes entries that have arrived together, each log's in order. */
  add(entries: readonly ArrivedEntry[], nowMs: number): void {
    const newest = new Map(entries.map(({ inc, clockMs }) => [inc, clockMs]))
    for (const { inc, first, clockMs, ops } of entries) {
      if (ops.length === 0 || Math.abs(clockMs - nowMs) <= CLOCK_TOLERANCE_MS) continue
      const id = inc * INO_HIGH + first
      this.#size += this.#insert.run(id, id + ops.length - 1, clockMs, nowMs, nowMs - newest.get(inc)!).changes
    }
  }

  /** The arrival of the entry that has the op with this id, if it was noted. */
  of(id: number): Arrival | undefined {
    if (this.#size === 0) return undefined
    const has = (row: Row | undefined): row is Row => row !== undefined && row[0] <= id && id <= row[1]
    const row = has(this.#recent) ? this.#recent : (this.#find.get(id) as Row | undefined)
    this.#recent = row
    return has(row) ? { clockMs: row[2], atMs: row[3], offsetMs: row[4] } : undefined
  }

  /** The op with this id is final. If it is the last of its entry, the entry is forgotten. */
  release(id: number): void {
    if (this.#size > 0 && this.#recent?.[1] === id) this.#size -= this.#delete.run(id).changes
  }

  clear(): void {
    if (this.#size > 0) this.#db.sql.exec('DELETE FROM arrival')
    this.#size = 0
  }
}
