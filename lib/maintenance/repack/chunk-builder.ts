/** Reads ranges of chunks and seals them as one. It bypasses the reader, because no program is using these bytes. */
import { slicer, type Timers } from '../../clock.js'
import { fail } from '../../errors.js'
import { Fetch, type ChunkSource } from '../../file/fetch.js'
import type { ChunkRef } from '../../log/ops.js'
import { chunkId, pieceRange, sealedLength, type ChunkSealer } from '../../seal/chunk.js'
import type { ChunkTable } from '../../store/chunk-table.js'
import type { SegmentStore } from '../../store/segments/segments.js'
import { lengthOf } from '../../tree/repack.js'
import type { Extent } from '../../tree/rows.js'

/** Chunks that are read or fetched at a time. */
const PARALLEL_CHUNKS = 32

export interface ChunkBuilderHost {
  readonly chunks: ChunkTable
  readonly store: SegmentStore
  readonly sealer: ChunkSealer
  readonly source: { readonly stored: ChunkSource }
  readonly timers: Timers
  readonly readDeadlineMs: number
}

export class ChunkBuilder {
  readonly #host: ChunkBuilderHost
  readonly #fetches = new Set<Fetch>()
  #isClosed = false

  constructor(host: ChunkBuilderHost) {
    this.#host = host
  }

  readonly isHere = ({ chunk }: Pick<Extent, 'chunk'>): boolean => this.#host.chunks.isThere(chunk, this.#host.store)

  /** The bytes of the ranges, one after the other. Fetches missing chunks, and throws if one cannot be read. */
  async read(ranges: readonly Extent[]): Promise<Buffer> {
    const [parts, pause] = [[] as Buffer[], slicer()]
    for (let at = 0; at < ranges.length; at += PARALLEL_CHUNKS) {
      if (this.#isClosed) throw fail('EIO', 'the drive is being closed')
      parts.push(...(await Promise.all(ranges.slice(at, at + PARALLEL_CHUNKS).map((range) => this.#readRange(range)))))
      await pause()
    }
    return Buffer.concat(parts, lengthOf(ranges))
  }

  seal(plain: Buffer, h = this.#host.sealer.contentHash(plain)): { ref: ChunkRef; sealed: Buffer } {
    const sealed = Buffer.allocUnsafeSlow(sealedLength(plain.length))
    this.#host.sealer.seal(plain, h, sealed)
    return { ref: { id: chunkId(sealed), h, len: plain.length }, sealed }
  }

  /** The sealed bytes of a known chunk, or undefined if `plain` is not its content. */
  sealAs({ id, h }: ChunkRef, plain: Buffer): Buffer | undefined {
    // The nonces come from the hash, so other bytes must never be sealed with it.
    const made = this.#host.sealer.hasHash(plain, h) ? this.seal(plain, h) : undefined
    return made?.ref.id.equals(id) ? made.sealed : undefined
  }

  close(): void {
    this.#isClosed = true
    for (const fetch of this.#fetches) fetch.giveUp()
  }

  async #readRange({ chunk, coff, len }: Extent): Promise<Buffer> {
    const { chunks, store, sealer } = this.#host
    const row = chunks.get(chunk)
    if (!row) throw fail('EIO', `chunk ${chunk} is no longer in use`)
    const pieces = pieceRange(row.len, coff, coff + len)
    const [from, to] = [pieces.sealedOffset, pieces.sealedOffset + pieces.sealedLength]
    let sealed: Buffer | undefined
    if (!this.isHere({ chunk })) sealed = (await this.#fetch(chunks.identity(chunk)!)).subarray(from, to)
    else if (row.seg === 0) sealed = chunks.inlineData(chunk)?.subarray(from, to)
    else sealed = await store.read(row.seg, row.off + from, to - from)
    if (!sealed) throw fail('EIO', `the data of chunk ${chunk} is missing from the index`)
    const plain = Buffer.allocUnsafe(pieces.plainBytes)
    sealer.openRange(row.h, row.len, sealed, pieces.firstPiece, plain)
    return plain.subarray(coff - pieces.plainOffset, coff - pieces.plainOffset + len)
  }

  #fetch({ id, len }: ChunkRef): Promise<Buffer> {
    const { source, timers, readDeadlineMs } = this.#host
    const fetch = new Fetch(source.stored, id, sealedLength(len))
    const cancel = timers.after(readDeadlineMs, () => fetch.giveUp())
    this.#fetches.add(fetch)
    fetch.wanted()
    return fetch.sealed.finally(() => {
      cancel()
      this.#fetches.delete(fetch)
    })
  }
}
