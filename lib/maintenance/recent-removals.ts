/**
 * Tracks the deleted files whose removal is not final yet. Their space is freed, or becomes history, as soon as all
 * devices have stated that they know of it. The table of orphans cannot tell cheaply: it also holds the history's files.
 */
import type { Database } from '../store/index/database.js'
import type { History } from '../tree/history.js'
import type { Rows } from '../tree/rows.js'

/** From this size or number on, removals are worth telling other devices about soon. */
const MUCH_BYTES = 1 << 20
const MANY_FILES = 1000

export class RecentRemovals {
  readonly #rows: Rows
  readonly #history: Pick<History, 'holds'>
  /** Between MANY_FILES and twice as many of the latest, oldest first. */
  #inos: number[]

  constructor(db: Database, rows: Rows, history: Pick<History, 'holds'>) {
    this.#rows = rows
    this.#history = history
    const pending = `SELECT ino FROM orphan o WHERE op <> 0 AND EXISTS (SELECT 1 FROM placed)
      AND NOT EXISTS (SELECT 1 FROM history h WHERE h.was = o.ino AND h.gone = 1) LIMIT ${MANY_FILES}`
    this.#inos = db.sql.prepare(pending).pluck().all() as number[]
    rows.buried.on((ino) => {
      if (this.#inos.push(ino) === 2 * MANY_FILES) this.#inos.splice(0, MANY_FILES)
    })
  }

  get isMuch(): boolean {
    const isPending = (ino: number): boolean => Boolean(this.#rows.orphan(ino)?.op) && !this.#history.holds(ino)
    // Removals become final in order, so this checks each of them about once.
    const first = this.#inos.findIndex(isPending)
    this.#inos = first < 0 ? [] : this.#inos.slice(first)
    if (this.#inos.length >= MANY_FILES) return true
    return this.#inos.reduce((bytes, ino) => bytes + (this.#rows.get(ino)?.bytes ?? 0), 0) >= MUCH_BYTES
  }
}
