/**
 * The orphan table: inodes without a name, each with its last location. Rows are written only at `flush`, because most
 * orphans are removed before that. Part of Rows, which records the changes.
 */
import { knob } from '../knobs.js'
import type { Database, Statement } from '../store/index/database.js'
import type { Grave } from './undo-record.js'

/** Maximum number of cached orphans, besides those whose rows are not written yet. */
const CACHE_ORPHANS = knob('orphans.CACHE_ORPHANS', 4096)

export class Orphans {
  /** Unnamed inodes, and whether the orphan table has a row for them. */
  readonly #orphans = new Map<number, { grave: Grave; stored: boolean }>()
  readonly #unwritten = new Set<number>()
  /** Some orphans are only in the table, and not in `#orphans`. */
  #moreOrphans = false
  readonly #anyOrphan: Statement
  readonly #putOrphan: Statement
  readonly #delOrphan: Statement
  readonly #getOrphan: Statement

  constructor({ sql }: Database) {
    this.#anyOrphan = sql.prepare('SELECT 1 FROM orphan LIMIT 1')
    this.#putOrphan = sql.prepare('INSERT OR REPLACE INTO orphan VALUES (?,?,?,?,?)')
    this.#delOrphan = sql.prepare('DELETE FROM orphan WHERE ino=?')
    this.#getOrphan = sql.prepare('SELECT parent,key,name,op FROM orphan WHERE ino=?').raw(true)
  }

  reload(): void {
    this.#unwritten.clear()
    this.#orphans.clear()
    this.#moreOrphans = this.#anyOrphan.get() !== undefined
  }

  get(ino: number): Grave | undefined {
    const o = this.#orphans.get(ino)
    if (o !== undefined || !this.#moreOrphans) return o?.grave
    const r = this.#getOrphan.get(ino) as [number, Buffer, Buffer, number] | undefined
    return r && { parent: r[0], key: r[1], name: r[2], op: r[3] }
  }

  set(ino: number, grave: Grave): void {
    this.#orphans.set(ino, { grave, stored: this.#orphans.get(ino)?.stored ?? false })
    this.#unwritten.add(ino)
  }

  /** `ino` must be an orphan. */
  delete(ino: number): void {
    if (this.#moreOrphans || this.#orphans.get(ino)!.stored) this.#delOrphan.run(ino)
    this.#orphans.delete(ino)
    this.#unwritten.delete(ino)
  }

  flush(): void {
    for (const ino of this.#unwritten) {
      const o = this.#orphans.get(ino)!
      this.#putOrphan.run(ino, o.grave.parent, o.grave.key, o.grave.name, o.grave.op)
      o.stored = true
    }
    this.#unwritten.clear()
    if (this.#orphans.size > CACHE_ORPHANS.value) {
      this.#orphans.clear()
      this.#moreOrphans = true
    }
  }
}
