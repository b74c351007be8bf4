/** Measures the overwritten data that shares its chunks with data in use, for the status. */
import type { Database } from '../../store/index/database.js'
import { indexThread } from '../../store/index/index-thread.js'

/** The old chunks of pending repacks count in full. */
const DEAD_BYTES = `SELECT (SELECT total(dead) FROM (
    SELECT max(0, c.len - sum(e.len)) AS dead FROM extent e CROSS JOIN chunk c ON c.num = e.chunk
    WHERE e.len < c.len AND c.seg >= 0 AND (SELECT nlink FROM inode WHERE ino = e.ino) > 0 GROUP BY c.num
  )) + (SELECT total(len) FROM chunk WHERE seg >= 0 AND num IN (SELECT chunk FROM repack_source)) AS bytes`

/** Reads all extents, in the index's thread. */
export async function countDeadBytes(db: Database): Promise<number> {
  return (await indexThread(db).all<{ bytes: number }>(DEAD_BYTES))[0].bytes
}
