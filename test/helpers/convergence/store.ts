/** An index in memory. It is reused, because creating one takes longer than playing a script. */
import { allKnobs } from '../../../lib/knobs.js'
import { INO_HIGH } from '../../../lib/log/ops.js'
import type { ChunkTable } from '../../../lib/store/chunk-table.js'
import type { Database, Statement } from '../../../lib/store/index/database.js'
import type { Rows } from '../../../lib/tree/rows.js'
import type { TreeSealer } from '../../../lib/tree/tree.js'
import { THIS_BUILD, type Build } from './build.js'

const TABLES = 'inode dentry extent xattr symlink orphan alias conflict appended author placed seen'.split(' ')
const free: Store[] = []
/** The statements of an index depend on this knob. */
const BATCH = allKnobs().find(({ name }) => name === 'many-rows.MANY_ROWS')!

/** An inode or an op as all devices know it. `:logs` has the global number of each local one. */
const id = (column: string) => `substr(:logs, (abs(${column}) >> 32) + 1, 1) || '.' || (${column} % ${INO_HIGH})`

const ROWS = `SELECT key, name, concat_ws(' ', 'in', ${id('d.parent')}, 'by', ${id('d.op')}, 'inode', ${id('i.ino')},
    mode, nlink, size, bytes, flags, mtime, ctime, ${id('i.parent')}, 'version', ${id('version')},
    (SELECT 'copy of ' || ${id('c."of"')} || ' by ' || ${id('c.op')} FROM conflict c WHERE c.ino = i.ino),
    (SELECT group_concat(hex(x.key) || length(value)) FROM xattr x WHERE x.ino = i.ino),
    (SELECT group_concat(e.off || '+' || e.len || '=' || hex(substr(h, 1, 2)) || '@' || coff)
      FROM extent e JOIN chunk ON num = e.chunk WHERE e.ino = i.ino))
  FROM inode i LEFT JOIN dentry d USING (ino) WHERE nlink > 0`

export class Store {
  readonly db: Database
  readonly chunks: ChunkTable
  readonly rows: Rows
  readonly sealer: TreeSealer
  readonly #build: Build
  readonly #batch = BATCH.value

  static of(build = THIS_BUILD): Store {
    const at = free.findLastIndex((store) => store.#build === build && store.#batch === BATCH.value)
    return at < 0 ? new Store(build) : free.splice(at, 1)[0]
  }

  private constructor(build: Build) {
    class Index extends build.Database {
      constructor() {
        super(Index.memory(), ':memory:')
      }
    }
    this.#build = build
    const { sql } = (this.db = new Index())
    this.chunks = new build.ChunkTable(this.db)
    this.rows = new build.Rows(this.db, this.chunks)
    this.sealer = build.treeSealer(build.DriveKeys.fromRoot(Buffer.alloc(32, 7)))
    // Each script prepares the same statements.
    const prepare = sql.prepare.bind(sql)
    const prepared = new Map<string, Statement>()
    Object.assign(sql, { prepare: (text: string) => prepared.get(text) ?? prepared.set(text, prepare(text)).get(text) })
    sql.exec('BEGIN')
  }

  /** One line for each name. `logs`: the global number of each local one. test/fixtures/logs has such lines. */
  dump(logs: number[]): string[] {
    this.rows.flush()
    const rows = this.db.sql
      .prepare(ROWS)
      .raw(true)
      .all({ logs: logs.join('') }) as [Buffer | null, Buffer, string][]
    return rows.map(([key, name, rest]) => `${key ? this.sealer.openName(key, name).toString() : '/'}: ${rest}`).sort()
  }

  /** The chunks stay, so that their numbers differ between devices. */
  release(): void {
    const { sql } = this.db
    // A released build has no repacks.
    for (const repack of this.rows.repacks?.all() ?? []) this.rows.repacks.remove(repack)
    this.rows.flush()
    for (const table of TABLES) sql.prepare(`DELETE FROM ${table}`).run()
    sql.prepare('UPDATE chunk SET refs = 0 WHERE refs != 0').run()
    this.rows.reload()
    this.rows.clearLimbo()
    free.push(this)
  }
}
