/** Totals of the index, for `dfs status`. Counting reads whole tables, so it runs in the index's thread. */
import { ELSEWHERE } from './chunk-table.js'
import type { Database } from './index/database.js'
import { indexThread } from './index/index-thread.js'

export interface Counts {
  files: number
  logicalBytes: number
  /** `inline`: the part of `here` that is stored in the index itself. `owed`: needed, but on other devices. */
  chunks: { here: number; hereBytes: number; owed: number; owedBytes: number; inline: number; inlineBytes: number }
}

const CHUNKS = Object.entries({ here: 'seg >= 0', owed: `seg = ${ELSEWHERE} AND refs > past`, inline: 'seg = 0' })
  .map(
    ([name, which]) =>
      `count(*) FILTER (WHERE ${which}) AS ${name}, ifnull(sum(len) FILTER (WHERE ${which}), 0) AS ${name}Bytes`,
  )
  .join(', ')

/** Counts committed rows only. */
export async function countAll(db: Database): Promise<Counts> {
  const index = indexThread(db)
  const [[files], [chunks]] = await Promise.all([
    index.all<Omit<Counts, 'chunks'>>(
      'SELECT count(*) AS files, ifnull(sum(size), 0) AS logicalBytes FROM inode WHERE mode & 0xf000 = 0x8000 AND nlink > 0',
    ),
    index.all<Counts['chunks']>(`SELECT ${CHUNKS} FROM chunk`),
  ])
  return { ...files, chunks: chunks }
}
