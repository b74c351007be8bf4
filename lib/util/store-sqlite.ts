/** Opens a SQLite database in a store, under the rules of store-fs.ts. */
import { dirname } from 'node:path'
import { linkRefused } from './held-path.js'
import { Sqlite, type SqliteOptions } from './sqlite.js'
import { checkFile, ownerForRoot, refuseLink } from './store-fs.js'

/** SQLite opens these without following a symlink. As root, it gives them to the owner of the database. */
const COMPANIONS = ['-wal', '-shm', '-journal']

/** `name` is a URI for `path`, if one is needed. */
export function openSqlite(path: string, options: SqliteOptions, name = path): Sqlite {
  if (!ownerForRoot(dirname(path))) return new Sqlite(name, options)
  const real = checkFile(path, options.fileMustExist || options.readonly ? 'r+' : 'a')
  for (const suffix of COMPANIONS) refuseLink(path + suffix)
  const sql = new Sqlite(name, { ...options, fileMustExist: true })
  // SQLite resolves symlinks in the name of the database, and one may have appeared since the check.
  if ((sql.pragma('database_list') as { file: string }[])[0].file === real) return sql
  sql.close()
  throw linkRefused(path)
}
