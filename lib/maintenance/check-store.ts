/** The checks of `dfs fsck` that need no key, for full devices and storage devices: the logs and the chunks. */
import { statSync } from 'node:fs'
import type { FsckProblem, OnProgress } from '../api.js'
import { slicer, turn } from '../clock.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { knob } from '../knobs.js'
import type { Log } from '../log/log.js'
import { chunkId, sealedLength } from '../seal/chunk.js'
import type { Tiering } from '../store/backends/tiering.js'
import { isUnreachable } from '../store/backends/unreachable.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import type { SegmentStore } from '../store/segments/segments.js'
import { isDamage, isDiskDamage, readFailure } from '../util/damage.js'

/** Chunks that are checked between two reports of progress. */
const BATCH_CHUNKS = knob('check-store.BATCH_CHUNKS', 64)

export interface StoreParts {
  readonly db: Database
  readonly store: SegmentStore
  readonly chunks: ChunkTable
  readonly tiering: Pick<Tiering, 'check' | 'verifyCached'>
}

interface ChunkRow {
  num: number
  seg: number
  off: number
  len: number
  id: Buffer
}

export interface Damage {
  num: number
  id: Buffer
  kind: 'chunk-missing' | 'chunk-damaged'
  /** Completes a sentence that begins with the caller's name for the chunk. */
  text: string
  /** The chunk was not read. It was only found to be marked as damaged. */
  isKnown: boolean
}

/**
 * Verifies every stored entry of every log, and returns their number. Adds at most one problem for each log.
 * The entries of the log `decrypted` must also decrypt and decode.
 */
export async function checkLogs(
  log: Log,
  problems: FsckProblem[],
  { decrypted, onProgress }: { decrypted?: number; onProgress?: OnProgress | undefined },
): Promise<number> {
  const pause = slicer()
  let entries = 0
  onProgress?.({ phase: 'log', done: 0, total: 0, unit: 'rows' })
  for (const [inc, last] of log.heads()) {
    // A log may be cut at either end during a pause.
    for (let seq = 1; (seq = Math.max(seq, log.head(inc).first)) <= Math.min(last, log.head(inc).seq); seq++) {
      try {
        log.check(inc, seq)
        if (inc === decrypted) log.ops(inc, seq)
      } catch (error) {
        const detail = `the log of device ${encodeZ32(log.deviceOf(inc))} is damaged: ${(error as Error).message}`
        problems.push({ kind: 'log-chain', detail, mended: false })
        break
      }
      entries++
      await pause()?.then(() => onProgress?.({ phase: 'log', done: entries, total: 0, unit: 'rows' }))
    }
  }
  return entries
}

/**
 * Checks that each chunk of this device lies within its segment, and with `data` that its bytes match its id. Returns
 * the bytes that were read. `onDamage` is called while the chunk is still at the place that was checked. A back end
 * that cannot be reached is no damage, and adds one problem. `total` is the number of rows, for the progress.
 * Throws if a segment cannot be read for a reason other than damage.
 */
export async function checkChunks(
  parts: StoreParts,
  problems: FsckProblem[],
  { data, total, onProgress }: { data: boolean; total: number; onProgress?: OnProgress | undefined },
  onDamage: (damage: Damage) => void,
): Promise<number> {
  const { db, chunks, tiering } = parts
  const check = new ChunkCheck(parts, problems)
  // This marks the chunks that a back end has lost as damaged.
  await tiering.check().catch((error: Error) => check.noteBackend(error))
  if (data) await tiering.verifyCached(onProgress).catch((error: Error) => check.noteBackend(error))
  const list = db.sql.prepare('SELECT num, seg, off, len, id FROM chunk WHERE num > ? ORDER BY num LIMIT ?')
  const after = (num: number) => list.all(num, BATCH_CHUNKS.value) as ChunkRow[]
  let done = 0
  for (let rows = after(0); rows.length > 0; rows = after(rows[rows.length - 1].num)) {
    for (const row of rows) {
      const damage = check.place(row) ?? (data ? await check.content(row) : check.mark(row))
      // Eviction or compaction may have moved the chunk since its row was read.
      const now = damage && chunks.get(row.num)
      if (now?.seg === row.seg && now.off === row.off) onDamage(damage!)
    }
    done += rows.length
    onProgress?.({ phase: data ? 'chunks' : 'chunk locations', done, total, unit: 'chunks' })
    await turn()
  }
  return check.bytesRead
}

class ChunkCheck {
  bytesRead = 0
  readonly #parts: StoreParts
  readonly #problems: FsckProblem[]
  readonly #segmentBytes = new Map<number, number | undefined>()

  constructor(parts: StoreParts, problems: FsckProblem[]) {
    this.#parts = parts
    this.#problems = problems
  }

  place(row: ChunkRow): Damage | undefined {
    const { seg, off, len } = row
    const fits = () => off + sealedLength(len) <= (this.#segmentBytes.get(seg) ?? 0)
    if (seg <= 0 || fits()) return undefined
    // The segment has not been measured yet, or may have grown.
    const bytes = this.#measure(seg)
    this.#segmentBytes.set(seg, bytes)
    if (fits()) return undefined
    const state = bytes === undefined ? 'missing' : 'too short'
    return damageOf(row, `should be at offset ${off} of segment ${seg}, which is ${state}`, 'chunk-missing')
  }

  mark(row: ChunkRow): Damage | undefined {
    if (!this.#parts.chunks.bad.has(row.num)) return undefined
    return { ...damageOf(row, `in segment ${row.seg} is already known to be damaged`), isKnown: true }
  }

  /** Also removes the mark of a chunk that turns out to be intact. */
  async content(row: ChunkRow): Promise<Damage | undefined> {
    const { chunks } = this.#parts
    if (row.seg === ELSEWHERE) return undefined
    let sealed: Buffer | undefined
    try {
      sealed = row.seg === 0 ? chunks.inlineData(row.num) : await this.#read(row)
    } catch (error) {
      if (isDamage(error)) return damageOf(row, `cannot be read: ${(error as Error).message}`)
      if (isUnreachable(error)) return void this.noteBackend(error as Error)
      if (chunks.get(row.num)?.seg !== row.seg) return undefined
      throw error
    }
    this.bytesRead += sealedLength(row.len)
    if (!sealed || !chunkId(sealed).equals(row.id))
      return damageOf(row, `in segment ${row.seg} does not match its hash`)
    return void chunks.bad.delete(row.num)
  }

  noteBackend({ message }: Error): void {
    if (this.#problems.some(({ kind }) => kind === 'backend')) return
    this.#problems.push({ kind: 'backend', detail: `cannot check the data in the back end: ${message}`, mended: false })
  }

  #measure(seg: number): number | undefined {
    const { store } = this.#parts
    try {
      return store.isHere(seg) ? statSync(store.pathOf(seg)).size : store.bytesOf(seg)
    } catch (error) {
      if (isDiskDamage(error)) return undefined
      throw readFailure(`cannot check segment ${seg}`, error)
    }
  }

  /** A read that fails is tried once more. */
  async #read({ seg, off, len }: ChunkRow): Promise<Buffer> {
    const { store } = this.#parts
    // The borrowed copy stays for a while, so that one request serves all chunks of the segment.
    if (!store.isHere(seg)) (await store.borrow(seg)).release()
    const read = () => store.read(seg, off, sealedLength(len))
    return read().catch(read)
  }
}

function damageOf({ num, id }: ChunkRow, text: string, kind: Damage['kind'] = 'chunk-damaged'): Damage {
  return { num, id, kind, text, isKnown: false }
}
