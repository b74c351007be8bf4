/** Finds the chunks that several files use. Repacking those would give each file a copy, and take more space. */
import { turn } from '../../clock.js'
import { knob } from '../../knobs.js'
import type { Replica } from '../../replica/replica.js'
import { SystemFolder } from '../../tree/system-folder.js'
import { Bits } from '../../util/bits.js'
import { SMALL_CHUNK_BYTES } from './wasteful-ranges.js'

const SCAN_ROWS = knob('shared-chunks.SCAN_ROWS', 2048)
const SCAN = 'SELECT ino, off, len, chunk FROM extent WHERE (ino, off) > (?, ?) ORDER BY ino, off LIMIT ?'

/** Snapshots do not count, or else a drive that always has a recent one would never be repacked. Nor do small files. */
export async function sharedChunks({ db, tree }: Replica, mayContinue: () => boolean): Promise<Bits> {
  const [seen, shared, systemFolder] = [new Bits(), new Bits(), new SystemFolder(tree)]
  let current = { ino: 0, counts: false, chunks: new Set<number>() }
  for (let after = [0, 0]; mayContinue(); await turn()) {
    const rows = db.sql
      .prepare(SCAN)
      .raw(true)
      .all(...after, SCAN_ROWS.value) as number[][]
    for (const [ino, off, len, chunk] of rows) {
      if (off + len < SMALL_CHUNK_BYTES) continue
      if (ino !== current.ino) {
        const file = tree.get(ino)
        current = {
          ino,
          counts: file !== undefined && file.nlink > 0 && !systemFolder.contains(file),
          chunks: new Set(),
        }
      }
      if (!current.counts || current.chunks.has(chunk)) continue
      current.chunks.add(chunk)
      if (!seen.add(chunk)) shared.add(chunk)
    }
    if (rows.length < SCAN_ROWS.value) break
    after = rows.at(-1)!.slice(0, 2)
  }
  return shared
}
