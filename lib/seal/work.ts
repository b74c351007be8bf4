/**
 * Runs the sealing pool's jobs one at a time: cutting, hashing, sealing and opening. Runs in the pool's threads
 * (worker.ts), or on the main thread while there are none. It has the content keys and knows nothing else about the
 * drive.
 *
 * Owns: its descriptors of segment files, until `end`.
 */
import { closeSync, constants, readSync } from 'node:fs'
import { codeOf, isDfsError } from '../errors.js'
import type { WorkerKeys } from '../keys/derive.js'
import { DIRECT_READ_BYTES, MAX_CHUNK_BYTES, OPEN_SEGMENTS, READ_RUN_BYTES } from '../limits.js'
import { BlockPool, PAGE_BYTES, pageEnd } from '../util/block-pool.js'
import { BoundedMap } from '../util/bounded-map.js'
import { ChunkSealer, PIECE, chunkId, pieceRange, sealedLength, type PieceRange } from './chunk.js'
import { Chunker, chunkSizes } from './chunker.js'
import type { Answer, Job, WorkerSetup } from './jobs.js'
import { damageError, isDamage, readFailure } from '../util/damage.js'
import { openSync } from '../util/store-fs.js'

/** Key prefix in `#descriptors` for descriptors that use direct I/O. */
const DIRECT = 'direct:'

export class SealWork {
  readonly #sealer: ChunkSealer
  #chunker: Chunker
  /** Buffer for the sealed bytes of one read, which is at most a whole chunk. */
  readonly #scratch = Buffer.alloc(sealedLength(MAX_CHUNK_BYTES))
  /** Buffer for direct reads. Pages that are read only once would just evict others from the page cache. */
  readonly #pages = new BlockPool(READ_RUN_BYTES, 1).take()
  #isDirect = this.#pages !== undefined && constants.O_DIRECT !== undefined
  /** Least recently used first. */
  readonly #descriptors = new BoundedMap<string, number>(OPEN_SEGMENTS, (fd) => closeSync(fd))

  constructor({ keys }: WorkerSetup) {
    this.#sealer = new ChunkSealer(keys)
    this.#chunker = chunkerOf(keys)
  }

  setKeys(keys: WorkerKeys): void {
    this.#sealer.setKeys(keys)
    this.#chunker = chunkerOf(keys)
  }

  /** Never throws: an error is returned in the answer. */
  answer(job: Job): Answer {
    try {
      switch (job.type) {
        case 'cut':
          return this.#cut(job)
        case 'seal':
          return this.#seal(job)
        case 'open':
          return this.#open(job)
      }
    } catch (e) {
      // An error from a native module (such as a range outside the arena) is the caller's bug, not an I/O error, so its
      // code is dropped.
      return {
        id: job.id,
        error: {
          code: isDfsError(e) ? e.code : undefined,
          message: e instanceof Error ? e.message : String(e),
          isDamage: isDamage(e),
        },
      }
    }
  }

  end(): void {
    for (const key of [...this.#descriptors.keys()]) this.#close(key)
  }

  #cut(job: Extract<Job, { type: 'cut' }>): Answer {
    const arena = Buffer.from(job.arena)
    const { runs } = job
    const at: number[] = []
    for (let i = 0; i < runs.length; i += 2) {
      const end = runs[i] + runs[i + 1]
      if (job.average === 0) {
        at.push(runs[i], runs[i + 1])
        continue
      }
      const sizes = chunkSizes(job.average)
      for (let start = runs[i]; start < end;) {
        const next = this.#chunker.next(arena, start, end, sizes)
        at.push(start, next - start)
        start = next
      }
    }
    const h = new Uint8Array(at.length * 16)
    for (let i = 0; i < at.length; i += 2)
      h.set(this.#sealer.contentHash(arena.subarray(at[i], at[i] + at[i + 1])), i * 16)
    return { id: job.id, chunks: Uint32Array.from(at), h }
  }

  #seal(job: Extract<Job, { type: 'seal' }>): Answer {
    const arena = Buffer.from(job.arena)
    const out = Buffer.from(job.out, job.outStart)
    const { chunks, h, gap } = job
    const count = chunks.length / 2
    let idAt = 0
    for (let i = 0; i < count; i++) idAt += gap + sealedLength(chunks[2 * i + 1])
    let at = 0
    for (let i = 0; i < count; i++) {
      const start = chunks[2 * i]
      at += gap
      const length = this.#sealer.seal(
        arena.subarray(start, start + chunks[2 * i + 1]),
        h.subarray(32 * i, 32 * i + 32),
        out.subarray(at),
      )
      out.set(chunkId(out.subarray(at, at + length)), idAt + 32 * i)
      at += length
    }
    return { id: job.id, sealed: true }
  }

