/** The chunks that belong in a set, by their numbers in an index. */
import { slicer } from '../clock.js'
import { knob } from '../knobs.js'
import { sealedLength } from '../seal/chunk.js'
import type { Db } from '../store/index/database.js'
import { Bits } from '../util/bits.js'

const BATCH_ROWS = knob('needed-chunks.BATCH_ROWS', 4096)

export interface NeededChunks {
  /** The contents of files. A set without one of them is incomplete. */
  required: Bits
  /** The required chunks, and those of previous versions and deleted files, except in the automatic history. */
  wanted: Bits
  /** Of the wanted chunks, when sealed. */
  wantedBytes: number
}

/** Pins the committed state of the index for the connection `sql`, and returns it. */
export function beginRead(sql: Db): Db {
  sql.pragma('cache_size = -2048')
  sql.exec('BEGIN')
  sql.prepare('SELECT 1 FROM chunk LIMIT 1').get()
  return sql
}

/** `sql` must not change meanwhile. Chunks in `except` are left out. */
export async function neededChunks(sql: Db, signal: AbortSignal, except?: Bits): Promise<NeededChunks> {
  const needed = { required: new Bits(), wanted: new Bits(), wantedBytes: 0 }
  const pause = slicer()
  const scan = async (query: string, visit: (row: number[]) => void): Promise<void> => {
    let count = 0
    for (const row of sql.prepare(query).raw(true).iterate() as Iterable<number[]>) {
      if (!except?.has(row[0])) visit(row)
      if (++count % BATCH_ROWS.value > 0) continue
      await pause()
      signal.throwIfAborted()
    }
  }
  await scan('SELECT e.chunk, i.nlink FROM extent e JOIN inode i ON i.ino = e.ino', ([num, links]) => {
    if (links > 0) needed.required.add(num)
  })
  await scan('SELECT num, len, refs > past FROM chunk', ([num, length, isNeeded]) => {
    if (!isNeeded && !needed.required.has(num)) return
    needed.wanted.add(num)
    needed.wantedBytes += sealedLength(length)
  })
  return needed
}
