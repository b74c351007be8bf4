/** Brings the chunks of a set into a target. It reuses the packs that are there, and writes new ones for the rest. */
import type { OnProgress } from '../api/basics.js'
import { slicer } from '../clock.js'
import { knob } from '../knobs.js'
import { sealedLength } from '../seal/chunk.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import type { Bits } from '../util/bits.js'
import { ChunkReader, type ChunkPlace, type ChunkReaderHost, type Shortage } from './chunk-reader.js'
import type { NeededChunks } from './needed-chunks.js'
import { newPackName } from './layout.js'
import { PACK_BYTES, PackWriter, readList } from './pack.js'
import { prefetch } from './prefetch.js'
import type { Target } from './target.js'

const BATCH_BYTES = 2 << 20
const BATCH_ROWS = knob('content.BATCH_ROWS', 256)
const PARALLEL_BATCHES = 3
export const PARALLEL_LISTS = 8
/**
 * If a set needs less than this share of a pack, it writes those chunks again. The pack then expires with the older
 * sets, so no set ever has to be changed.
 */
const MIN_USED_SHARE = 0.25
/** Most runs leave a pack below this size. Once a set has this many of them, the next run combines them in the same way. */
const SMALL_PACK_BYTES = PACK_BYTES / 4
const MAX_SMALL_PACKS = knob('content.MAX_SMALL_PACKS', 32, 2)

const isSmall = ({ bytes }: StoredObject): boolean => bytes < SMALL_PACK_BYTES

export interface ContentHost extends ChunkReaderHost {
  readonly db: Database
}

export interface ContentOptions {
  target: Target
  setNumber: number
  /** Whether packs are ever deleted. If not, writing a chunk again frees nothing. */
  isPruned: boolean
  /** The packs of the previous set. */
  previous: readonly StoredObject[]
  onProgress: OnProgress
}

export class SetContent {
  /** The older packs that the set uses. */
  readonly reused: StoredObject[] = []
  /** The chunks that are in one of the set's packs, as far as their numbers fit. */
  readonly stored: Bits
  readonly shortage: Shortage = {}
  readonly #host: ContentHost
  readonly #options: ContentOptions
  readonly #writer: PackWriter

  constructor(host: ContentHost, options: ContentOptions, stored: Bits) {
    this.#host = host
    this.#options = options
    this.stored = stored
    this.#writer = new PackWriter(options.target, () => newPackName(options.setNumber))
  }

  /** The packs that were written for the set. */
  get written(): readonly StoredObject[] {
    return this.#writer.written
  }

  /** Takes the chunks that these packs hold out of `needed`. Earlier packs are preferred. */
  async reuse(packs: readonly StoredObject[], needed: NeededChunks): Promise<void> {
    const { chunks } = this.#host
    const { target, isPruned, previous, onProgress } = this.#options
    const combines = previous.filter(isSmall).length >= MAX_SMALL_PACKS.value
    const pause = slicer()
    let done = 0
    for await (const [pack, list] of prefetch(packs, PARALLEL_LISTS, (pack) => readList(target, pack))) {
      const useful = new Map<number, number>()
      for (const { id, length } of list ?? []) {
        const num = chunks.findById(id)
        if (needed.wanted.has(num)) useful.set(num, length)
        const pausing = pause()
        if (pausing) await pausing
      }
      onProgress({ phase: 'comparing with the target', done: (done += list?.length ?? 0), total: 0, unit: 'chunks' })
      const usefulBytes = [...useful.values()].reduce((sum, bytes) => sum + bytes, 0)
      const isSparse = isPruned && (usefulBytes < pack.bytes * MIN_USED_SHARE || (combines && isSmall(pack)))
      if (useful.size === 0 || (isSparse && (await this.#areReadable([...useful.keys()])))) continue
      this.reused.push(pack)
      for (const [num, length] of useful) this.#noteStored(needed, num, length)
      if (needed.wanted.size === 0) return
    }
  }

  /** Whether the chunks are intact on this disk. A pack is never given up while it may hold the only good copy. */
  async #areReadable(nums: number[]): Promise<boolean> {
    const { chunks, store } = this.#host
    const places = nums.flatMap((num) => {
      const row = chunks.get(num)
      return row && (row.seg === 0 || store.isHere(row.seg)) ? { ...row, id: chunks.identity(num)!.id } : []
    })
    if (places.length < nums.length) return false
    const reader = new ChunkReader(this.#host, this.#options.target.signal)
    const found = await reader.read(places, new Set()).finally(reader.close)
    return found.every((sealed) => sealed !== undefined)
  }

  /** Writes the needed chunks, and takes them out of `needed`. `shortage` tells why the others are unavailable. */
  async write(needed: NeededChunks): Promise<void> {
    const { target, onProgress } = this.#options
    const reader = new ChunkReader(this.#host, target.signal, this.shortage)
    const pause = slicer()
    const total = needed.wantedBytes
    let done = 0
    try {
      const read = (batch: ChunkPlace[]): ReturnType<ChunkReader['read']> => reader.read(batch, needed.required)
      for await (const [batch, found] of prefetch(this.#batches(needed.wanted), PARALLEL_BATCHES, read)) {
        for (const [i, { num, id, len }] of batch.entries()) {
          const sealed = found[i]
          done += sealedLength(len)
          if (!sealed) continue
          await this.#writer.add(id, sealed)
          this.#noteStored(needed, num, sealed.length)
        }
        onProgress({ phase: 'backing up file contents', done, total, unit: 'bytes' })
        await pause()
      }
      await this.#writer.flush()
    } finally {
      reader.close()
      await this.#writer.close()
    }
  }

  #noteStored(needed: NeededChunks, num: number, bytes: number): void {
    this.stored.add(num)
    needed.required.delete(num)
    needed.wanted.delete(num)
    needed.wantedBytes -= bytes
  }

  /** In the order of their numbers, which is mostly their order on the disk. Chunks that were dropped are skipped. */
  *#batches(wanted: Bits): Generator<ChunkPlace[]> {
    const query = this.#host.db.sql.prepare('SELECT num, id, len, seg, off FROM chunk WHERE num = ?')
    let batch: ChunkPlace[] = []
    let bytes = 0
    for (let num = wanted.next(0); num >= 0; num = wanted.next(num + 1)) {
      const place = query.get(num) as ChunkPlace | undefined
      if (!place) continue
      bytes += place.len
      if (batch.push(place) < BATCH_ROWS.value && bytes < BATCH_BYTES) continue
      yield batch
      batch = []
      bytes = 0
    }
    if (batch.length > 0) yield batch
  }
}
