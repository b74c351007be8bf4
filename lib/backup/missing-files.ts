/** Names files in an index that was loaded from a set, and that no drive has opened. */
import type { NamedFiles } from '../api.js'
import type { DriveKeys } from '../keys/derive.js'
import { filesOfChunks } from '../maintenance/affected-paths.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { Rows } from '../tree/rows.js'
import { treeSealer } from '../tree/sealer.js'
import { Tree } from '../tree/tree.js'
import type { Bits } from '../util/bits.js'

export const MAX_NAMED_FILES = 200

/** The files that have content in one of the chunks `nums`. */
export async function filesIn(db: Database, chunks: ChunkTable, keys: DriveKeys, nums: Bits): Promise<NamedFiles> {
  if (nums.size === 0) return { files: 0, paths: [] }
  const incarnation = db.sql.prepare('SELECT id FROM incarnation WHERE idx = ?').pluck()
  const tree = new Tree({
    rows: new Rows(db, chunks),
    sealer: treeSealer(keys),
    incarnationId: (index) => incarnation.get(index) as Buffer,
  })
  return filesOfChunks({ db, tree }, nums, MAX_NAMED_FILES)
}