  #open(job: Extract<Job, { type: 'open' }>): Answer {
    const { reads, h } = job
    const count = reads.length / 4
    const ranges = []
    const starts = new Uint32Array(count)
    let total = 0
    for (let i = 0; i < count; i++) {
      const from = reads[4 * i + 2]
      const range = pieceRange(reads[4 * i + 1], from, reads[4 * i + 3])
      ranges.push(range)
      starts[i] = total + from - range.plainOffset
      total += range.plainBytes
    }
    const isInto = job.into !== undefined && total <= job.room
    const plain = isInto ? Buffer.from(job.into!, job.intoStart, total) : Buffer.allocUnsafeSlow(total)
    const span = this.#readSpan(job, ranges)
    let at = 0
    for (let i = 0; i < count; i++) {
      const range = ranges[i]
      const from = reads[4 * i] + range.sealedOffset
      let sealed: Buffer
      if (span) {
        sealed = span.bytes.subarray(from - span.from, from - span.from + range.sealedLength)
      } else {
        sealed = this.#scratch.subarray(0, range.sealedLength)
        readAll(this.#descriptor(job.path), sealed, from, job.path)
      }
      this.#sealer.openRange(
        h.subarray(32 * i, 32 * i + 32),
        reads[4 * i + 1],
        sealed,
        range.plainOffset / PIECE,
        plain.subarray(at, at + range.plainBytes),
      )
      at += range.plainBytes
    }
    return { id: job.id, plain: isInto ? null : plain, at: starts }
  }

  /**
   * Reads all ranges with one direct read, if they are close together and large enough. Returns undefined otherwise, or
   * if the read fails.
   */
  #readSpan(job: Extract<Job, { type: 'open' }>, ranges: PieceRange[]): { from: number; bytes: Buffer } | undefined {
    if (!this.#isDirect) return undefined
    let from = Infinity
    let to = 0
    let wanted = 0
    for (let i = 0; i < ranges.length; i++) {
      const at = job.reads[4 * i] + ranges[i].sealedOffset
      from = Math.min(from, at)
      to = Math.max(to, at + ranges[i].sealedLength)
      wanted += ranges[i].sealedLength
    }
    from -= from % PAGE_BYTES
    const length = pageEnd(to) - from
    if (wanted < DIRECT_READ_BYTES || wanted < length / 2 || length > READ_RUN_BYTES) return undefined
    try {
      const fd = this.#descriptor(job.path, true)
      // The read is short only at the end of the file, where the last page is not full.
      const n = readSync(fd, this.#pages!.bytes, 0, length, from)
      if (n >= to - from) return { from, bytes: this.#pages!.bytes }
    } catch (e) {
      // The buffered read that follows succeeds or reports the error. EINVAL: the file system has no direct I/O.
      if (codeOf(e) === 'EINVAL') this.#isDirect = false
    }
    return undefined
  }

  #descriptor(path: string, isDirect = false): number {
    const key = isDirect ? DIRECT + path : path
    let fd = this.#descriptors.touch(key)
    if (fd !== undefined) return fd
    try {
      fd = openSync(path, isDirect ? constants.O_RDONLY | constants.O_DIRECT : 'r')
    } catch (e) {
      if (isDirect) throw e
      throw readFailure(`cannot open segment ${path}`, e)
    }
    this.#descriptors.set(key, fd)
    return fd
  }

  forget(path: string): void {
    this.#close(path)
    this.#close(DIRECT + path)
  }

  #close(key: string): void {
    const fd = this.#descriptors.get(key)
    if (fd === undefined) return
    this.#descriptors.delete(key)
    closeSync(fd)
  }
}

function chunkerOf(keys: WorkerKeys): Chunker {
  return new Chunker((keys.later.at(-1) ?? keys).contentHashKey)
}

function readAll(fd: number, out: Buffer, position: number, path: string): void {
  for (let done = 0; done < out.length;) {
    let n: number
    try {
      n = readSync(fd, out, done, out.length - done, position + done)
    } catch (e) {
      throw readFailure(`cannot read segment ${path}`, e)
    }
    if (n === 0) throw damageError(`segment ${path} is too short to contain the chunk`)
    done += n
  }
}
