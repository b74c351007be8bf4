/** Writes the WAL of a damaged index into its file, so that the file alone can be read. The format is in fileformat2.html. */
import { closeSync, existsSync, ftruncateSync, readFileSync, statSync } from 'node:fs'
import { fail } from '../errors.js'
import { isDiskError } from '../faults/causes.js'
import { connect, PAGE_BYTES } from '../store/index/connect.js'
import { openSync, rmSync } from '../util/store-fs.js'

const WAL_HEADER_BYTES = 32
const FRAME_BYTES = 24 + PAGE_BYTES

/** Leaves no WAL. Throws ENOSPC if it cannot be written. */
export function checkpointDamaged(path: string): void {
  const wal = `${path}-wal`
  // SQLite takes an empty file for a missing one, and would not remove it.
  if (statSync(wal, { throwIfNoEntry: false })?.size === 0) rmSync(wal)
  if (!existsSync(wal) || tryCheckpoint(path)) return
  // SQLite refuses to checkpoint into a file that has been cut short.
  const bytes = committedPages(readFileSync(wal)) * PAGE_BYTES
  if (statSync(path).size < bytes) extend(path, bytes)
  if (!tryCheckpoint(path))
    throw fail(
      'ENOSPC',
      `cannot write the log of the damaged index ${path}; make sure that its disk has free space, then run dfs repair`,
    )
}

/** SQLite writes the WAL into the database when its last connection closes, even if it cannot read the schema. */
function tryCheckpoint(path: string): boolean {
  const sql = connect(path, { fileMustExist: true })
  try {
    sql.pragma('schema_version')
  } catch (error) {
    if (!isDiskError(error)) throw error
  } finally {
    sql.close()
  }
  return !existsSync(`${path}-wal`)
}

function extend(path: string, bytes: number): void {
  const fd = openSync(path, 'r+')
  try {
    ftruncateSync(fd, bytes)
  } finally {
    closeSync(fd)
  }
}

/** The largest size of the database that a commit in the WAL states. Frames with other salts are left over from earlier. */
function committedPages(wal: Buffer): number {
  const salts = wal.subarray(16, 24)
  let pages = 0
  for (let at = WAL_HEADER_BYTES; at + FRAME_BYTES <= wal.length; at += FRAME_BYTES) {
    if (!wal.subarray(at + 8, at + 16).equals(salts)) break
    pages = Math.max(pages, wal.readUInt32BE(at + 4))
  }
  return pages
}
