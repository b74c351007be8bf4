/**
 * Gives an index page checksums. They need room in each page, so all rows are copied to a new file, which then takes
 * the name of the index. A crash leaves one of the two.
 */
import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { activity } from '../faults/activity.js'
import { isDiskError } from '../faults/causes.js'
import { connect, createDatabase } from './index/connect.js'
import { Database } from './index/database.js'
import { hasChecksums, loadPageChecks } from './index/page-checks.js'
import { identityOf } from './index/restored-backup.js'
import { marginBytes } from './space.js'
import { diskSize } from '../util/disk-size.js'
import { fsyncPath } from '../util/fsync-path.js'
import { linkRefused } from '../util/held-path.js'
import type { Sqlite } from '../util/sqlite.js'
import { renameSync, rmSync } from '../util/store-fs.js'

const COPY_SUFFIX = '-copy'
/** The copy is about 1 % larger than the rows, and the index may have no free pages. */
const COPY_TIMES = 1.1

/** Opens the index of a locked store. It keeps its format if the disk lacks room, or if it is damaged. */
export function openWithChecksums(path: string): Database {
  const copy = path + COPY_SUFFIX
  rmSync(copy, { force: true })
  const db = Database.open(path)
  if (!loadPageChecks() || hasChecksums(db.sql) || !hasRoom(db)) return db
  const isInPlace = db.getMeta('index_at') === identityOf(path)
  db.close()
  const watchAgain = activity.unwatched()
  try {
    Database.settle(path)
    copyIndex(path, copy, isInPlace)
    fsyncPath(copy)
    for (const suffix of ['-wal', '-shm']) rmSync(path + suffix, { force: true })
    fsyncPath(dirname(path))
    renameSync(copy, path)
    fsyncPath(dirname(path))
  } catch (error) {
    rmSync(copy, { force: true })
    if (!isDiskError(error)) throw error
  } finally {
    watchAgain()
  }
  return Database.open(path)
}

function hasRoom(db: Database): boolean {
  const { freeBytes, totalBytes } = diskSize(dirname(db.path))
  return freeBytes > statSync(db.path).size * COPY_TIMES + db.growthBytes() + marginBytes(totalBytes)
}

/** VACUUM INTO would open the copy by its name, which root must not do in the store of another user. */
function copyIndex(path: string, copy: string, isInPlace: boolean): void {
  const real = realNameOf(path)
  const sql = createDatabase(copy)
  try {
    sql.unsafeMode()
    sql.exec('PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA temp_store = MEMORY')
    sql.prepare('ATTACH ? AS former').run(real)
    if (fileOf(sql, 'former') !== real) throw linkRefused(path)
    const schema = sql.prepare('SELECT type, name, sql FROM former.sqlite_schema WHERE sql IS NOT NULL ORDER BY rowid')
    const parts = schema.all() as { type: string; name: string; sql: string }[]
    sql.exec('BEGIN')
    // With their indexes in place, SQLite copies tables and indexes row by row, and sorts nothing in memory.
    for (const part of parts) sql.exec(part.sql)
    for (const { name } of parts.filter(({ type }) => type === 'table')) {
      const table = `"${name.replaceAll('"', '""')}"`
      sql.exec(`INSERT INTO main.${table} SELECT * FROM former.${table}`)
    }
    // A store that was restored or copied must still be recognized as such.
    if (isInPlace) sql.prepare("UPDATE main.meta SET value = ? WHERE key = 'index_at'").run(identityOf(copy))
    sql.exec('COMMIT')
  } finally {
    sql.close()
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
