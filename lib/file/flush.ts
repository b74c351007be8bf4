/**
 * From dirty ranges to chunks in the store and ops in the tree.
 *
 *   take     the fresh ranges of some files, as they are now
 *   plan     long runs are cut by content; short ones of a file that lie together
 *            in memory are packed into one chunk
 *   cut      boundaries and keyed hashes (worker)
 *   look up  equal content that is known, or on its way, is not sealed again
 *   seal     (worker)
 *   append   to a segment, then fdatasync
 *   apply    one content op a file, in the order in which the file's flushes were taken
 *
 * Order: an extent enters the transaction only when its chunk is
 * durable, so that a commit never waits for bulk data. Small content that a
 * program waits for takes `inline` instead: sealed here, kept in the index,
 * durable with the commit itself.
 */
import { fail, isDfsError, NO_MAJORITY, type DfsErrorCode } from '../errors.js'
import { knob } from '../knobs.js'
import { CLOSED } from '../log/facts.js'
import { writtenAt, type ContentOp, type Piece, type LocalChunk } from '../log/ops.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { ChunkSealer } from '../seal/chunk.js'
import { chunkId, sealedLength } from '../seal/chunk.js'
import type { CutChunk, SealPool } from '../seal/pool.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Outcome } from '../tree/tree.js'
import type { DirtyRange } from './dirty.js'
import { CALL_CONTENT_BYTES } from '../limits.js'
import { lowestHead } from '../store/segments/heads.js'
import { RECORD_BYTES } from '../store/segments/record.js'
import { pushed } from '../util/short-lists.js'
import type { OpenFile, FileFlush } from './file.js'
import { asError, lockLost, type Files, type Flusher } from './files.js'
import { checkReused, checkReusedNow } from './reused-chunks.js'
import { HeldChunks, type HeldChunk } from './held-chunks.js'
import { Lines, type LinesHost } from './lines.js'
import { gather, isAlike, joined, plan, type Run } from './runs.js'

/** Largest piece of an inline flush that is one chunk. */
const INLINE_CHUNK_BYTES = 256 << 10

/** Further files are found by the next search of the whole drive. */
const MAX_EDITED = knob('flush.MAX_EDITED', 10_000)

/** Jobs that hold sealed bytes at a time, up to a slab each: enough for the workers and the disk to be busy. */
const SEALING_JOBS = 4

/** Read when it is used. */
export interface FlushHost extends LinesHost {
  readonly chunks: ChunkTable
  readonly store: SegmentStore
  readonly pool: SealPool
  readonly sealer: ChunkSealer
  readonly files: Files
  /** `makeRoom`: the disk is full. Whether room was made, so that it is worth trying again. */
  readonly space: { makeRoom(): boolean }
  /** `isHeld`: no op has an outcome at once, since part of this device's log is on its way back, or a quorum decides. */
  readonly engine: { readonly isHeld: boolean; readonly rules: { readonly keepsWriteOrder: boolean; readonly mergesContent: boolean } }
  /** `touched`: the index has something that no op says. */
  readonly journal: { touched(): void }
  /** Applies and logs a content op. */
  readonly posix: { content(op: ContentOp): Outcome | Promise<Outcome> }
}

/** What is written in one go. */
interface Job {
  /** The first segment that it may write to. */
  readonly segment: number
  /** Programs were told that it fits: a full disk has blocks for it, and gives back the rest of what is kept should they not suffice. */
  readonly isPromised: boolean
  /** In `underway`: equal content waits for it until it can be found in the table. */
  readonly keys: number[]
}

interface Out { chunks: LocalChunk[]; pieces: Piece[] }

type Outs = Map<FileFlush, Out>

/** Chunks that one job seals, in order; there when `done` resolves. */
interface Sealing { readonly chunks: LocalChunk[]; readonly done: Promise<void> }

/** One of them. */
interface Underway { readonly by: Sealing; readonly index: number; readonly h: Buffer }

class Flush implements FileFlush {
  ranges: DirtyRange<FileFlush>[] = []
  readonly file: OpenFile
  readonly cut: number
  readonly size: number
  appendedAt: number | undefined
  again: number | undefined
  readonly journaledTo: number
  readonly mark: FileFlush['mark']
  isSubmitted = false
  isClosed: boolean
  hasOp = false
  /** Its content is in the tree by another way; what it makes is not used. */
  isOvertaken = false
  /** Why it failed, once it has ended. */
  error: Error | null = null
  /** Settles when it has ended. */
  ending: Promise<unknown> = Promise.resolve()

