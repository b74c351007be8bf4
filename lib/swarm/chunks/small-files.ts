/**
 * Finds the missing content of small files, which is still fetched when the disk has no room for other downloads
 * (store/room.ts). The table of chunks does not know files, so this takes the sizes from new ops, and scans the tree.
 */
import type { Timers } from '../../clock.js'
import { knob } from '../../knobs.js'
import type { Journal } from '../../log/journal.js'
import { ELSEWHERE } from '../../store/chunk-table.js'
import type { Database } from '../../store/index/database.js'
import type { Room } from '../../store/room.js'
import type { Tree } from '../../tree/tree.js'
import { Alarm } from '../../util/alarm.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { keyOf } from '../messages.js'
import { SMALL_FILE_BYTES } from './small-first.js'

const SLICE_INODES = knob('small-files.SLICE_INODES', 1024)
const MAX_KNOWN = 16_384
/** A chunk may not arrive, so a scan follows any that was named: after this long, or this many times the last scan. */
const RESCAN_MS = 30_000
const RESCAN_TIMES = 100

export interface SmallChunk {
  id: Buffer
  len: number
}

/** `lastIno` is undefined at the end of the tree. */
export interface SmallSlice {
  chunks: (SmallChunk & { num: number })[]
  lastIno: number | undefined
}

/** The chunks that are elsewhere, of the small files among the next inodes after `afterIno`. */
export function smallSlice(host: { db: Database; tree: Tree; journal: Journal }, afterIno: number): SmallSlice {
  const { sql } = host.db
  host.tree.rows.flush()
  host.journal.touched('derived')
  const lastIno = sql
    .prepare('SELECT max(ino) FROM (SELECT ino FROM inode WHERE ino > ? ORDER BY ino LIMIT ?)')
    .pluck()
    .get(afterIno, SLICE_INODES.value) as number | null
  if (lastIno === null) return { chunks: [], lastIno: undefined }
  const rows = sql.prepare(
    `SELECT DISTINCT c.num, c.id, c.len FROM inode i CROSS JOIN extent e ON e.ino = i.ino CROSS JOIN chunk c ON c.num = e.chunk
     WHERE i.ino > ? AND i.ino <= ? AND i.size <= ${SMALL_FILE_BYTES} AND c.seg = ${ELSEWHERE} AND c.refs > c.past`,
  )
  return { chunks: rows.all(afterIno, lastIno) as SmallSlice['chunks'], lastIno }
}

export interface SmallFilesHost {
  readonly timers: Timers
  readonly room: Pick<Room, 'isHeld'>
  /** Undefined on a device that cannot read the tree. */
  slice(afterIno: number): SmallSlice | undefined
  /** Whether the chunk should be on this device, and is not. */
  isLacking(id: Buffer): boolean
  /** `next` may have more. */
  more(): void
}

export class SmallFiles {
  readonly #host: SmallFilesHost
  /** By `keyOf`. */
  readonly #known = new BoundedMap<string, true>(MAX_KNOWN)
  readonly #nextSlice: Alarm
  #queue: SmallChunk[] = []
  #scan: { afterIno: number; tookMs: number } | undefined
  #scanAtMs = 0
  #restMs = RESCAN_MS

  constructor(host: SmallFilesHost) {
    this.#host = host
    this.#nextSlice = new Alarm(host.timers)
  }

  /** Whether a chunk is known to belong to a small file. */
  has(id: Buffer): boolean {
    return this.#known.has(keyOf(id))
  }

  /** Notes a chunk of a file of `fileBytes`. Returns true if `next` has more because of it. */
  named(chunk: SmallChunk, fileBytes: number): boolean {
    if (fileBytes > SMALL_FILE_BYTES) return false
    this.#known.set(keyOf(chunk.id), true)
    if (!this.#host.room.isHeld('background')) return false
    if (this.#queue.length < MAX_KNOWN) this.#queue.push(chunk)
    else this.#scanAtMs = 0
    return true
  }

  /** Other chunks may be lacking or available now. */
  rescan(): void {
    this.#scan = undefined
    this.#scanAtMs = 0
  }

  /** Up to `limit` chunks to request. If it returns none in the middle of a scan, it calls `more` later. */
  next(limit: number): SmallChunk[] {
    if (this.#queue.length === 0) this.#scanSlice()
    const found: SmallChunk[] = []
    while (found.length === 0 && this.#queue.length > 0)
      found.push(...this.#queue.splice(0, limit).filter(({ id }) => this.#host.isLacking(id)))
    for (const { id } of found) this.#known.set(keyOf(id), true)
    if (found.length > 0) this.#scanAtMs = Math.min(this.#scanAtMs, this.#host.timers.nowMs() + this.#restMs)
    else if (this.#scan) this.#nextSlice.soon(() => this.#host.more())
    return found
  }

  close(): void {
    this.#nextSlice.close()
  }

  #scanSlice(): void {
    const { timers } = this.#host
    const startMs = timers.nowMs()
    if (!this.#scan && startMs < this.#scanAtMs) return
    if (!this.#scan) this.#scanAtMs = Infinity
    const { afterIno, tookMs: earlierMs } = this.#scan ?? { afterIno: 0, tookMs: 0 }
    const { chunks = [], lastIno } = this.#host.slice(afterIno) ?? {}
    const tookMs = earlierMs + timers.nowMs() - startMs
    this.#queue = chunks
    this.#scan = lastIno === undefined ? undefined : { afterIno: lastIno, tookMs }
    if (!this.#scan) this.#restMs = Math.max(RESCAN_MS, tookMs * RESCAN_TIMES)
  }
}
