/**
 * Whole chunks on their way into memory as plaintext, one load a chunk for all
 * who wait for it: read and opened by a worker where the chunk is here, fetched
 * from the source where it is not, or is damaged.
 */
import { fail } from '../errors.js'
import { DIRECT_READ_BYTES } from '../limits.js'
import type { ChunkSealer } from '../seal/chunk.js'
import { sealedLength } from '../seal/chunk.js'
import type { SealPool } from '../seal/pool.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { ReadExtent } from '../tree/rows.js'
import { Fetch, type ChunkSource, type Urgency } from './fetch.js'
import { Plain, PlainMemory } from './plain.js'
import { chunkId } from '../seal/chunk.js'
import { damageError, isDamage } from '../util/damage.js'

/** Other devices are asked, too, when a back end has not answered within this time. */
const SLOW_BACKEND_MS = 5000

export interface LoadHost {
  readonly chunks: ChunkTable
  readonly store: SegmentStore
  readonly pool: SealPool
  readonly sealer: ChunkSealer
  /** For chunks that are not here. */
  readonly source?: ChunkSource | undefined
  /** How long a reader waits, milliseconds. */
  readonly readDeadlineMs: number
  /** `keep`: a chunk that was fetched, verified: to be kept here if there is room. */
  readonly arrivals: { keep(chunk: number, sealed: Buffer, use: 'user'): Promise<boolean> }
}

export class Load {
  /** The chunk's plaintext; to be held by then by whoever does not use it at once. */
  readonly bytes: Promise<Plain>
  readonly #abandoned: () => void
  #readers = 0
  /** Somebody waited, and nobody does any more. */
  #isAbandoned = false
  #fetch: Fetch | null = null

  constructor(run: (load: Load) => Promise<Plain>, abandoned: () => void) {
    this.#abandoned = abandoned
    this.bytes = run(this)
    // Its failure is for whoever waits for it; it may have been begun ahead of anybody.
    this.bytes.catch(() => {})
  }

  join(): void {
    this.#readers++
    this.#isAbandoned = false
    this.#fetch?.wanted()
  }

