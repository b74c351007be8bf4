/**
 * The repacks whose old chunks this device still keeps (docs/internals/repacking.md). Each lists the ranges from which
 * its new chunk can be built, and holds a reference to the new chunk and one for each range.
 *
 * A row is added when a repack is applied, and stays if the op is undone. It must stay until the op is final, because
 * merges find the repacks of a file here.
 */
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { Signal } from '../util/signal.js'
import type { Extent } from './read-extents.js'

/** One row for each reference to a chunk. */
export const REPACK_REFERENCES = 'SELECT chunk FROM repack UNION ALL SELECT chunk FROM repack_source'

export interface Repack {
  readonly n: number
  readonly op: number
  readonly ino: number
  readonly chunk: number
}

export class RepackTable {
  /** Emitted while an op is being applied. */
  readonly added = new Signal()
  readonly #sql: Database['sql']
  readonly #chunks: ChunkTable
  readonly #all = new Set<Repack>()

  constructor(db: Database, chunks: ChunkTable) {
    this.#sql = db.sql
    this.#chunks = chunks
  }

  reload(): void {
    this.#all.clear()
    for (const row of this.#sql.prepare('SELECT * FROM repack ORDER BY n').all()) this.#all.add(row as Repack)
  }

  get size(): number {
    return this.#all.size
  }

  /** Oldest first. There are a few thousand at most, because no device adds more while many are left. */
  all(): Repack[] {
    return [...this.#all]
  }

  /** The repack that has produced the chunk with this number. */
  of(chunk: number): Repack | undefined {
    for (const repack of this.#all) if (repack.chunk === chunk) return repack
    return undefined
  }

  /** The old ranges, with their offsets in the new chunk. */
  sourcesOf(repack: Repack): Extent[] {
    const query = 'SELECT off, len, chunk, coff FROM repack_source WHERE n = ? ORDER BY off'
    return this.#all.has(repack) ? (this.#sql.prepare(query).all(repack.n) as Extent[]) : []
  }

  add({ op, ino, chunk }: Omit<Repack, 'n'>, sources: readonly Extent[]): void {
    for (const known of this.#all) if (known.op === op && known.ino === ino && known.chunk === chunk) return
    const n = Number(this.#sql.prepare('INSERT INTO repack VALUES (NULL, ?, ?, ?)').run(op, ino, chunk).lastInsertRowid)
    const insert = this.#sql.prepare('INSERT INTO repack_source VALUES (?, ?, ?, ?, ?)')
    for (const source of sources) insert.run(n, source.off, source.len, source.chunk, source.coff)
    for (const held of [{ chunk }, ...sources]) this.#chunks.ref(held.chunk, 1)
    this.#all.add({ n, op, ino, chunk })
    this.added.emit()
  }

  remove(repack: Repack): void {
    const sources = this.sourcesOf(repack)
    if (!this.#all.delete(repack)) return
    for (const { chunk } of [repack, ...sources]) this.#chunks.ref(chunk, -1)
    for (const table of ['repack', 'repack_source']) this.#sql.prepare(`DELETE FROM ${table} WHERE n = ?`).run(repack.n)
  }
}
