/** Totals of the index, for `dfs status`. Counting reads whole tables, so it runs in the index's thread. */
import { codeOf } from '../errors.js'
import { ELSEWHERE } from './chunk-table.js'
import type { Database } from './index/database.js'
import { indexThread } from './index/index-thread.js'
import { DAMAGED_PAGE } from './index/page-checks.js'

export interface Counts {
  files: number
  logicalBytes: number
  snapshotBytes: number
  /** `inline`: the part of `here` that is stored in the index itself. `owed`: needed, but on other devices. */
  chunks: { here: number; hereBytes: number; owed: number; owedBytes: number; inline: number; inlineBytes: number }
}

const CHUNKS = Object.entries({ here: 'seg >= 0', owed: `seg = ${ELSEWHERE} AND refs > past`, inline: 'seg = 0' })
  .map(
    ([name, which]) =>
      `count(*) FILTER (WHERE ${which}) AS ${name}, ifnull(sum(len) FILTER (WHERE ${which}), 0) AS ${name}Bytes`,
  )
  .join(', ')

const FILES =
  'SELECT count(*) AS files, ifnull(sum(size), 0) AS logicalBytes FROM inode WHERE mode & 0xf000 = 0x8000 AND nlink > 0'

const UNKNOWN: Counts = {
  files: 0,
  logicalBytes: 0,
  snapshotBytes: 0,
  chunks: { here: 0, hereBytes: 0, owed: 0, owedBytes: 0, inline: 0, inlineBytes: 0 },
}

/**
 * Counts committed rows only. The files below the folder `snapshots` are left out. All counts are 0 if a page fails its
 * checksum, because the status must still be able to report that.
 */
export function countAll(db: Database, snapshots = 0): Promise<Counts> {
  return countRows(db, snapshots).catch((error: unknown) => {
    if (codeOf(error) !== DAMAGED_PAGE) throw error
    return UNKNOWN
  })
}

async function countRows(db: Database, snapshots: number): Promise<Counts> {
  const index = indexThread(db)
  const below = `WITH RECURSIVE below(ino) AS (SELECT ${snapshots} UNION ALL SELECT d.ino FROM below b JOIN dentry d ON d.parent = b.ino)`
  const [[all, hidden], [chunks]] = await Promise.all([
    index.all<Pick<Counts, 'files' | 'logicalBytes'>>(`${below} ${FILES} UNION ALL ${FILES} AND ino IN below`),
    index.all<Counts['chunks']>(`SELECT ${CHUNKS} FROM chunk`),
  ])
  return {
    files: all.files - hidden.files,
    logicalBytes: all.logicalBytes - hidden.logicalBytes,
    snapshotBytes: hidden.logicalBytes,
    chunks,
  }
}
