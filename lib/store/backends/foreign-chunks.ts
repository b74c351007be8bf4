/**
 * Checks a downloaded segment against the index. Reads from the local disk check only a chunk's encryption, which anybody
 * with the read-only key can produce, so a chunk with the wrong id must not become part of the store.
 */
import { chunkId, sealedLength } from '../../seal/chunk.js'
import type { Database } from '../index/database.js'
import { writeAll } from '../segments/write.js'
import { open } from '../../util/store-fs.js'

/** Overwrites the chunks that do not match their ids with zeros, and returns their numbers. */
export async function eraseForeignChunks(db: Database, segment: number, path: string): Promise<number[]> {
  const rows = db.sql.prepare('SELECT num, off, len, id FROM chunk WHERE seg = ? ORDER BY off').raw(true).all(segment)
  const erased: number[] = []
  const file = await open(path, 'r+')
  try {
    for (const [num, offset, plainLength, id] of rows as [number, number, number, Buffer][]) {
      const sealed = Buffer.alloc(sealedLength(plainLength))
      const { bytesRead } = await file.read(sealed, 0, sealed.length, offset)
      if (chunkId(sealed).equals(id)) continue
      if (bytesRead > 0) await writeAll(file.fd, [Buffer.alloc(bytesRead)], offset)
      erased.push(num)
    }
    if (erased.length > 0) await file.sync()
    return erased
  } finally {
    await file.close()
  }
}
