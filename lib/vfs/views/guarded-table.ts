import type { Database } from '../../store/index/database.js'

/** The databases that may have a journal of this device beside them, by the inode of the main file. */
export class GuardedTable {
  readonly #db: Database

  constructor(db: Database) {
    this.#db = db
    db.sql.exec('CREATE TABLE IF NOT EXISTS guarded(ino INTEGER PRIMARY KEY)')
  }

  all(): number[] {
    return this.#db.sql.prepare('SELECT ino FROM guarded').pluck().all() as number[]
  }
  add(ino: number): void {
    this.#db.sql.prepare('INSERT OR REPLACE INTO guarded VALUES (?)').run(ino)
  }
  delete(ino: number): void {
    this.#db.sql.prepare('DELETE FROM guarded WHERE ino = ?').run(ino)
  }
}