  /** A fetch that nobody waits for any more is given up; what is read here goes on into the cache. */
  leave(): void {
    if (--this.#readers > 0) return
    this.#isAbandoned = true
    if (this.#fetch) this.giveUp(this.#fetch)
  }

  /** For a load that was begun ahead of a reader who has gone elsewhere. */
  dropIfUnawaited(): void {
    if (this.#readers === 0 && this.#fetch) this.giveUp()
  }

  giveUp(fetch = this.#fetch): void {
    this.#abandoned()
    fetch?.giveUp()
  }

  /** The sealed bytes, as long as somebody may want them. `forMs`: how long to wait for somebody. */
  through(fetch: Fetch, forMs: number): Promise<Buffer> {
    this.#fetch = fetch
    if (this.#isAbandoned) this.giveUp()
    else if (this.#readers > 0) fetch.wanted()
    else fetch.ahead(forMs, () => this.giveUp())
    return fetch.sealed.finally(() => { this.#fetch = null })
  }
}

export class Loads {
  readonly #host: LoadHost
  readonly #keep: (chunk: number, plain: Plain) => void
  readonly #memory = new PlainMemory()
  readonly #loading = new Map<number, Load>()
  #isClosed = false

  /** `keep` takes over what was loaded. */
  constructor(host: LoadHost, keep: (chunk: number, plain: Plain) => void) {
    this.#host = host
    this.#keep = keep
  }

  /** Fetches under way are given up, and there are no more. */
  close(): void {
    this.#isClosed = true
    for (const load of [...this.#loading.values()]) load.giveUp()
  }

  find(chunk: number): Load | undefined { return this.#loading.get(chunk) }

  /** 'reader': whoever calls joins the load at once. */
  start(e: ReadExtent, urgency: Urgency): Load {
    const known = this.#loading.get(e.chunk)
    if (known) {
      if (urgency === 'reader') known.join()
      return known
    }
    const load = this.#load(e, (own) => this.#plain(own, e))
    if (urgency === 'reader') load.join()
    return load
  }

  /**
   * Ahead of any reader: chunks that lie one behind the other in a segment, of which none is being loaded, in one read of the
   * disk. At most RUN_BYTES of plaintext.
   */
  ahead(run: ReadExtent[]): void {
    const together = this.#openRun(run)
    run.forEach((e, i) => this.#load(e, async (own) => {
      // One that is damaged or has moved must not take the others along: each for itself then.
      try { return (await together)[i]! } catch { return this.#plain(own, e) }
    }))
  }

  #load(e: ReadExtent, run: (own: Load) => Promise<Plain>): Load {
    const gone = () => { if (this.#loading.get(e.chunk) === load) this.#loading.delete(e.chunk) }
    const load: Load = new Load(async (own) => {
      // After the caller has joined.
      await null
      try {
        const plain = await run(own)
        this.#keep(e.chunk, plain)
        return plain
      } finally {
        gone()
      }
    }, gone)
    this.#loading.set(e.chunk, load)
    return load
  }

  async #openRun(run: ReadExtent[]): Promise<Plain[]> {
    const { pool, store } = this.#host
    let bytes = 0
    for (const e of run) bytes += e.clen
    const home = bytes >= DIRECT_READ_BYTES ? this.#memory.take() : undefined
    try {
      const plain = await pool.open({
        path: store.pathOf(run[0]!.seg),
        reads: run.map((e) => ({ offset: e.soff, plainLength: e.clen, h: e.h, from: 0, to: e.clen })),
        ...(home ? { into: home.block } : {}),
      })
      return plain.map((b) => new Plain(b, home))
    } finally {
      home?.leave()
    }
  }

  async #plain(load: Load, e: ReadExtent): Promise<Plain> {
    const { chunks, source, store } = this.#host
    if (e.seg > 0 && !(source && chunks.bad.has(e.chunk))) {
      const stored = this.#open(e.chunk, e.seg, e.soff, e.clen, e.h)
      if (source && !store.isHere(e.seg) && await isSlow(stored)) return this.#raced(load, e, stored)
      try { return new Plain(await stored) } catch (error) {
        if (!source) throw error
        // That others have it not either is not what a person needs to know then.
        if (!isDamage(error) && chunks.get(e.chunk)?.seg !== ELSEWHERE) return this.#fetched(load, e).catch(() => { throw error })
      }
    }
    return this.#fetched(load, e)
  }

  /** From a slow back end or from another device, whichever is first. */
  async #raced(load: Load, e: ReadExtent, stored: Promise<Buffer>): Promise<Plain> {
    const fetched = this.#fetched(load, e)
    const first = await Promise.any([stored, fetched]).catch(() => stored)
    if (first instanceof Plain) return first
    load.giveUp()
    fetched.then((late) => late.release(), () => {})
    return new Plain(first)
  }

  async #open(num: number, seg: number, off: number, len: number, h: Buffer): Promise<Buffer> {
    const { pool, store, chunks, sealer } = this.#host
    const path = store.localPath(seg)
    try {
      if (path === undefined) {
        const plain = Buffer.allocUnsafeSlow(len)
        const id = chunks.identity(num)?.id
        let sealed = await store.read(seg, off, sealedLength(len))
        if (!id?.equals(chunkId(sealed))) {
          sealed = await store.reread(seg, off, sealedLength(len))
          if (!id?.equals(chunkId(sealed))) throw damageError(`chunk ${num} is damaged in the back end; run dfs fsck`)
        }
        sealer.openRange(h, len, sealed, 0, plain)
        return plain
      }
      return (await pool.open({ path, reads: [{ offset: off, plainLength: len, h, from: 0, to: len }] }))[0]!
    } catch (error) {
      // Compaction may have moved it between the look-up and the read.
      const now = chunks.get(num)
      const hasLeft = path !== undefined && !store.isHere(seg)
      if (!now || now.seg <= 0 || (now.seg === seg && now.off === off && !hasLeft)) {
        if (now?.seg !== ELSEWHERE && isDamage(error)) chunks.bad.add(num)
        throw error
      }
      return this.#open(num, now.seg, now.off, len, h)
    }
  }

  async #fetched(load: Load, { chunk, clen, h }: ReadExtent): Promise<Plain> {
    const { chunks, source, sealer, readDeadlineMs } = this.#host
    if (!source || this.#isClosed) throw fail('EIO', `chunk ${chunk} is not on this device`)
    const known = chunks.identity(chunk)
    if (!known) throw fail('EIO', `chunk ${chunk} is not in the index; run dfs fsck`)
    const sealed = await load.through(new Fetch(source, known.id, sealedLength(clen)), readDeadlineMs)
    const plain = this.#memory.place(clen)
    try {
      sealer.openRange(h, clen, sealed, 0, plain.bytes)
    } catch (error) {
      plain.release()
      throw error
    }
    if (!source.isKept) void this.#host.arrivals.keep(chunk, sealed, 'user')
    return plain
  }
}

function isSlow(reading: Promise<unknown>): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, SLOW_BACKEND_MS, true)
    const ended = () => {
      clearTimeout(timer)
      resolve(false)
    }
    reading.then(ended, ended)
  })
}
