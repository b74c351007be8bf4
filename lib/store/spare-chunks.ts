/**
 * Tracks the chunks that only the automatic history (`retention auto`) refers to. Such a *spare* chunk stays on the
 * devices that have it, but no device fetches it, waits for it, or reports it as lost. The same applies to the parts of a
 * fixed history that no device has completely (lib/history/lost-history.ts).
 *
 * The column `past` of a chunk counts those of its `refs` that come from that history. A chunk is needed while
 * `refs > past`. Garbage collection looks only at `refs`, so a wrong `past` cannot make it delete anything.
 */
import { Signal } from '../util/signal.js'
import type { Database, Statement } from './index/database.js'

/** The condition of the index `chunk_spare`. */
export const IS_SPARE = 'past > 0 AND past >= refs'
const LISTED = 'num IN (SELECT value FROM json_each(?))'

interface Totals {
  /** Plaintext bytes of the spare chunks that this device stores. */
  bytes: number
  /** The number of spare chunks that it does not store. */
  elsewhere: number
}

export class SpareChunks {
  /** Emitted when chunks have become spare, or have stopped being spare. */
  readonly changed = new Signal()
  /** Emitted when fewer spare chunks are elsewhere. A restore may need some of them again. */
  readonly revived = new Signal()
  readonly #db: Database
  readonly #deltas = new Map<number, number>()
  readonly #add: Statement
  readonly #sumListed: Statement
  readonly #sumAll: Statement
  #totals: Totals | undefined
  /** Whether any chunk may have a `past` above 0. */
  isInUse = false

  constructor(db: Database) {
    this.#db = db
    const sums =
      'SELECT ifnull(sum(len) FILTER (WHERE seg >= 0), 0) AS bytes, count(*) FILTER (WHERE seg < 0) AS elsewhere'
    this.#add = db.sql.prepare(`UPDATE chunk SET past = past + ? WHERE ${LISTED}`)
    // The plus keeps SQLite from scanning the index of all spare chunks.
    this.#sumListed = db.sql.prepare(`${sums} FROM chunk WHERE ${LISTED} AND +past > 0 AND past >= refs`)
    this.#sumAll = db.sql.prepare(`${sums} FROM chunk WHERE ${IS_SPARE}`)
  }

  /** As of the last flush. */
  get totals(): Readonly<Totals> {
    return this.isInUse ? (this.#totals ??= this.#sumAll.get() as Totals) : { bytes: 0, elsewhere: 0 }
  }

  /** The history has gained (+1) or lost (-1) a reference to a chunk. The caller keeps `refs` up to date. */
  count(num: number, delta: number): void {
    if (this.isInUse) this.#deltas.set(num, (this.#deltas.get(num) ?? 0) + delta)
  }

  /** The change of a chunk's `past` since the last flush. */
  pending(num: number): number {
    return this.#deltas.get(num) ?? 0
  }

  /** Writes the counts. `writeRefs` writes the changes `refs` of the column of that name. */
  flush(refs: ReadonlyMap<number, number>, writeRefs: () => void): void {
    if (!this.isInUse) return writeRefs()
    const nums = new Set([...refs, ...this.#deltas].flatMap(([num, delta]) => (delta === 0 ? [] : num)))
    const list = JSON.stringify([...nums])
    const sum = (): Totals => (nums.size > 0 ? (this.#sumListed.get(list) as Totals) : { bytes: 0, elsewhere: 0 })
    const before = sum()
    writeRefs()
    for (const [delta, changed] of byDelta(this.#deltas)) this.#add.run(delta, JSON.stringify(changed))
    this.#deltas.clear()
    const after = sum()
    if (after.bytes === before.bytes && after.elsewhere === before.elsewhere) return
    if (this.#totals) {
      this.#totals.bytes += after.bytes - before.bytes
      this.#totals.elsewhere += after.elsewhere - before.elsewhere
    }
    this.changed.emit()
    if (after.elsewhere < before.elsewhere) this.revived.emit()
  }

  /** A spare chunk of `len` bytes has moved from one segment to another. A negative one means that it is elsewhere. */
  moved(len: number, from: number, to: number): void {
    if (!this.isInUse || !this.#totals) return
    const arrived = Number(to >= 0) - Number(from >= 0)
    this.#totals.bytes += arrived * len
    this.#totals.elsewhere -= arrived
  }

  /** Sets `past` of every chunk to the number of rows that the query `counted` returns for it in the column `chunk`. */
  recount(counted: string | undefined): void {
    const { sql } = this.#db
    this.#deltas.clear()
    this.#totals = undefined
    sql.exec('UPDATE chunk SET past = 0 WHERE past <> 0')
    if (counted !== undefined) {
      sql.exec(`UPDATE chunk SET past = c.n FROM (SELECT chunk, count(*) AS n FROM (${counted}) GROUP BY chunk) c
        WHERE num = c.chunk`)
    }
    this.isInUse = counted !== undefined
    this.changed.emit()
    this.revived.emit()
  }
}

/** Groups the chunks whose count changes by the size of the change. */
export function byDelta(deltas: ReadonlyMap<number, number>): Map<number, number[]> {
  const groups = new Map<number, number[]>()
  deltas.forEach((delta, num) => {
    const nums = groups.get(delta)
    if (nums) nums.push(num)
    else if (delta !== 0) groups.set(delta, [num])
  })
  return groups
}
