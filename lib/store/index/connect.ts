/**
 * Opens connections to a SQLite database in WAL mode, on a disk that may be full.
 *
 * SQLite maps the WAL-index (`-shm`) into memory. On a copy-on-write file system, changing a mapped page needs free
 * space, and the process gets SIGBUS if there is none. On such file systems the connections use SQLite's VFS
 * "unix-excl", which keeps the WAL-index in memory that all connections of this process share. No other process can
 * open the database meanwhile, but a store has only one owner anyway.
 */
import { readSync } from 'node:fs'
import { dirname } from 'node:path'
import { overwritesInPlace } from './in-place.js'
import { askForChecksums, loadPageChecks } from './page-checks.js'
import { Sqlite, type SqliteOptions } from '../../util/sqlite.js'
import { openSqlite } from '../../util/store-sqlite.js'

let takesUri: boolean | undefined

export function connect(path: string, options: SqliteOptions = {}): Sqlite {
  const vfs = loadPageChecks() ? 'dfs-excl' : 'unix-excl'
  const isShared = overwritesInPlace(dirname(path)) || !(takesUri ??= canTakeUri())
  return openSqlite(path, options, isShared ? path : uriOf(path, vfs))
}

/** Connects to a new file, with the settings that must come before its first table. */
export function createDatabase(path: string): Sqlite {
  const sql = connect(path)
  sql.pragma(`page_size = ${PAGE_BYTES}`)
  askForChecksums(sql)
  sql.pragma('auto_vacuum = INCREMENTAL')
  return sql
}

/** Whether the WAL-index is in a file. */
export function mapsWalIndex(sql: Sqlite): boolean {
  return !sql.name.startsWith('file:')
}

/** Without URI support, the name is treated as a file name, which does not exist. */
function canTakeUri(): boolean {
  try {
    new Sqlite('file:dfs-probe?mode=memory', { fileMustExist: true }).close()
    return true
  } catch {
    return false
  }
}

function uriOf(path: string, vfs: string): string {
  return `file:${path.replace(/[%?#]/g, (c) => `%${c.charCodeAt(0).toString(16)}`)}?vfs=${vfs}`
}

export const PAGE_BYTES = 4096
export const WAL_HEADER_BYTES = 32,
  FRAME_HEADER_BYTES = 24
/** Position of the two salts in the WAL header (big-endian) and in each frame header (walformat.html, 4.1 and 4.2). */
export const SALTS_AT = 16,
  FRAME_SALTS_AT = 8,
  SALTS_BYTES = 8

/** Size of a WAL frame: its header and one page. */
export const FRAME_BYTES = FRAME_HEADER_BYTES + PAGE_BYTES

/**
 * Counts the frames written to the WAL `fd` since it was last reset, for when there is no WAL-index to read. These
 * frames have the same salts as the WAL header.
 */
export function countFrames(fd: number, fileBytes: number): number {
  const salts = Buffer.alloc(SALTS_BYTES)
  const found = Buffer.alloc(SALTS_BYTES)
  if (readSync(fd, salts, 0, SALTS_BYTES, SALTS_AT) < SALTS_BYTES) return 0
  let from = 0
  let to = Math.floor((fileBytes - WAL_HEADER_BYTES) / FRAME_BYTES)
  while (from < to) {
    const frame = (from + to) >>> 1
    const read = readSync(fd, found, 0, SALTS_BYTES, WAL_HEADER_BYTES + frame * FRAME_BYTES + FRAME_SALTS_AT)
    if (read === SALTS_BYTES && found.equals(salts)) from = frame + 1
    else to = frame
  }
  return from
}
