/**
 * Inodes that are permanently deleted but whose rows are still in the index. Three statements delete a whole batch of
 * them. Until then, their extents still count as references to their chunks.
 */
import { knob } from '../knobs.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database, Statement } from '../store/index/database.js'
import type { Inode } from './inode.js'

/** A batch takes about a millisecond. */
const BATCH_INODES = knob('reaped.BATCH_INODES', 256)
const BATCH_BYTES = 8 << 20

export class ReapedInodes {
  readonly #chunks: ChunkTable
  readonly #inos = new Set<number>()
  #bytes = 0
  readonly #chunksOf: Statement
  readonly #deletes: Statement[]

  constructor({ sql }: Database, chunks: ChunkTable) {
    this.#chunks = chunks
    const listed = 'WHERE ino IN (SELECT value FROM json_each(?))'
    this.#chunksOf = sql.prepare(`SELECT chunk FROM extent ${listed}`).pluck()
    this.#deletes = ['inode', 'extent'].map((table) => sql.prepare(`DELETE FROM ${table} ${listed}`))
  }

  get size(): number {
    return this.#inos.size
  }

  has(ino: number): boolean {
    return this.#inos.size > 0 && this.#inos.has(ino)
  }

  add({ ino, bytes }: Inode): void {
    this.#inos.add(ino)
    this.#bytes += bytes
    if (this.#inos.size >= BATCH_INODES.value || this.#bytes >= BATCH_BYTES) this.flush()
  }

  /** Deletes their rows in the open transaction. May be repeated after an error. */
  flush(): void {
    if (this.#inos.size === 0) return
    const inos = JSON.stringify([...this.#inos])
    const chunks = this.#chunksOf.all(inos) as number[]
    for (const statement of this.#deletes) statement.run(inos)
    for (const chunk of chunks) this.#chunks.ref(chunk, -1)
    this.clear()
  }

  clear(): void {
    this.#inos.clear()
    this.#bytes = 0
  }
}
