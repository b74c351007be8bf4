/** The chunks on this device that no other device has proven to have yet. A discard works this set down to nothing. */
import type { Holders } from '../cache/cache.js'
import { turn } from '../clock.js'
import { knob } from '../knobs.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import { Bits } from '../util/bits.js'

const SLICE_ROWS = knob('unproven-chunks.SLICE_ROWS', 1024)
/** Concurrent challenges. Each holds one chunk in memory. */
const LANES = 16

export interface Chunk {
  num: number
  id: Buffer
}

export class UnprovenChunks {
  readonly nums: Bits
  /** The devices that have proven a chunk, by id in hex. */
  readonly provers = new Set<string>()
  totalBytes = 0
  doneBytes = 0
  readonly #chunks: ChunkTable

  private constructor(chunks: ChunkTable) {
    this.#chunks = chunks
    this.nums = new Bits()
  }

  /** All needed chunks that are here now. A chunk that arrives later comes from a device that still has it. */
  static async find(chunks: ChunkTable): Promise<UnprovenChunks> {
    const found = new UnprovenChunks(chunks)
    const { last } = chunks
    for (let from = 0; from < last;) {
      const rows = chunks.scan(from, SLICE_ROWS.value)
      for (const { num, len, seg, isNeeded } of rows)
        if (num <= last && isNeeded && seg !== ELSEWHERE && found.nums.add(num)) found.totalBytes += len
      from = rows.at(-1)?.num ?? last
      await turn()
    }
    return found
  }

  /** Yields the remaining chunks. Those that were deleted or evicted in the meantime are dropped. */
  async *batches(size: number): AsyncGenerator<Chunk[]> {
    for (let num = this.nums.next(0); num >= 0;) {
      const batch: Chunk[] = []
      for (let n = 0; n < size && num >= 0; n++, num = this.nums.next(num + 1)) {
        const known = this.#chunks.identity(num)
        if (known?.isNeeded && this.#chunks.get(num)!.seg !== ELSEWHERE) batch.push({ num, id: known.id })
        else this.drop(num)
      }
      if (batch.length > 0) yield batch
      await turn()
    }
  }

  /** Challenges the devices that `candidatesOf` names, until one proves each chunk. Returns whether all were proven. */
  async prove(
    batch: Chunk[],
    holders: Pick<Holders, 'audit'>,
    candidatesOf: (id: Buffer) => string[],
  ): Promise<boolean> {
    const proveOne = async ({ num, id }: Chunk): Promise<void> => {
      for (const peer of candidatesOf(id)) {
        if ((await holders.audit(peer, id)) !== 'shown') continue
        this.provers.add(peer)
        return this.drop(num)
      }
      // A proof needs a sound copy here. Deleting a damaged one loses nothing.
      if (this.#chunks.bad.has(num)) this.drop(num)
    }
    let next = 0
    const lane = async (): Promise<void> => {
      while (next < batch.length) await proveOne(batch[next++])
    }
    await Promise.all(Array.from({ length: LANES }, lane))
    return !batch.some(({ num }) => this.nums.has(num))
  }

  drop(num: number): void {
    if (this.nums.delete(num)) this.doneBytes += this.#chunks.get(num)?.len ?? 0
  }
}
