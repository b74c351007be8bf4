/**
 * Connections to a SQLite database in WAL mode, on a disk that may be full.
 *
 * SQLite maps the WAL-index (`-shm`) into memory. Where a file system copies on write, a change of a mapped
 * page needs free space, and without any the process gets SIGBUS. There the connections use SQLite's VFS "unix-excl", which has the WAL-index in
 * the memory that all connections of this process share. No other process can then open the database meanwhile:
 * a store has one owner anyway.
 */
import Sqlite from 'better-sqlite3'
import { readSync } from 'node:fs'
import { dirname } from 'node:path'
import { overwritesInPlace } from './in-place.js'

// better-sqlite3 asks for this once, before the first connection of the process.
process.env['SQLITE_USE_URI'] = '1'
let takesUri: boolean | undefined

export function connect(path: string, options: Sqlite.Options = {}): Sqlite.Database {
  return new Sqlite(overwritesInPlace(dirname(path)) || !(takesUri ??= canTakeUri()) ? path : uriOf(path), options)
}

/** Whether the WAL-index is in a file. */
export function mapsWalIndex(sql: Sqlite.Database): boolean {
  return !sql.name.startsWith('file:')
}

/** As the name of a file it would not be found. */
function canTakeUri(): boolean {
  try {
    new Sqlite('file:dfs-probe?mode=memory', { fileMustExist: true }).close()
    return true
  } catch {
    return false
  }
}

function uriOf(path: string): string {
  return `file:${path.replace(/[%?#]/g, (c) => `%${c.charCodeAt(0).toString(16)}`)}?vfs=unix-excl`
}

export const PAGE_BYTES = 4096
const WAL_HEADER_BYTES = 32,
  FRAME_HEADER_BYTES = 24
/** Of the two salts, in the header of the log (big-endian) and in that of each frame (walformat.html, 4.1 and 4.2). */
const SALTS_AT = 16,
  FRAME_SALTS_AT = 8,
  SALTS_BYTES = 8

/** A page and the header of its frame in the log. */
export const FRAME_BYTES = FRAME_HEADER_BYTES + PAGE_BYTES

/** How many frames the log open as `fd` has since it started over, where no WAL-index can be read: they carry the salts of its header. */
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
