/**
 * Predicts how much disk space garbage collection could free if the automatic history were dropped. That can be far less
 * than the size of the history: space is freed in whole segments, whose other chunks have to be copied first.
 */
import type { Files } from '../file/files.js'
import type { Collector } from '../maintenance/gc.js'
import { SEAL_BYTES } from '../maintenance/segment-compaction.js'
import { sealedLength } from '../seal/chunk.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { WORTH_SHARE } from '../store/segments/garbage.js'
import { HEADER_BYTES, RECORD_BYTES } from '../store/segments/record.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Space } from '../store/space.js'
import { IS_SPARE } from '../store/spare-chunks.js'
import type { History } from '../tree/history.js'

/** The approximate size of a history row in the index, with a deleted file's inode. */
export const ROW_BYTES = 200

export interface FreeableHost {
  readonly replica: { readonly history: Pick<History, 'isAuto' | 'rowCount'> }
  readonly db: Database
  readonly chunks: ChunkTable
  readonly space: Space
  readonly store: SegmentStore
  readonly files: Pick<Files, 'unlinked'>
  readonly collector: Pick<Collector, 'garbageIn'>
}

/** Includes the garbage that exists already, but not the `spared` chunks. `pause` is called between segments. */
export async function freeableBytes(
  host: FreeableHost,
  spared: ReadonlySet<number>,
  pause: () => Promise<void> | undefined,
): Promise<number> {
  const { db, chunks, space, store, files, collector } = host
  const chunksOf = db.sql.prepare('SELECT chunk FROM extent WHERE ino = ?').pluck()
  const open = new Set([...files.unlinked()].flatMap(({ ino }) => chunksOf.all(ino) as number[]))
  const spareIn = db.sql.prepare(`SELECT num, len FROM chunk WHERE ${IS_SPARE} AND seg = ?`).raw(true)
  const segments: { liveBytes: number; deadBytes: number }[] = []
  for (const [segment, fileBytes] of [...store.usage()]) {
    if (!store.isHere(segment)) continue
    let deadBytes = collector.garbageIn(segment)
    for (const [num, len] of spareIn.all(segment) as [number, number][])
      if (!open.has(num) && !spared.has(num) && !chunks.isHeld(num)) deadBytes += sealedLength(len) + RECORD_BYTES
    const bytes = fileBytes - HEADER_BYTES
    const leastBytes = Math.max(bytes * WORTH_SHARE, store.isHead(segment) ? SEAL_BYTES : 0)
    if (deadBytes > leastBytes) segments.push({ liveBytes: bytes - deadBytes, deadBytes })
    await pause()
  }
  // Like the compactor, begin with the segments that need the least room.
  const roomBytes = space.diskFreeBytes()
  let freedBytes = 0
  for (const { liveBytes, deadBytes } of segments.sort((a, b) => a.liveBytes - b.liveBytes))
    if (liveBytes <= roomBytes + freedBytes) freedBytes += deadBytes
  return freedBytes
}

/**
 * What the automatic history takes in the index: its rows, and the contents of tiny files. The index shrinks later, so
 * these bytes help future writes but not one that is waiting.
 */
export function historyIndexBytes({ db, replica: { history } }: FreeableHost): number {
  if (!history.isAuto) return 0
  const inline = db.sql.prepare(`SELECT total(len) FROM chunk WHERE ${IS_SPARE} AND seg = 0`).pluck()
  return (inline.get() as number) + history.rowCount * ROW_BYTES
}
