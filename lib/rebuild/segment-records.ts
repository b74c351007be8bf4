/** Finds chunks by the headers of their records, after the index has lost their places. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { scanSegment } from '../store/segments/scan.js'

export interface StoredChunk {
  id: Buffer
  len: number
  seg: number
  off: number
}

/** The records of all segments on the disk of the store `dir`. Their contents are verified when they are read. */
export function* storedChunks(dir: string): Generator<StoredChunk> {
  const folder = join(dir, 'segments')
  for (const name of existsSync(folder) ? readdirSync(folder) : []) {
    if (!/^\d+\.seg$/.test(name)) continue
    const seg = parseInt(name)
    for (const { id, plainLength, offset } of scanSegment(join(folder, name), seg, false))
      if (id) yield { id, len: plainLength, seg, off: offset }
  }
}
