/**
 * Detects writes that SQLite would commit on their own. After some errors, such as a full disk, SQLite rolls back the
 * open transaction. Even a read may then flush cached rows, which would store one part of a change without the rest.
 */
import type Sqlite from 'better-sqlite3'

/** Calls `onWrite` before each write that is about to run outside a transaction. Earlier statements are not covered. */
export function watchAutocommit(sql: Sqlite.Database, onWrite: () => void): void {
  const watched =
    <Args extends unknown[], Result>(write: (...args: Args) => Result) =>
    (...args: Args): Result => {
      if (!sql.inTransaction) onWrite()
      return write(...args)
    }
  const prepare = sql.prepare.bind(sql)
  sql.exec = watched(sql.exec.bind(sql))
  sql.prepare = ((source: string): Sqlite.Statement => {
    const statement = prepare(source)
    if (!statement.readonly) statement.run = watched(statement.run.bind(statement))
    return statement
  }) as typeof sql.prepare
}