  constructor(file: OpenFile, mark: FileFlush['mark']) {
    this.file = file
    this.mark = mark
    this.cut = file.cut
    this.size = file.inode.size
    this.appendedAt = file.appendedAt
    this.journaledTo = file.journaledTo
    this.isClosed = file.isClosed
  }

  // Made when it is asked for: of most, nobody does.
  get done(): Promise<Error | null> { return this.ending.then(() => this.error) }
}

export class FlushEngine implements Flusher {
  readonly #host: FlushHost
  readonly #files: Files
  /** Chunks being sealed, by the first bits of their hashes, so that equal content under way is sealed once. */
  readonly #underway = new Map<number, Underway>()
  readonly #held = new HeldChunks()
  readonly #lines: Lines
  /** Numbers of chunks that a flush is about to name: gc leaves them alone. */
  readonly pinned: ReadonlyMap<number, number> = this.#held.pinned
  /** For others who are about to name chunks. */
  readonly held: Pick<HeldChunks, 'hold' | 'letGo'> = this.#held
  /** Files whose stored content was changed in part. They may be worth repacking. */
  readonly edited = new Set<number>()
  readonly #gate = new Gate(SEALING_JOBS)
  readonly #jobs = new Set<Job>()
  /** Told when one of them has ended. */
  readonly #waiting: (() => void)[] = []
  /** Whose op is being submitted: that may fill the batch, and end it. */
  #applying: FileFlush | undefined
  /** Set while flushes have not submitted their ops to the quorum yet, until the last has. */
  #submitting: Promise<void> | undefined

  constructor(host: FlushHost) {
    this.#host = host
    this.#files = host.files
    this.#lines = new Lines(host)
  }

