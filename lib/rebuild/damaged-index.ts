/** An index that is being rebuilt: the rows that were intact, in an open transaction, and the gaps between them. */
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import type { Gaps } from '../store/index/copy-intact.js'
import type { MetaKey, MetaValue } from '../store/index/meta.js'
import type { Sqlite } from '../util/sqlite.js'

export class DamagedIndex {
  readonly sql: Sqlite
  readonly gaps: Gaps
  readonly keys: DriveKeys
  readonly device: Device
  /** The folder of the store. */
  readonly dir: string

  constructor(sql: Sqlite, gaps: Gaps, store: { dir: string; keys: DriveKeys; device: Device }) {
    this.sql = sql
    this.gaps = gaps
    this.dir = store.dir
    this.keys = store.keys
    this.device = store.device
  }

  /** Whether any of these tables has lost rows. */
  hasLost(...tables: string[]): boolean {
    return tables.some((table) => this.gaps.has(table))
  }

  /** Modules create some tables only when they need them. */
  hasTable(table: string): boolean {
    return this.value('SELECT 1 FROM sqlite_schema WHERE name = ?', table) !== undefined
  }

  clear(...tables: string[]): void {
    for (const table of tables) if (this.hasTable(table)) this.sql.exec(`DELETE FROM ${table}`)
  }

  run(statement: string, ...values: unknown[]): void {
    this.sql.prepare(statement).run(...values)
  }

  /** The first column of the first row. Undefined if there is no row, or the column is null. */
  value<T = number>(query: string, ...values: unknown[]): T | undefined {
    return (this.sql
      .prepare(query)
      .pluck()
      .get(...values) ?? undefined) as T | undefined
  }

  column<T = number>(query: string, ...values: unknown[]): T[] {
    return this.sql
      .prepare(query)
      .pluck()
      .all(...values) as T[]
  }

  getMeta<Key extends MetaKey>(key: Key): MetaValue<Key> | undefined {
    return this.value<MetaValue<Key>>('SELECT value FROM meta WHERE key = ?', key)
  }

  setMeta(key: MetaKey, value: string | number | Buffer): void {
    this.run('INSERT OR REPLACE INTO meta VALUES (?, ?)', key, value)
  }

  deleteMeta(...keys: MetaKey[]): void {
    for (const key of keys) this.run('DELETE FROM meta WHERE key = ?', key)
  }

  /** A condition that holds if `column` lies in a gap of `table`. */
  inGap(table: string, column: string): string {
    const bound = (value: number): number =>
      Math.max(-Number.MAX_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, value))
    const ranges = JSON.stringify((this.gaps.get(table) ?? []).map(({ from, to }) => [bound(from), bound(to)]))
    return `EXISTS (SELECT 1 FROM json_each('${ranges}') gap WHERE ${column} BETWEEN gap.value ->> 0 AND gap.value ->> 1)`
  }
}
