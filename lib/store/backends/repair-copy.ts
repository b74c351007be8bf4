/** Verifies a local copy of a segment that is about to replace the segment's object, and repairs it from that object. */
import { chunkId, sealedLength } from '../../seal/chunk.js'
import type { Database } from '../index/database.js'
import { writeAll } from '../segments/write.js'
import { isUnreachable } from './unreachable.js'
import { open } from '../../util/store-fs.js'

/**
 * Returns the chunks that were repaired. Chunks that the object has lost too stay as they are. Throws if the object is
 * needed and cannot be reached.
 */
export async function repairCopy(
  db: Database,
  segment: number,
  path: string,
  readObject: (offset: number, length: number) => Promise<Buffer>,
): Promise<number[]> {
  const rows = db.sql
    .prepare('SELECT num, off, len, id FROM chunk WHERE seg = ? AND refs > 0 ORDER BY off')
    .raw(true)
    .all(segment)
  const repaired: number[] = []
  const file = await open(path, 'r+')
  try {
    for (const [num, offset, plainLength, id] of rows as [number, number, number, Buffer][]) {
      const local = Buffer.alloc(sealedLength(plainLength))
      // After a failed read, the hash does not match.
      await file.read(local, 0, local.length, offset).catch(() => {})
      if (chunkId(local).equals(id)) continue
      const remote = await readObject(offset, local.length).catch((error: unknown) => {
        if (isUnreachable(error)) throw error
        return undefined
      })
      if (!remote || !chunkId(remote).equals(id)) continue
      await writeAll(file.fd, [remote], offset)
      repaired.push(num)
    }
    await file.sync()
    return repaired
  } finally {
    await file.close()
  }
}