  start(files: OpenFile[]): FileFlush[] {
    if (this.#host.engine.rules.keepsWriteOrder) return this.#startInOrder(files)
    const { appends } = this.#files
    if (appends?.file && files.includes(appends.file)) appends.submit()
    const flushes: Flush[] = []
    for (const file of files) {
      if (!file.isFresh) continue
      flushes.push(this.#take(file))
    }
    if (flushes.length === 0) return flushes
    const job = this.#begin(true)
    const outs = this.#write(flushes, job)
    const first: Flush[] = []
    const endings: Promise<unknown>[] = []
    for (const flush of flushes) {
      const before = predecessorOf(flush)
      if (!before) {
        first.push(flush)
        continue
      }
      flush.ending = this.#finish(flush, outs, before.done)
      endings.push(flush.ending)
    }
    if (first.length > 0) {
      const ending = this.#finishAll(first, outs)
      for (const flush of first) flush.ending = ending
      endings.push(ending)
    }
    void Promise.all(endings).then(() => this.#end(job))
    return flushes
  }

  /** Where a quorum decides: submits all that programs have written so far. Undefined: that is done. */
  submitWritten(): Promise<void> | undefined {
    this.#startInOrder([])
    return this.#submitting
  }

  /**
   * Where a quorum decides, other devices must not see a write without those that came before it. So a flush takes all
   * files, and their ops are submitted together, after those of the flush before.
   */
  #startInOrder(files: OpenFile[]): FileFlush[] {
    const all = new Set([...this.#files.freshFiles].filter((file) => !file.error && file.inode.nlink > 0))
    const flushes = [...files.reduce((set, file) => set.add(file), all)].filter((file) => file.isFresh).map((file) => this.#take(file))
    if (flushes.length === 0) return flushes
    const job = this.#begin(true)
    const bulk = new Set(flushes.filter((flush) => !isSmall(flush)))
    const before = new Map(flushes.map((flush) => [flush, predecessorOf(flush)]))
    // A flush builds on its predecessor. The quorum refuses two small ones only together; a larger one may fail alone.
    const awaited = [...before].flatMap(([flush, last]) => (last && (bulk.has(flush) || !last.isSubmitted) ? [last.done] : []))
    if (bulk.size === 0 && awaited.length === 0 && !this.#submitting) {
      for (const flush of flushes) flush.ending = this.#submit(flush)
    } else {
      const turn = Promise.allSettled([this.#write([...bulk], job), this.#submitting, ...awaited])
      for (const flush of flushes) {
        flush.ending = turn.then(([outs]) => {
          if (bulk.has(flush) && outs.status === 'rejected') return this.#conclude(flush, undefined, asError(outs.reason))
          return this.#submit(flush, outs.status === 'fulfilled' ? outs.value.get(flush) : undefined, before.get(flush)?.error)
        })
      }
      const submitting: Promise<void> = this.#submitting = turn.then(() => {
        if (this.#submitting === submitting) this.#submitting = undefined
      })
    }
    void Promise.all(flushes.map(({ ending }) => ending)).then(() => this.#end(job))
    return flushes
  }

  inline(file: OpenFile, limitBytes: number): boolean {
    if (file.flushes.length > 0 || file.dirty.freshBytes > limitBytes || this.#host.engine.isHeld) return false
    const flush = this.#take(file)
    try {
      this.#applyNow(flush)
      this.#files.ended(flush, null)
    } catch (e) {
      this.#files.ended(flush, asError(e))
      throw e
    }
    return true
  }

  /** Brings a small file into the tree now, which is fresh as a whole, or taken by one flush. For an engine that answers at once. */
  overtake(file: OpenFile): void {
    const flush = file.flushes[0] as Flush | undefined
    if (!flush) {
      if (!this.inline(file, Infinity)) throw new Error('invariant: content is still unflushed while the engine is held')
    } else if (flush !== this.#applying) {
      this.#applyNow(flush)
      flush.isOvertaken = true
    }
  }

  /** As `overtake`, for a file of any size. None of its flushes may have an op yet. */
  overtakeAll(file: OpenFile): void {
    if (file.flushes.length === 0) return file.isFresh ? this.overtake(file) : undefined
    this.start([file])
    for (const flush of (file.flushes as Flush[]).filter(({ isOvertaken }) => !isOvertaken)) {
      this.#applyNow(flush)
      flush.isOvertaken = true
      // Its op may have bypassed the log.
      if (flush.mark) this.#files.recorder?.intents.cover(flush.mark)
    }
  }

  #applyNow(flush: Flush): void {
    const outcome = this.#apply(flush, this.#sealRanges(flush))
    if (typeof outcome !== 'string') throw new Error('invariant: inline content with an asynchronous engine')
    if (outcome !== '' && outcome !== 'ENOENT') throw refusedWith(outcome)
  }

  /** Small content, sealed on this thread. */
  #sealRanges(flush: FileFlush): Out {
    const out: Out = { chunks: [], pieces: [] }
    for (const range of joined(flush.ranges)) {
      if (range.parts === null) {
        out.pieces.push({ off: range.off, len: range.len, chunk: -1, coff: 0 })
        continue
      }
      for (let at = 0; at < range.len; at += INLINE_CHUNK_BYTES) {
        const len = Math.min(INLINE_CHUNK_BYTES, range.len - at)
        const plain = gather(range.parts, at, len)
        out.pieces.push({ off: range.off + at, len, chunk: out.chunks.length, coff: 0 })
        out.chunks.push(this.sealInline(plain))
      }
    }
    return out
  }

  /** Until the function given is called, gc leaves segments alone that are written to from now on. */
  guard(): () => void {
    const job = this.#begin(false)
    return () => this.#end(job)
  }

  /** Resolves when nothing under way may have written to segment `last` or one before it. */
  async passed(last: number): Promise<void> {
    while (this.firstSegment() <= last) await new Promise<void>((resolve) => { this.#waiting.push(resolve) })
  }

  /** Number of the first segment that a flush under way may have written to. */
  firstSegment(): number {
    let first = Infinity
    for (const job of this.#jobs) first = Math.min(first, job.segment)
    return first
  }

  // --- steps --------------------------------------------------------------

  #begin(isPromised: boolean): Job {
    const job = { segment: lowestHead(this.#host.store), isPromised, keys: [] }
    this.#jobs.add(job)
    return job
  }

  #end(job: Job): void {
    this.#jobs.delete(job)
    this.#forget(job)
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  /** Nobody waits for what it seals. */
  #forget(job: Job): void {
    for (const k of job.keys.splice(0)) this.#underway.delete(k)
  }

  #take(file: OpenFile): Flush {
    const flush = new Flush(file, this.#files.recorder?.intents.mark(file.inode.ino))
    flush.ranges = file.dirty.claim(flush)
    file.flushes = pushed(file.flushes, flush)
    this.#files.taken(file)
    return flush
  }

  /** Flushes that wait for no other of their files: thousands of small files, in one turn and without a promise for each. */
  async #finishAll(flushes: Flush[], making: Promise<Outs>): Promise<void> {
    let outs: Outs
    try {
      outs = await making
    } catch (e) {
      for (const flush of flushes) this.#conclude(flush, undefined, asError(e))
      return
    }
    const waits: Promise<void>[] = []
    if (!this.#host.engine.isHeld) this.#number(flushes, outs)
    for (const flush of flushes) {
      const out = outs.get(flush)!
      let outcome: Outcome | Error | Promise<Outcome>
      try { outcome = this.#apply(flush, out) } catch (e) { outcome = asError(e) }
      if (outcome instanceof Promise) {
        waits.push(outcome.catch(asError).then((o) => this.#conclude(flush, out, o)))
        continue
      }
      // A later op may take such a chunk as known, and the redo file would not say where it lies.
      if (outcome !== '' && out.chunks.some((c) => c.num > 0 && c.seg > 0)) this.#host.journal.touched()
      this.#conclude(flush, out, outcome)
    }
    await Promise.all(waits)
  }

  /** Gives rows to the new chunks of many files at once. Those that stay without a number get theirs from their ops, or their errors. */
  #number(flushes: Flush[], outs: Outs): void {
    const chunks: LocalChunk[] = []
    for (const flush of flushes) {
      if (!flush.isOvertaken && flush.file.inode.nlink > 0) for (const chunk of outs.get(flush)!.chunks) chunks.push(chunk)
    }
    try { this.#host.chunks.addMany(chunks) } catch { /* as said */ }
  }

  async #finish(flush: Flush, making: Promise<Outs>, before: Promise<Error | null>): Promise<void> {
    let out: Out | undefined
    let outcome: Outcome | Error
    try {
      out = (await making).get(flush)!
      // A flush whose predecessor failed fails too: its ops would build on what is not there.
      outcome = await before ?? await this.#apply(flush, out)
    } catch (e) {
      outcome = asError(e)
    }
    this.#conclude(flush, out, outcome)
  }

  /** Its op has an outcome, or there is none. `out`: undefined if its content could not be kept. */
  #conclude(flush: Flush, out: Out | undefined, outcome: Outcome | Error): void {
    if (flush.isOvertaken) outcome = ''
    if (typeof outcome !== 'string') flush.error = outcome
    else if (outcome !== '' && outcome !== 'ENOENT') flush.error = refusedWith(outcome)
    if (out) for (const c of out.chunks) this.#held.letGo(c)
    this.#files.ended(flush, flush.error)
  }

  /**
   * The op is with the engine before this returns. `out`: the chunks of content that is not small. `failure`: of the
   * predecessor. After small content, a program that names the file or lets go of a lock on it need not wait for more.
   */
  async #submit(flush: Flush, out?: Out, failure?: Error | null): Promise<void> {
    let outcome: Outcome | Error
    try {
      if (failure || flush.file.isFenced) throw failure ?? lockLost()
      const isSealed = out !== undefined
      out ??= this.#sealRanges(flush)
      if (!isSealed) for (const c of out.chunks) this.#held.hold(c)
      const submitted = this.#apply(flush, out)
      flush.isSubmitted = !isSealed
      outcome = await submitted
    } catch (e) {
      outcome = asError(e)
    }
    this.#conclude(flush, out, outcome)
  }

  /** ENOENT where the file is gone meanwhile: then nobody misses its bytes. */
  #apply(flush: Flush, out: Out): Outcome | Promise<Outcome> {
    if (flush.isOvertaken) return ''
    const { inode } = flush.file
    if (out.pieces.length > 1) out.pieces.sort((a, b) => a.off - b.off)
    if (inode.bytes > 0 && flush.cut > 0 && this.edited.size < MAX_EDITED.value) this.edited.add(inode.ino)
    const isAppended = flush.appendedAt !== undefined
    // It may have moved since.
    const start = isAppended ? flush.ranges[0]!.off : 0
    if (isAppended) for (const p of out.pieces) p.off -= start
    let op: ContentOp = {
      type: 'content',
      ino: inode.ino,
      base: inode.version,
      cut: isAppended ? Infinity : flush.cut,
      size: flush.size - start,
      chunks: out.chunks,
      pieces: out.pieces,
      // As they are now: a utimens that came after the write must not be undone by its flush.
      mtime: { sec: inode.mtime, nsec: inode.mtimeNs },
      ctime: { sec: inode.ctime, nsec: inode.ctimeNs },
      isFlush: true,
      mark: flush.mark,
    }
    flush.hasOp = true
    if (flush.isClosed) op.facts = CLOSED
    if (isAppended) op = this.#asAppend(op, flush)
    if (flush.journaledTo) op.covers = flush.journaledTo
    const outer = this.#applying
    this.#applying = flush
    try {
      return this.#host.posix.content(op)
    } finally {
      this.#applying = outer
    }
  }

  /** Lines merge with the appends of other devices. Other data is written at the end that the file has here. */
  #asAppend(op: ContentOp, flush: Flush): ContentOp {
    const { engine } = this.#host
    const { inode } = flush.file
    const end = (inode.pending ?? inode).size
    op.appends = true
    // A quorum orders all appends as one file system would.
    if (!engine.rules.mergesContent || this.#lines.areIn(flush, end)) return op
    // While the log is held, the end is not known yet (replica/local-log.ts).
    return { ...(engine.isHeld ? op : writtenAt(op, end)), isRaw: true }
  }

  /** Makes chunks of all ranges and brings them to the disk. */
  async #write(flushes: FileFlush[], job: Job): Promise<Outs> {
    for (;;) {
      try {
        return await this.#attempt(flushes, job)
      } catch (e) {
        if (!job.isPromised || !isDfsError(e, 'ENOSPC') || !this.#host.space.makeRoom()) throw e
        this.#forget(job)
      }
    }
  }

  async #attempt(flushes: FileFlush[], job: Job): Promise<Outs> {
    const outs = new Map<FileFlush, Out>(flushes.map((f) => [f, { chunks: [], pieces: [] }]))
    const runs = plan(flushes, (flush) => outs.get(flush)!.pieces)
    if (runs.length === 0) return outs
    const groups: Run[][] = []
    for (const run of runs) {
      // Most are like the one before.
      const last = groups[groups.length - 1]
      const group = last && isAlike(last[0]!, run) ? last : groups.find((g) => isAlike(g[0]!, run))
      if (group) group.push(run)
      else groups.push([run])
    }
    // All of them end before a failure is told: a second attempt must not meet the first.
    try {
      for (const r of await Promise.allSettled(groups.map((g) => this.#group(g, outs, job)))) if (r.status === 'rejected') throw r.reason
      await this.#host.store.sync()
    } catch (e) {
      for (const { chunks } of outs.values()) for (const c of chunks) this.#held.letGo(c)
      throw e
    }
    return outs
  }

  /** Runs of one slab that are cut alike. */
  async #group(runs: Run[], outs: Outs, job: Job): Promise<void> {
    // Until those in `outs` are.
    const held: LocalChunk[] = []
    let isOver = false
    const hold = (c: LocalChunk) => {
      if (isOver) return
      this.#held.hold(c)
      held.push(c)
    }
    try {
      await this.#chunks(runs, outs, job, hold)
    } finally {
      isOver = true
      for (const c of held) this.#held.letGo(c)
    }
  }

  /** `hold`: what is found, or sealed, stays until the group is over. */
  async #chunks(runs: Run[], outs: Outs, job: Job, hold: (c: LocalChunk) => void): Promise<void> {
    const arena = runs[0]!.slab.memory
    const { chunks: table, pool, store } = this.#host
    const cuts = await pool.cut({ arena, runs: runs.map((r) => ({ start: r.pos, length: r.len })), average: runs[0]!.cut })
    table.expect(cuts)
    const checking = checkReused(this.#host, cuts)
    if (checking) await checking
    const done = new Array<LocalChunk>(cuts.length)
    const fresh: CutChunk[] = []
    let settle = () => {}
    let refuse: (e: Error) => void = () => {}
    const own: Sealing = { chunks: [], done: new Promise((resolve, reject) => { [settle, refuse] = [resolve, reject] }) }
    own.done.catch(() => {})
    /** Of those that are being sealed, by their places in `done`. */
    const awaited = new Array<Underway | undefined>(cuts.length)
    const others = new Set<Sealing>()
    for (let at = 0; at < cuts.length; at++) {
      const c = cuts[at]!
      const num = table.findByHash(c.h)
      if (num > 0 && table.isThere(num, store)) {
        const known = table.identity(num)!
        const chunk: HeldChunk = { id: known.id, h: known.h, len: known.len, num, seg: 0, off: 0, holds: 0, pin: 0 }
        hold(chunk)
        done[at] = chunk
        continue
      }
      const key = c.h.readInt32LE(0)
      const known = this.#underway.get(key)
      const sealing = known?.h.equals(c.h) ? known : { by: own, index: fresh.push(c) - 1, h: c.h }
      if (!known) {
        this.#underway.set(key, sealing)
        job.keys.push(key)
      }
      awaited[at] = sealing
      if (sealing.by === own) continue
      others.add(sealing.by)
      // Whoever seals it may be done with it before we are.
      sealing.by.done.then(() => hold(sealing.by.chunks[sealing.index]!), () => {})
    }
    if (fresh.length) {
      await this.#gate.enter()
      let release = () => {}
      try {
        const sealing = await pool.seal({ arena, chunks: fresh, gap: RECORD_BYTES })
        const { sealed, block, chunks } = sealing
        release = sealing.release
        const records = chunks.map((c, i) => ({
          id: c.id, plainLength: fresh[i]!.length, sealed: sealed.subarray(c.offset, c.offset + c.length),
        }))
        const places = await store.append(block ? { bytes: block, records } : records, job.isPromised)
        for (let i = 0; i < fresh.length; i++) {
          const { h, length: len } = fresh[i]!
          const chunk: HeldChunk = { id: chunks[i]!.id, h, len, num: 0, seg: places[i]!.segment, off: places[i]!.offset, holds: 0, pin: 0 }
          own.chunks.push(chunk)
          hold(chunk)
        }
        settle()
      } catch (e) {
        refuse(asError(e))
        throw e
      } finally {
        release()
        this.#gate.leave()
      }
    }
    if (others.size > 0) await Promise.all([...others].map((by) => by.done))
    awaited.forEach((sealing, at) => { if (sealing) done[at] = sealing.by.chunks[sealing.index]! })
    let i = 0
    for (const run of runs) {
      let part = 0
      for (let at = run.pos; at < run.pos + run.len; i++) {
        const length = cuts[i]!.length
        while (run.parts[part]!.pos + run.parts[part]!.len <= at) part++
        for (let p = part; p < run.parts.length && run.parts[p]!.pos < at + length; p++) {
          const { flush, off, pos, len } = run.parts[p]!
          const from = Math.max(pos, at)
          const to = Math.min(pos + len, at + length)
          const out = outs.get(flush)!
          const chunk = done[i]!
          if (out.chunks.at(-1) !== chunk) {
            out.chunks = pushed(out.chunks, chunk)
            this.#held.hold(chunk)
          }
          out.pieces = pushed(out.pieces, { off: off + (from - pos), len: to - from, chunk: out.chunks.length - 1, coff: from - at })
        }
        at += length
      }
    }
  }

  /** As a chunk that is kept in the index, unless it is known. */
  sealInline(plain: Buffer): LocalChunk {
    const { sealer, chunks } = this.#host
    const h = sealer.contentHash(plain)
    const num = chunks.findByHash(h)
    checkReusedNow(this.#host, num)
    const known = num > 0 && chunks.isThere(num, this.#host.store) ? { ...chunks.identity(num)!, num, seg: 0, off: 0 } : undefined
    if (known && !this.#host.engine.rules.keepsWriteOrder) return known
    const data = Buffer.allocUnsafe(sealedLength(plain.length))
    sealer.seal(plain, h, data)
    // Others may not have it any more.
    if (known) return chunkId(data).equals(known.id) ? { ...known, data } : known
    return { id: chunkId(data), h, len: plain.length, num: 0, seg: 0, off: 0, data }
  }
}

/** Whether its content travels in the call to a quorum. */
function isSmall(flush: FileFlush): boolean { return flush.ranges.reduce((n, r) => n + (r.slab ? r.len : 0), 0) <= CALL_CONTENT_BYTES }

/** Of a flush that was just taken. */
function predecessorOf({ file }: Flush): Flush | undefined { return file.flushes.at(-2) as Flush | undefined }

function refusedWith(outcome: DfsErrorCode): Error { return fail(outcome, outcome === 'EROFS' ? NO_MAJORITY : 'the write was rejected') }

/** Lets so many in at a time; the others wait in line. */
class Gate {
  #free: number
  readonly #line: (() => void)[] = []

  constructor(places: number) {
    this.#free = places
  }

  async enter(): Promise<void> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>((go) => { this.#line.push(go) })
  }

  leave(): void {
    const next = this.#line.shift()
    if (next) next()
    else this.#free++
  }
}
