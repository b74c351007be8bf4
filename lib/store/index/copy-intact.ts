/** Copies the rows that a damaged index still has into a new database, and tells where rows are missing. */
import { Sqlite } from '../../util/sqlite.js'
import { createSchema } from './database.js'
import { SCHEMA_PAGE, type Gap, type RawPages, type RawRow, type Value } from './raw-pages.js'

/** The gaps of each table that has lost rows. */
export type Gaps = Map<string, Gap[]>

/** Stands for the tables that modules create themselves, if their part of the schema is lost. */
export const UNKNOWN_TABLES = 'sqlite_schema'

interface SchemaRow {
  type: string
  name: string
  /** 0 if it is not known. */
  rootpage: number
  /** Null for the SQL index of a UNIQUE column. */
  sql: string | null
}

/** All releases create the tables up to this one in the same order, so that they have the same root pages. */
const LAST_FIXED_TABLE = 'history_extent'
/** The names of all files depend on the ids in the table `incarnation`, and this SQL index has them too. */
const INCARNATION_IDS = 'sqlite_autoindex_incarnation_1'
const EVERYTHING: Gap = { from: -Infinity, to: Infinity }

/** `to` is an empty database with an open transaction. */
export function copyIntactRows(from: RawPages, to: Sqlite): Gaps {
  const gaps: Gaps = new Map()
  const schema = schemaOf(from, gaps)
  for (const { sql } of schema) if (sql) to.exec(sql)
  for (const { name, rootpage } of schema.filter(({ type }) => type === 'table')) {
    const lost = rootpage === 0 ? [EVERYTHING] : copyTable(from, rootpage, to, name)
    if (lost.length > 0) gaps.set(name, lost)
  }
  const ids = gaps.has('incarnation') && schema.find(({ name }) => name === INCARNATION_IDS)?.rootpage
  const insert = to.prepare('INSERT OR IGNORE INTO incarnation(id, idx, device) VALUES (?, ?, zeroblob(32))')
  for (const row of ids ? from.rows(ids, false) : []) if ('values' in row) insert.run(row.values)
  return gaps
}

function schemaOf(from: RawPages, gaps: Gaps): SchemaRow[] {
  const rows = [...from.rows(SCHEMA_PAGE, true)]
  const found = rows
    .filter((row) => 'values' in row)
    .sort((a, b) => a.rowid! - b.rowid!)
    .map(({ values: [type, name, , rootpage, sql] }) => ({ type, name, rootpage, sql }) as SchemaRow)
  if (found.length === rows.length) return found
  gaps.set(UNKNOWN_TABLES, [EVERYTHING])
  const usual = usualSchema()
  const fixed = usual.findIndex(({ name }) => name === LAST_FIXED_TABLE)
  const parts = new Map(usual.map((part, at) => [part.name, at <= fixed ? part : { ...part, rootpage: 0 }]))
  for (const part of found) parts.set(part.name, part)
  // The table of an SQL index may be missing. Its module then creates both again.
  const hasTable = ({ type, sql }: SchemaRow): boolean =>
    type === 'table' || !sql || parts.has(/ ON (\w+)/.exec(sql)![1])
  return [...parts.values()].filter(hasTable)
}

function usualSchema(): SchemaRow[] {
  const sql = new Sqlite(':memory:')
  try {
    sql.pragma('auto_vacuum = INCREMENTAL')
    createSchema(sql)
    return sql.prepare('SELECT type, name, rootpage, sql FROM sqlite_schema ORDER BY rowid').all() as SchemaRow[]
  } finally {
    sql.close()
  }
}

function copyTable(from: RawPages, root: number, to: Sqlite, table: string): Gap[] {
  const column = (query: string): unknown[] => to.prepare(query).pluck().all(table)
  const hasRowid = column('SELECT wr FROM pragma_table_list(?)')[0] === 0
  // A record without a rowid begins with its primary key. In any other, a column that is the rowid is null.
  const names = column(`SELECT name FROM ${hasRowid ? 'pragma_table_info' : 'pragma_index_xinfo'}(?)`) as string[]
  const rowidAt = column("SELECT cid FROM pragma_table_info(?) WHERE pk = 1 AND type = 'INTEGER'")[0] as number
  const valuesOf = ({ rowid, values }: RawRow): Value[] =>
    values.map((value, at) => (at === rowidAt ? (value ?? rowid!) : value))
  // Rows from before a column was added are shorter.
  const inserts = names.map((_, last) => {
    const columns = names.slice(0, last + 1)
    return to.prepare(
      `INSERT OR IGNORE INTO ${quoted(table)}(${columns.map(quoted).join()}) VALUES (${columns.map(() => '?').join()})`,
    )
  })
  const gaps: Gap[] = []
  for (const row of from.rows(root, hasRowid)) {
    if (!('values' in row)) gaps.push(row)
    else if (!inserts[row.values.length - 1]?.run(valuesOf(row)).changes) gaps.push(EVERYTHING)
  }
  return gaps
}

function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`
}
