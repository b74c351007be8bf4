/** Replaces an index by a copy that is made beside it. A crash leaves one of the two. */
import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import { activity } from '../faults/activity.js'
import { diskSize } from '../util/disk-size.js'
import { fsyncPath } from '../util/fsync-path.js'
import type { Sqlite } from '../util/sqlite.js'
import { renameSync, rmSync } from '../util/store-fs.js'
import { createDatabase } from './index/connect.js'
import { identityOf } from './index/restored-backup.js'
import { marginBytes } from './space.js'

export const COPY_SUFFIX = '-copy'
/** The copy is about 1 % larger than the rows, and the index may have no free pages. */
const COPY_TIMES = 1.1

/** `growthBytes` is what a checkpoint adds to the index. */
export function hasRoomForCopy(path: string, growthBytes = 0): boolean {
  const { freeBytes, totalBytes } = diskSize(dirname(path))
  return freeBytes > statSync(path).size * COPY_TIMES + growthBytes + marginBytes(totalBytes)
}

/**
 * `fill` writes all tables to the copy, in a transaction. The index must be closed, and its WAL checkpointed. If this
 * throws, the index is unchanged.
 */
export function replaceIndex<T>(path: string, fill: (copy: Sqlite) => T): T {
  const copy = path + COPY_SUFFIX
  const watchAgain = activity.unwatched()
  try {
    rmSync(copy, { force: true })
    const result = fillCopy(path, copy, fill)
    fsyncPath(copy)
    for (const suffix of ['-wal', '-shm']) rmSync(path + suffix, { force: true })
    fsyncPath(dirname(path))
    renameSync(copy, path)
    fsyncPath(dirname(path))
    return result
  } finally {
    rmSync(copy, { force: true })
    watchAgain()
  }
}

function fillCopy<T>(path: string, copy: string, fill: (copy: Sqlite) => T): T {
  const sql = createDatabase(copy)
  try {
    sql.unsafeMode()
    sql.exec('PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA temp_store = MEMORY; BEGIN')
    const result = fill(sql)
    // A store that was restored or copied must still be recognized as such.
    sql
      .prepare("UPDATE main.meta SET value = ? WHERE key = 'index_at' AND value = ?")
      .run(identityOf(copy), identityOf(path))
    sql.exec('COMMIT')
    return result
  } finally {
    sql.close()
  }
}
