/**
 * The deleted files that the automatic history keeps. Their extents count as references from the history
 * (lib/store/spare-chunks.ts). The table `retired` lists them, and has a row for inode 0 while that history is on.
 *
 * With a fixed retention, it lists only the history whose content no device has (lib/history/lost-history.ts): deleted
 * files, and previous versions under the negative number of their row.
 */
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database, Statement } from '../store/index/database.js'

/** One row for each reference to a chunk that counts in its column `past`. */
export const HISTORY_REFERENCES = `SELECT chunk FROM history_extent
    WHERE len > 0 AND EXISTS (SELECT 1 FROM retired WHERE ino IN (0, -n))
  UNION ALL SELECT e.chunk FROM retired r JOIN extent e ON e.ino = r.ino`

export class RetiredFiles {
  readonly #db: Database
  readonly #spare: ChunkTable['spare']
  /** Retired files that are not in the table, and whose extents are not counted, until the next flush. */
  readonly #uncounted = new Set<number>()
  readonly #insert: Statement
  readonly #delete: Statement
  readonly #chunksOf: Statement
  readonly #has: Statement
  #isOn: boolean

  constructor(db: Database, chunks: ChunkTable) {
    this.#db = db
    this.#spare = chunks.spare
    this.#insert = db.sql.prepare('INSERT INTO retired SELECT value FROM json_each(?)')
    this.#delete = db.sql.prepare('DELETE FROM retired WHERE ino = ?')
    this.#chunksOf = db.sql.prepare('SELECT chunk FROM extent WHERE ino IN (SELECT value FROM json_each(?))').pluck()
    this.#has = db.sql.prepare('SELECT 1 FROM retired WHERE ino = ?')
    this.#isOn = this.#has.get(0) !== undefined
    this.#spare.isInUse = db.sql.prepare('SELECT 1 FROM retired LIMIT 1').get() !== undefined
  }

  /** Whether the history is automatic. */
  get isOn(): boolean {
    return this.#isOn
  }

  /** Starts or stops treating the history as automatic. Takes time proportional to the number of chunks. */
  turn(isOn: boolean): void {
    const { sql } = this.#db
    this.#uncounted.clear()
    sql.exec('DELETE FROM retired')
    if (isOn) {
      sql.exec(
        `INSERT INTO retired SELECT 0 UNION SELECT h.was FROM history h JOIN orphan o ON o.ino = h.was WHERE h.gone = 1`,
      )
    }
    this.#isOn = isOn
    this.#spare.recount(isOn ? HISTORY_REFERENCES : undefined)
  }

  /** The history has recorded that a file lost its last name. */
  add(ino: number): void {
    if (!this.isOn) return
    this.remove(ino)
    this.#uncounted.add(ino)
  }

  /** No device has all the content of this deleted file. */
  addLostFile(ino: number): void {
    this.#spare.isInUse = true
    if (this.#has.get(ino) === undefined) this.#uncounted.add(ino)
  }

  /** No device has all the content that the history row `n` refers to. */
  addLostVersion(n: number): void {
    if (this.hasVersion(n)) return
    const query = this.#db.sql.prepare('SELECT chunk FROM history_extent WHERE n = ? AND len > 0').pluck()
    const chunks = query.all(n) as number[]
    if (chunks.length === 0) return
    this.#spare.isInUse = true
    this.#insert.run(`[${-n}]`)
    for (const chunk of chunks) this.#spare.count(chunk, 1)
  }

  /** Whether the extents of the history row `n` count as references from the history. */
  hasVersion(n: number): boolean {
    return this.#isOn || (this.#spare.isInUse && this.#has.get(-n) !== undefined)
  }

  /** Call it before the extents of the history row `n` are removed. Returns whether they have counted. */
  removeVersion(n: number): boolean {
    return this.#isOn || (this.#spare.isInUse && this.#delete.run(-n).changes > 0)
  }

  /** Call it before a file is reaped or gets a name again. Returns whether the file was retired. */
  remove(ino: number): boolean {
    if (!this.#spare.isInUse) return false
    if (this.#uncounted.delete(ino)) return true
    if (this.#delete.run(ino).changes === 0) return false
    this.#count(`[${ino}]`, -1)
    return true
  }

  /** Call it before the extents of a file without a name change. A program may still have it open. */
  changing(ino: number): void {
    if (this.remove(ino)) this.#uncounted.add(ino)
  }

  /** Call it before the chunk table is flushed. */
  flush(): void {
    if (this.#uncounted.size === 0) return
    const inos = JSON.stringify([...this.#uncounted])
    this.#insert.run(inos)
    this.#count(inos, 1)
    this.#uncounted.clear()
  }

  #count(inos: string, delta: number): void {
    for (const chunk of this.#chunksOf.all(inos) as number[]) this.#spare.count(chunk, delta)
  }
}
