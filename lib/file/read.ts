/**
 * The bytes of files on their way out.
 *
 * Small and scattered reads are served here and now: one pread, one or two
 * sealed pieces opened on this thread, which costs less than waking another.
 * Sequential readers are read ahead: whole chunks are read and opened by the
 * workers, several in one go, into a bounded cache of plaintext, so that disk, opening and the
 * kernel's copying overlap. Chunks that are not here come whole, too (loads.ts),
 * and prefetch/ decides which of them to fetch before they are read.
 */
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import { PAGE_BYTES } from '../util/block-pool.js'
import { BoundedMap } from '../util/bounded-map.js'
import { sendExtents } from '../util/socket-send.js'
import type { Inode } from '../tree/inode.js'
import type { Extent, ReadExtent } from '../tree/rows.js'
import type { Tree } from '../tree/tree.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { RECORD_BYTES } from '../store/segments/record.js'
import { pieceRange, sealedLength } from '../seal/chunk.js'
import { firstEndingAfter } from '../util/search.js'
import type { Files } from './files.js'
import type { OpenFile } from './file.js'
import { Loads, type Load, type LoadHost } from './loads.js'
import { Holding, Plain, PlainCache, RUN_BYTES } from './plain.js'
import { Prefetcher } from './prefetch/prefetcher.js'
import { RemoteRuns, type Ahead } from './prefetch/remote-runs.js'
import { Reading } from './reading.js'
import { packExtents } from './addon-reads.js'
import { Views } from '../util/views.js'
import { Signal } from '../util/signal.js'
import type { Tasks } from '../faults/tasks.js'
import { isDamage } from '../util/damage.js'

/** Plaintext of whole chunks kept for readers that go on. */
const CACHE_BYTES = 24 << 20
/** Of it, what was loaded ahead and nobody has read yet: it goes after what was read, or a reader would fetch again what it was ahead of. */
// With plain LRU, a third of a streamed file was fetched, dropped, and read from the disk a second time.
const UNREAD_BYTES = 20 << 20
/** A reader that goes on sequentially is read ahead by this much at most. */
const AHEAD_BYTES = 8 << 20
/** Sequential bytes after which reading ahead starts. */
const AHEAD_AFTER = 64 << 10
/** Reads up to this size are served on this thread when nothing is cached. */
const DIRECT_BYTES = 64 << 10
/** Small chunks of which it is known that they were read whole: when that happens again, they are kept. */
const READ_ONCE = 4096
/** Extents that one `send` takes at most. */
const SEND_EXTENTS = knob('read.SEND_EXTENTS', 4096)
/** Extents that one step of reading ahead looks at. */
const AHEAD_EXTENTS = knob('read.AHEAD_EXTENTS', 256)
const REMOTE_FILES = 64

export interface ReadHost extends LoadHost {
  readonly tasks: Tasks
  readonly tree: Tree
  readonly timers: Timers
  readonly files: Files
}

export class ReadEngine {
  readonly chunkUsed = new Signal<[chunk: number]>()
  readonly prefetcher: Prefetcher
  readonly #host: ReadHost
  readonly #files: Files
  /** What nobody has read yet, and what somebody has: each the oldest first. */
  readonly #unread = new PlainCache()
  readonly #seen = new PlainCache()
  readonly #readOnce = new Set<number>()
  readonly #loads: Loads
  /** Of large files. They outlast a handle, because media servers and the gateways open a file again for each range. */
  readonly #remoteRuns = new BoundedMap<number, RemoteRuns>(REMOTE_FILES)
  /** What the read being laid out waits for. */
  #joined: Load[] = []
  /** A chunk that it needs from another device, or 0. */
  #remoteChunk = 0
  /** What it uses. */
  #holding: Holding | undefined
  #scratch = Buffer.allocUnsafe(0)
  #wholeViews: Views | undefined

  constructor(host: ReadHost) {
    this.#host = host
    this.#files = host.files
    this.#loads = new Loads(host, (chunk, plain) => this.#keep(chunk, plain))
    this.prefetcher = new Prefetcher({
      tree: host.tree, timers: host.timers, tasks: host.tasks,
      isMissing: (e) => !this.#isAtHand(e) && host.chunks.get(e.chunk)?.seg === ELSEWHERE,
      fetch: (e) => this.#loads.start(e, 'ahead').bytes,
    })
  }

