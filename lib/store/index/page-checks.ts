/** Loads the VFS that keeps a checksum in each page of the index (mount/native/page-vfs.c). */
import { closeSync, readSync } from 'node:fs'
import { fail, isDfsError, understood } from '../../errors.js'
import { addonFile } from '../../util/addon.js'
import { Sqlite } from '../../util/sqlite.js'
import { openSync } from '../../util/store-fs.js'

/** The code of the error of a query that needs a page with a wrong checksum. */
export const DAMAGED_PAGE = 'SQLITE_CORRUPT_INDEX'
/** The header of a database has the number of reserved bytes in each page here. */
const RESERVED_AT = 20

let isLoaded: boolean | undefined

/** Makes it SQLite's default VFS. Returns false if there is no addon. */
export function loadPageChecks(): boolean {
  return (isLoaded ??= load())
}

/** Call it on a new database, before anything is written. Without the addon, the database has no checksums. */
export function askForChecksums(sql: Sqlite): void {
  sql.pragma('page_checksums = ON')
}

export function hasChecksums(sql: Sqlite): boolean {
  return sql.pragma('page_checksums', { simple: true }) === '1'
}

/** Returns undefined if the query needs a damaged page, or a row that a rebuild has lost. It is for queries that span many files, and must not fail them all. */
export function unlessDamaged<T>(query: () => T): T | undefined {
  try {
    return query()
  } catch (error) {
    if (understood(error)?.code !== 'STORE_DAMAGED') throw error
    return undefined
  }
}

/** Without the addon, a write would leave pages with wrong checksums. Call it while this process has no connection to `path`. */
export function refuseUnverifiable(path: string): void {
  if (loadPageChecks()) return
  const [fd, reserved] = [openSync(path, 'r'), Buffer.alloc(1)]
  try {
    readSync(fd, reserved, 0, 1, RESERVED_AT)
  } finally {
    closeSync(fd)
  }
  if (reserved[0] !== 0)
    throw fail(
      'DAEMON_FAILED',
      `the index ${path} has checksums, which need the native addon; run "npm run build:addon"`,
    )
}

function load(): boolean {
  const sql = new Sqlite(':memory:')
  try {
    sql.loadExtension(addonFile())
    return true
  } catch (error) {
    if (isDfsError(error, 'MOUNT_FAILED')) return false
    throw error
  } finally {
    sql.close()
  }
}
