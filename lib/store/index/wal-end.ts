/** SQLite takes the first bad frame of a WAL for its end, and says nothing of the commits behind it. */
import { fstatSync, readSync } from 'node:fs'
import type { Sqlite } from '../../util/sqlite.js'
import { FRAME_BYTES, FRAME_HEADER_BYTES, FRAME_SALTS_AT, SALTS_AT, WAL_HEADER_BYTES } from './connect.js'

const COMMIT_AT = 4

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