  /** At most `size` bytes from `off`, in pieces; fewer only at the end of the file. EIO if a chunk is damaged or gone, or does not come in time. The bytes are good until the event loop turns (plain.ts). */
  read(inode: Inode, off: number, size: number): Buffer[] | Promise<Buffer[]> {
    const read = this.start(inode, off, size)
    return read instanceof Reading ? read.done : read
  }

  /** As `read`, for who may lose interest, or waits longer or shorter (`waitMs`). `deadline`: of the read that this one replaces, since the file has changed. `countsSolitude`: the wait began when the device was left alone. */
  start(inode: Inode, off: number, size: number, { deadline, waitMs = this.#host.readDeadlineMs, countsSolitude }: { deadline?: number; waitMs?: number | undefined; countsSolitude?: boolean } = {}): Buffer[] | Reading {
    const end = Math.min(off + size, inode.size)
    if (off >= end) return []
    const file = this.#files.find(inode.ino)
    let ahead = false
    if (file && deadline === undefined) {
      if (off === file.nextRead) file.ahead += end - off
      else {
        file.ahead = 0
        file.aheadTo = 0
      }
      file.nextRead = end
      ahead = file.ahead >= AHEAD_AFTER
    }
    const dirty = file?.dirty.ranges.length ? file : undefined
    const base = file ? file.base : Infinity
    const jobs: (Buffer | Promise<Buffer>)[] = []
    this.#remoteChunk = 0
    try {
      if (dirty) this.#overlay(dirty, inode, off, end, base, jobs)
      else this.#stored(inode, off, end, base, jobs)
    } catch (error) {
      for (const load of this.#joined.splice(0)) load.leave()
      this.#held()?.end()
      throw error
    }
    if (ahead) this.#readAhead(inode, end, base)
    if (file && deadline === undefined) this.#fetchAhead(file, inode, off, end, base)
    const read = this.#begun(jobs, deadline ?? this.#host.timers.nowMs() + waitMs)
    const id = countsSolitude && this.#remoteChunk !== 0 && this.#host.chunks.identity(this.#remoteChunk)?.id
    if (id && read instanceof Reading) read.failIf(() => (this.#host.source?.aloneForMs?.(id) ?? 0) >= waitMs)
    return read
  }

  /**
   * All of a small file that lies in one piece on this device, good until the next call. Undefined: it is no such file, or
   * damaged; `start` has other copies and the errors.
   */
  whole(inode: Inode): Buffer | undefined {
    const { tree, store, sealer } = this.#host
    const { size } = inode
    if (size === 0 || size > DIRECT_BYTES || inode.pending) return undefined
    const e = tree.rows.extents(inode.ino, 0, size)[0]
    if (e?.off !== 0 || e.len !== size || e.clen !== size || e.seg <= 0 || !store.isHere(e.seg)) return undefined
    const views = (this.#wholeViews ??= new Views(Buffer.allocUnsafe(DIRECT_BYTES + sealedLength(DIRECT_BYTES))))
    const plain = views.of(0, size)
    const sealed = views.of(DIRECT_BYTES, sealedLength(size))
    try {
      store.readAround(e.seg, e.soff)
      store.readSync(e.seg, e.soff, sealed.length, sealed)
      sealer.openRange(e.h, size, sealed, 0, plain)
    } catch {
      return undefined
    }
    this.chunkUsed.emit(e.chunk)
    this.prefetcher.noteRead(inode, size, false)
    return plain
  }

  /** Returns the first bytes of a file without waiting or prefetching, or undefined if they cannot be read here. */
  peek(inode: Inode, length: number): Buffer | undefined {
    const end = Math.min(length, inode.size)
    const file = this.#files.find(inode.ino)
    if (this.#host.tree.rows.extents(inode.ino, 0, Math.min(end, file?.base ?? end)).some((e) => this.#isRemote(e))) return undefined
    const jobs: (Buffer | Promise<Buffer>)[] = []
    try {
      if (file) this.#overlay(file, inode, 0, end, file.base, jobs)
      else this.#stored(inode, 0, end, Infinity, jobs)
      return this.#joined.length === 0 ? Buffer.concat(jobs as Buffer[]) : undefined
    } catch {
      return undefined
    } finally {
      for (const load of this.#joined.splice(0)) load.leave()
      this.#held()?.end()
    }
  }

  #begun(jobs: (Buffer | Promise<Buffer>)[], deadline: number): Buffer[] | Reading {
    const holding = this.#held()
    if (this.#joined.length === 0) {
      holding?.end()
      return jobs as Buffer[]
    }
    const loads = this.#joined
    this.#joined = []
    return new Reading(jobs, loads, holding!, deadline, this.#host.timers)
  }

  /**
   * Sends bytes from `off` on to a socket, past the event loop: gives how many went. Fewer than `size`: what follows is not at rest on this
   * device, or the other end is slow. Nobody else may write to the socket meanwhile.
   */
  async send(inode: Inode, off: number, size: number, socket: number): Promise<number> {
    const { tree, store, chunks, sealer } = this.#host
    const to = Math.min(off + size, inode.size)
    const here: ReadExtent[] = []
    const paths = new Map<number, string>()
    let at = off
    for (const e of inode.pending ? [] : tree.rows.extents(inode.ino, off, to, SEND_EXTENTS.value)) {
      const path = paths.get(e.seg) ?? store.localPath(e.seg)
      if (e.off > at || path === undefined || chunks.bad.has(e.chunk) || sealer.keyOf(e.h) !== sealer.keyOf((here[0] ?? e).h)) break
      paths.set(e.seg, path)
      this.chunkUsed.emit(e.chunk)
      here.push(e)
      at = e.off + e.len
    }
    if (here.length === 0) return 0
    this.prefetcher.noteRead(inode, off === 0 ? Math.min(at, to) : 0, false)
    const segments = [...paths.keys()]
    const extents = packExtents(here.map((e) => ({ ...e, seg: segments.indexOf(e.seg) })), off, to)
    return sealer.entrust((key, ad) => sendExtents(socket, key, ad, extents, [...paths.values()]), here[0]!.h)
  }

  /** As `read`, of content that no file has any more: `extents` in order. */
  readThen(content: { size: number; extents: readonly Extent[] }, off: number, length: number): Buffer[] | Promise<Buffer[]> {
    const read = this.startThen(content, off, length)
    return read instanceof Reading ? read.done : read
  }

  /** As `start`, for `readThen`. */
  startThen({ size, extents }: { size: number; extents: readonly Extent[] }, off: number, length: number, waitMs = this.#host.readDeadlineMs): Buffer[] | Reading {
    const end = Math.min(off + length, size)
    const jobs: (Buffer | Promise<Buffer>)[] = []
    try {
      let at = off
      for (let i = firstEndingAfter(extents, off); at < end; i++) {
        const x = extents[i]
        const from = Math.max(at, Math.min(x?.off ?? end, end))
        if (from > at) jobs.push(zeros(from - at))
        at = from
        if (!x || from === end) break
        const to = Math.min(x.off + x.len, end)
        const row = this.#host.chunks.get(x.chunk)
        if (!row) throw fail('EIO', `chunk ${x.chunk} is no longer in the index`)
        jobs.push(this.#chunkRange({ ...x, clen: row.len, seg: row.seg, soff: row.off, h: row.h }, x.coff + from - x.off, x.coff + to - x.off))
        at = to
      }
    } catch (error) {
      for (const load of this.#joined.splice(0)) load.leave()
      this.#held()?.end()
      throw error
    }
    return this.#begun(jobs, this.#host.timers.nowMs() + waitMs)
  }

  /** Forgets plaintext (the chunk was found damaged, or dropped). */
  forget(chunk: number): void {
    ;(this.#unread.take(chunk) ?? this.#seen.take(chunk))?.release()
  }

  /** What is being fetched is given up. */
  close(): void {
    this.prefetcher.close()
    this.#loads.close()
  }

  /** Dirty ranges where there are any, the store between them. */
  #overlay(file: OpenFile, inode: Inode, off: number, end: number, base: number, out: (Buffer | Promise<Buffer>)[]): void {
    const { ranges } = file.dirty
    let at = off
    for (let i = file.dirty.at(off); at < end; i++) {
      const r = ranges[i]
      const stop = r ? Math.min(r.off, end) : end
      if (at < stop) this.#stored(inode, at, stop, base, out)
      if (!r || r.off >= end) return
      const from = Math.max(r.off, at)
      const to = Math.min(r.off + r.len, end)
      // A copy: the slab may be written or recycled before the reply is out.
      if (r.slab) out.push(Buffer.from(r.slab.bytes.subarray(r.pos + from - r.off, r.pos + to - r.off)))
      else out.push(zeros(to - from))
      at = to
    }
  }

  /** What the tree has of [off, end), holes as zeros. */
  #stored(inode: Inode, off: number, end: number, base: number, out: (Buffer | Promise<Buffer>)[]): void {
    let at = off
    const stop = Math.min(end, base)
    if (at < stop && inode.bytes > 0) {
      for (const e of this.#host.tree.rows.extents(inode.ino, off, stop)) {
        const from = Math.max(e.off, off)
        const to = Math.min(e.off + e.len, stop)
        if (from > at) out.push(zeros(from - at))
        out.push(this.#chunkRange(e, e.coff + from - e.off, e.coff + to - e.off))
        at = to
      }
    }
    if (at < end) out.push(zeros(end - at))
  }

  /** Plaintext bytes [from, to) of an extent's chunk. */
  #chunkRange(e: ReadExtent, from: number, to: number): Buffer | Promise<Buffer> {
    if (e.clen < 0) throw fail('EIO', `chunk ${e.chunk} is not in the index; run dfs fsck`)
    this.chunkUsed.emit(e.chunk)
    const whole = this.#unread.take(e.chunk) ?? this.#seen.take(e.chunk)
    if (whole) {
      this.#seen.put(e.chunk, whole)
      ;(this.#holding ??= new Holding()).add(whole)
      return whole.bytes.subarray(from, to)
    }
    const isLoading = this.#loads.find(e.chunk) !== undefined
    if (isLoading || e.seg === ELSEWHERE || (e.seg > 0 && !this.#host.store.isHere(e.seg)) || (to - from > DIRECT_BYTES && e.seg !== 0)) return this.#partOf(e, from, to)
    try {
      const bytes = this.#direct(e, from, to)
      if (to - from === e.clen && this.#isAgain(e.chunk)) this.#put(this.#seen, e.chunk, new Plain(bytes))
      return bytes
    } catch (error) {
      if (!this.#host.source) throw error
      return this.#partOf(e, from, to)
    }
  }

  /** Whether the chunk was read whole before, not long ago. */
  #isAgain(chunk: number): boolean {
    if (this.#readOnce.delete(chunk)) return true
    if (this.#readOnce.size >= READ_ONCE) this.#readOnce.clear()
    this.#readOnce.add(chunk)
    return false
  }

  #partOf(e: ReadExtent, from: number, to: number): Promise<Buffer> {
    const load = this.#loads.start(e, 'reader')
    this.#joined.push(load)
    if (e.seg === ELSEWHERE) this.#remoteChunk = e.chunk
    const holding = (this.#holding ??= new Holding())
    const part = load.bytes.then((plain) => {
      holding.add(plain)
      return plain.bytes.subarray(from, to)
    })
    // Where nobody waits, since another extent of the same read failed at once, it is no fault of the program.
    part.catch(() => {})
    return part
  }

  /** Reads and opens just the sealed pieces that hold [from, to), here. */
  #direct(e: ReadExtent, from: number, to: number): Buffer {
    const { sealer, store, chunks } = this.#host
    const p = pieceRange(e.clen, from, to)
    let sealed: Buffer
    if (e.seg === 0) {
      const data = chunks.inlineData(e.chunk)
      if (!data || data.length !== sealedLength(e.clen)) {
        chunks.bad.add(e.chunk)
        throw fail('EIO', `chunk ${e.chunk} is damaged; run dfs fsck`)
      }
      sealed = data.subarray(p.sealedOffset, p.sealedOffset + p.sealedLength)
    } else {
      if (this.#scratch.length < p.sealedLength) this.#scratch = Buffer.allocUnsafe(Math.max(p.sealedLength, 128 << 10))
      sealed = this.#scratch.subarray(0, p.sealedLength)
      store.readSync(e.seg, e.soff + p.sealedOffset, p.sealedLength, sealed)
    }
    const out = Buffer.allocUnsafe(p.plainBytes)
    try { sealer.openRange(e.h, e.clen, sealed, p.firstPiece, out) } catch (error) {
      if (isDamage(error)) chunks.bad.add(e.chunk)
      throw error
    }
    return out.subarray(from - p.plainOffset, to - p.plainOffset)
  }

  /** What the read that was laid out uses; the next one begins anew. */
  #held(): Holding | undefined {
    const holding = this.#holding
    this.#holding = undefined
    return holding
  }

  /** The cache releases it when it goes. */
  #keep(chunk: number, plain: Plain): void {
    this.forget(chunk)
    this.#put(this.#unread, chunk, plain)
  }

  #put(cache: PlainCache, chunk: number, plain: Plain): void {
    cache.put(chunk, plain)
    while (this.#unread.bytes > UNREAD_BYTES) this.#unread.oldest()!.release()
    while (this.#unread.bytes + this.#seen.bytes > CACHE_BYTES) (this.#seen.oldest() ?? this.#unread.oldest())!.release()
  }

  /** Starts loading what comes after `from`, up to a window that grows with the run. */
  #readAhead(inode: Inode, from: number, base: number): void {
    const file = this.#files.find(inode.ino)!
    const window = Math.min(AHEAD_BYTES, file.ahead * 4)
    const to = Math.min(from + window, inode.size, base)
    // Asked for in steps, not at each read.
    if (file.aheadTo >= to || (file.aheadTo > from && file.aheadTo < inode.size && to - file.aheadTo < window / 4)) return
    const start = file.aheadTo > from && file.aheadTo <= to ? file.aheadTo : from
    file.aheadTo = to
    let run: ReadExtent[] = []
    let runBytes = 0
    for (const e of this.#host.tree.rows.extents(inode.ino, start, to, AHEAD_EXTENTS.value)) {
      if (this.#isRemote(e)) {
        file.isRemote = true
        continue
      }
      if (e.seg === 0 || e.clen < 0 || this.#isAtHand(e)) continue
      const last = run[run.length - 1]
      if (last?.chunk === e.chunk) continue
      if (last && (runBytes + e.clen > RUN_BYTES || !follows(e, last))) {
        this.#loads.ahead(run)
        run = []
        runBytes = 0
        if (this.#loads.find(e.chunk)) continue
      }
      run.push(e)
      runBytes += e.clen
    }
    if (run.length > 0) this.#loads.ahead(run)
  }

  /** Tells the prefetcher of a read, and requests the content after it that is not on this device. */
  #fetchAhead(file: OpenFile, inode: Inode, off: number, end: number, base: number): void {
    const { prefetcher } = this
    const waits = this.#remoteChunk !== 0
    const runFrom = Math.min(off, end - file.ahead)
    const headBytes = prefetcher.noteRead(inode, runFrom === 0 ? end : 0, waits)
    if (runFrom > 0) file.remoteRuns ??= this.#remoteRuns.touch(inode.ino)
    if (!file.remoteRuns) {
      if (!waits && !file.isRemote) return
      file.remoteRuns = new RemoteRuns(runFrom, off, headBytes)
      if (inode.size > RUN_BYTES) this.#remoteRuns.set(inode.ino, file.remoteRuns)
    }
    const isJump = file.remoteRuns.read(off, end, prefetcher.mayGuess, (from, to) => this.#fetchRange(inode, from, Math.min(to, inode.size, base)))
    if (isJump && waits) prefetcher.noteJump(inode)
  }

  #fetchRange(inode: Inode, from: number, to: number): Ahead[] {
    const started: Ahead[] = []
    for (const e of from < to ? this.#host.tree.rows.extents(inode.ino, from, to, AHEAD_EXTENTS.value) : []) {
      if (!this.#isRemote(e) || this.#isAtHand(e)) continue
      const { chunk } = e
      this.#loads.start(e, 'ahead')
      started.push({ end: e.off + e.len, cancel: () => this.#loads.find(chunk)?.dropIfUnawaited() })
    }
    return started
  }

  /** Whether the chunk has to come from another device or a back end. */
  #isRemote(e: ReadExtent): boolean {
    return e.seg !== 0 && e.clen >= 0 && (e.seg === ELSEWHERE || !this.#host.store.isHere(e.seg) || this.#host.chunks.bad.has(e.chunk))
  }

  /** Whether the chunk is in memory, or on its way there. */
  #isAtHand({ chunk }: ReadExtent): boolean {
    return this.#unread.has(chunk) || this.#seen.has(chunk) || this.#loads.find(chunk) !== undefined
  }
}

/** Whether a chunk lies right behind another: a record's header between them, and perhaps the rest of a page. */
function follows(e: ReadExtent, last: ReadExtent): boolean {
  const gap = e.soff - (last.soff + sealedLength(last.clen))
  return e.seg === last.seg && gap >= 0 && gap < PAGE_BYTES + RECORD_BYTES
}

const ZEROS = Buffer.alloc(1 << 20)

function zeros(n: number): Buffer {
  return n <= ZEROS.length ? ZEROS.subarray(0, n) : Buffer.alloc(n)
}
