/** Gives an index page checksums. They need room in each page, so all rows are copied to a new file. */
import { isDiskError } from '../faults/causes.js'
import { connect } from './index/connect.js'
import { Database } from './index/database.js'
import { hasChecksums, loadPageChecks } from './index/page-checks.js'
import { COPY_SUFFIX, hasRoomForCopy, replaceIndex } from './replace-index.js'
import { linkRefused } from '../util/held-path.js'
import type { Sqlite } from '../util/sqlite.js'
import { rmSync } from '../util/store-fs.js'

/** Opens the index of a locked store. It keeps its format if the disk lacks room, or if it is damaged. */
export function openWithChecksums(path: string): Database {
  rmSync(path + COPY_SUFFIX, { force: true })
  const db = Database.open(path)
  if (!loadPageChecks() || hasChecksums(db.sql) || !hasRoomForCopy(path, db.growthBytes())) return db
  db.close()
  try {
    Database.settle(path)
    replaceIndex(path, (copy) => copyTables(path, copy))
  } catch (error) {
    if (!isDiskError(error)) throw error
  }
  return Database.open(path)
}

/** VACUUM INTO would open the copy by its name, which root must not do in the store of another user. */
function copyTables(path: string, sql: Sqlite): void {
  const real = realNameOf(path)
  sql.prepare('ATTACH ? AS former').run(real)
  if (fileOf(sql, 'former') !== real) throw linkRefused(path)
  const schema = sql.prepare('SELECT type, name, sql FROM former.sqlite_schema WHERE sql IS NOT NULL ORDER BY rowid')
  const parts = schema.all() as { type: string; name: string; sql: string }[]
  // With their indexes in place, SQLite copies tables and indexes row by row, and sorts nothing in memory.
  for (const part of parts) sql.exec(part.sql)
  for (const { name } of parts.filter(({ type }) => type === 'table')) {
    const table = `"${name.replaceAll('"', '""')}"`
    sql.exec(`INSERT INTO main.${table} SELECT * FROM former.${table}`)
  }
}

function realNameOf(path: string): string {
  const sql = connect(path, { fileMustExist: true })
  try {
    return fileOf(sql, 'main')
  } finally {
    sql.close()
  }
}

function fileOf(sql: Sqlite, schema: string): string {
  return (sql.pragma('database_list') as { name: string; file: string }[]).find(({ name }) => name === schema)!.file
}
