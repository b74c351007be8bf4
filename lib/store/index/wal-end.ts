/** SQLite takes the first bad frame of a WAL for its end, and says nothing of the commits behind it. */
import { existsSync, fstatSync, readFileSync, readSync } from 'node:fs'
import type { Sqlite } from '../../util/sqlite.js'
import { FRAME_BYTES, FRAME_HEADER_BYTES, FRAME_SALTS_AT, SALTS_AT, WAL_HEADER_BYTES } from './connect.js'

const COMMIT_AT = 4
/** mxFrame and nBackfill of the WAL-index (walformat.html, 2.1). */
const FRAMES_AT = 16
const CHECKPOINTED_AT = 96

/**
 * Whether the WAL of the index at `path` is gone, although it had commits that the index lacks. SQLite itself deletes
 * the WAL-index first. Call it only if there is no WAL: closing the WAL-index would drop the locks of a connection.
 */
export function hasLostWal(path: string): boolean {
  const shm = existsSync(`${path}-shm`) ? readFileSync(`${path}-shm`) : Buffer.alloc(0)
  return shm.length >= CHECKPOINTED_AT + 4 && shm.readUInt32LE(FRAMES_AT) > shm.readUInt32LE(CHECKPOINTED_AT)
}

/** Whether the WAL `fd` has a commit that SQLite has not recovered. Call it after a crash, before the first write. */
export function hasLostCommit(sql: Sqlite, fd: number): boolean {
  const [{ log: recovered }] = sql.pragma('wal_checkpoint(NOOP)') as { log: number }[]
  const [header, frame] = [Buffer.alloc(WAL_HEADER_BYTES), Buffer.alloc(FRAME_HEADER_BYTES)]
  readSync(fd, header, 0, header.length, 0)
  // Frames from before the log was last reset differ in both salts. One salt, or the whole header, may be damaged.
  const isCurrent = (): boolean =>
    header.every((byte) => byte === 0) ||
    [0, 4].some((at) => frame.readUInt32BE(FRAME_SALTS_AT + at) === header.readUInt32BE(SALTS_AT + at))
  const { size } = fstatSync(fd)
  for (let at = WAL_HEADER_BYTES + Math.max(0, recovered) * FRAME_BYTES; at + FRAME_BYTES <= size; at += FRAME_BYTES) {
    readSync(fd, frame, 0, frame.length, at)
    if (frame.readUInt32BE(COMMIT_AT) > 0 && isCurrent()) return true
  }
  return false
}
