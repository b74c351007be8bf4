/** Checks an object in a back end against the index. It needs no room on the disk, which may be full. */
import { knob } from '../../knobs.js'
import { chunkId, sealedLength } from '../../seal/chunk.js'
import type { Database } from '../index/database.js'
import type { SegmentObject } from '../object-table.js'

const READ_BYTES = knob('verify-object.READ_BYTES', 8 << 20, 4096)

/** Returns the chunks that do not match their ids. Rejects if `read` does. */
export async function damagedChunksIn(
  db: Database,
  object: SegmentObject,
  read: (offset: number, length: number) => Promise<Buffer>,
): Promise<number[]> {
  const rows = db.sql
    .prepare('SELECT num, off, len, id FROM chunk WHERE seg = ? ORDER BY off')
    .raw()
    .all(object.segment)
  const damaged: number[] = []
  let part: { offset: number; bytes: Buffer } = { offset: 0, bytes: Buffer.alloc(0) }
  for (const [num, offset, plainLength, id] of rows as [number, number, number, Buffer][]) {
    const end = offset + sealedLength(plainLength)
    if (end > part.offset + part.bytes.length && end <= object.bytes) {
      const length = Math.min(Math.max(READ_BYTES.value, end - offset), object.bytes - offset)
      part = { offset, bytes: await read(offset, length) }
    }
    if (!chunkId(part.bytes.subarray(offset - part.offset, end - part.offset)).equals(id)) damaged.push(num)
  }
  return damaged
}
