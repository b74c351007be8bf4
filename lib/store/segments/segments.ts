/**
 * Sealed chunks on a disk: append-only segment files. docs/internals/formats.md, "Segment file". This is how they are written; open.ts
 * opens them, and stored-segments.ts reads them.
 *
 * Two heads: small batches go to one segment through the page cache, bulk to
 * another past it (O_DIRECT): copying into the page cache and writing it back
 * costs more than all sealing. Neither waits for the other, and the sync of a
 * small write does not wait for a bulk stream's segment to be written first. A
 * segment has one way of being written while it is a head; where the file system
 * refuses direct I/O, both go through the page cache. A third head is made of
 * blocks kept back (space.ts), for what was promised and finds the disk full.
 *
 * Owns: one descriptor for each segment with unsynced bytes, the heads', and up to
 * OPEN_SEGMENTS for reading. The directory belongs to one process (lock.ts).
 *
 * Invariants
 * - `size` of a segment is the end of its last complete record, and of the zeros
 *   that fill up its page; the file is longer only while a batch is being written,
 *   and that of the third head, which has its full length from the start.
 * - What append gave a place for is durable once a sync() that was called after
 *   it has resolved.
 * - After a failed sync nothing is written any more: the kernel may have dropped
 *   the dirty pages, and a second fdatasync would report success (fsyncgate).
 */
import { closeSync, constants, existsSync, fdatasync, fstatSync, fsync, ftruncateSync } from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { codeOf, DfsError, fail, isDfsError } from '../../errors.js'
import { BULK_BATCH_BYTES, MAX_BATCH_BYTES, SEGMENT_BYTES, WRITEBACK_BYTES } from '../../limits.js'
import { BlockPool, pageEnd } from '../../util/block-pool.js'
import { fsyncPath } from '../../util/fsync-path.js'
import { bytesOf, checkRecord, gather, type RecordRun, type SegmentRecord } from './batch.js'
import { writeMark } from './mark.js'
import { openSegmentFiles, type CutTail } from './open.js'
import { HEADER_BYTES, RECORD_BYTES, recordHeader, segmentHeader } from './record.js'
import { segmentOf, type Segment } from './segment.js'
import { StoredSegments } from './stored-segments.js'
import { asFull, writeAll, writeAllSync } from './write.js'
import { Signal } from '../../util/signal.js'
import { mkdirSync, openSync, unlinkSync } from '../../util/store-fs.js'

const HEADS = ['small', 'bulk', 'kept'] as const
const fdatasyncAsync = promisify(fdatasync)
const fsyncAsync = promisify(fsync)

/** Where sealed bytes lie: the segment's number (from 1) and the offset of the sealed bytes in its file. */
export interface Place { segment: number; offset: number }

export interface SegmentOptions {
  /** 32 bytes. A segment of another drive is refused. */
  driveId: Buffer
  /** Starts writeback of a range without waiting (sync_file_range); default: an early fdatasync in the thread pool. */
  startWriteback?: (fd: number, offset: number, length: number) => void
  /** Bytes after which a segment is full; less on a small disk. */
  segmentBytes?: number
  /** False: everything through the page cache. For tests. */
  isDirect?: boolean
  /** Bytes of the segments that a back end has, by number; their files may be here, too. Nothing is appended to them. */
  stored?: ReadonlyMap<number, number>
}

/** Blocks kept back: makes a file `path` of them, open for writing, as long as it says. Undefined: there are none left. */
export interface KeptBlocks { didNotFit?(): void; handOver(path: string): { fd: number; bytes: number } | undefined }

type Head = 'small' | 'bulk' | 'kept'
interface Undo { segment: Segment; size: number }

export class SegmentStore extends StoredSegments {
  /** Tails that open() cut. Bytes that no index row names, unless the disk lost what it had promised. */
  readonly cut: readonly CutTail[]
  /** Segments whose header is damaged while records in it are intact: they are read, and not appended to. */
  readonly damaged: readonly number[]
  /** As OpenedSegments.mayHaveLostSome. */
  readonly mayHaveLostSome: boolean
  readonly #driveId: Buffer
  readonly #standardBytes: number
  #limit: number
  readonly #startWriteback: SegmentOptions['startWriteback']
  readonly #heads: Partial<Record<Head, Segment>> = {}
  #nextNumber: number
  #dirFd: number
  #dirDirty = false
  #isDirect: boolean
  /** Where batches that lie scattered are gathered for a direct write. */
  readonly #staging = new BlockPool(MAX_BATCH_BYTES, 1)
  /** The appends to each head, one after another. */
  readonly #chains: Record<Head, Promise<unknown>> = { small: Promise.resolve(), bulk: Promise.resolve(), kept: Promise.resolve() }
  /** Segments that a batch is being written to. */
  readonly #inFlight = new Set<Segment>()
  #writebackFrom = 0
  /** The early fdatasync of bulk, where one runs. */
  #writingBack: Promise<void> | undefined
  /** Descriptors that a sync may still be using; closed when none runs. */
  readonly #retired: Segment[] = []
  #syncing: Promise<void> | undefined
  #syncNext: Promise<void> | undefined
  #stopped: DfsError | undefined
  #closed = false

  private constructor(dir: string, options: SegmentOptions) {
    super(dir)
    this.#driveId = options.driveId
    this.#limit = this.#standardBytes = options.segmentBytes ?? SEGMENT_BYTES
    this.#startWriteback = options.startWriteback
    this.#isDirect = options.isDirect ?? true
    const { segments, appendable, nextNumber, cut, damaged, mayHaveLostSome } = openSegmentFiles({ dir, driveId: options.driveId, pathOf: (segment) => this.pathOf(segment), limitBytes: this.#limit, stored: options.stored ?? new Map() })
    for (const segment of segments) this.segments.set(segment.number, segment)
    this.#nextNumber = nextNumber
    this.cut = cut
    this.damaged = damaged
    this.mayHaveLostSome = mayHaveLostSome
    this.#dirFd = openSync(dir, constants.O_RDONLY | constants.O_DIRECTORY)
    try {
      this.#openHeads(appendable)
    } catch (e) {
      this.#closeAll()
      throw e
    }
  }

  /**
   * Opens (or makes) the segments in `dir`, cutting torn tails (see `cut`).
   * STORE_NEWER for segments of a later format, STORE_DAMAGED for a foreign one.
   */
  static open(dir: string, options: SegmentOptions): SegmentStore {
    if (mkdirSync(dir, { recursive: true, mode: 0o700 }) !== undefined) fsyncPath(dirname(dir))
    return new SegmentStore(dir, options)
  }

  #openHeads(appendable: Segment[]): void {
    for (const [i, head] of (['small', 'bulk'] as const).entries()) {
      const segment = appendable[i]
      if (!segment) continue
      segment.fd = openSync(this.pathOf(segment.number), 'r+')
      if (head === 'bulk') this.#makeDirect(segment)
      this.#heads[head] = segment
    }
  }

  /** Bytes after which a segment is full, of those that are made from here on: no more than the disk allows. Infinity: that. */
  set segmentBytes(bytes: number) { this.#limit = Math.min(bytes, this.#standardBytes) }

  /** Bytes that wait to be written and were not promised: the disk does not show yet that they take its space. */
  appendingBytes = 0

  /** For what was promised. */
  keptBlocks: KeptBlocks | null = null

  /** A segment's file is about to be removed: who has it open holds its space. */
  readonly segmentRemoved = new Signal()

  /** Called once, when the store stops. */
  readonly failed = new Signal<[why: DfsError]>()

  /** Set after a failed write or sync: the reason. Reading still works. */
  get stopped(): DfsError | undefined { return this.#stopped }

  /** Whether it is never written to again, and durable. */
  isComplete(segment: number): boolean {
    const s = this.segments.get(segment)
    return s !== undefined && s.synced === s.size && !this.isHead(segment) && !this.#inFlight.has(s)
  }

  /** Removes the file of a complete segment that a back end has; false: it is in use. */
  letGo(segment: number): boolean {
    const s = this.segments.get(segment)
    if (!s?.isHere || s.lent > 0 || !this.isComplete(segment)) return false
    s.isHere = false
    this.#closeFile(s)
    this.placeChanged.emit(segment, undefined)
    return true
  }

  /** Whether appends still go there: such a segment is not for compaction. */
  isHead(segment: number): boolean {
    return HEADS.some((head) => this.#heads[head]?.number === segment)
  }

  /** Whether there are bytes that no sync has covered yet. */
  get isDirty(): boolean {
    if (this.#dirDirty) return true
    for (const s of this.segments.values()) if (s.synced < s.size) return true
    return false
  }

  /**
   * Writes a batch through the thread pool, and gives the place of each record's sealed bytes; a run without a copy where it
   * is bulk. Not durable before sync(). Bulk batches, and small ones, land in the order of the calls. The buffers must not
   * change until it resolves. `isPromised`: there is `keptBlocks` for it where there is no room else.
   * ENOSPC leaves nothing of the batch behind; STORE_STOPPED after an earlier failure.
   */
  async append(batch: SegmentRecord[] | RecordRun, isPromised = false): Promise<Place[]> {
    this.#mustRun()
    const records = Array.isArray(batch) ? batch : batch.records
    records.forEach(checkRecord)
    const bytes = bytesOf(records)
    if (!isPromised) this.appendingBytes += bytes
    try {
      return await (this.#isBulk(bytes) ? this.#appendBulk(batch) : this.#queue('small', () => this.#appendRecords('small', records)))
    } catch (e) {
      if (isDfsError(e, 'ENOSPC') && !this.#closed) this.keptBlocks?.didNotFit?.()
      if (!isPromised || !isDfsError(e, 'ENOSPC') || !this.keptBlocks || this.#closed) throw e
      return this.#queue('kept', () => this.#appendRecords('kept', records))
    } finally {
      if (!isPromised) this.appendingBytes -= bytes
    }
  }

  #appendBulk(batch: SegmentRecord[] | RecordRun): Promise<Place[]> {
    return this.#queue('bulk', async () => {
      if (!Array.isArray(batch)) return this.#isDirect ? this.#appendDirect(batch) : this.#appendRecords('bulk', batch.records)
      const block = this.#isDirect ? this.#staging.take() : undefined
      if (!block) return this.#appendRecords('bulk', batch)
      try {
        return await this.#appendDirect(gather(block.bytes, batch))
      } finally {
        this.#staging.release(block)
      }
    })
  }

  /** No more is appended to the segments that are written to now; gives their numbers. What is on its way there gets there first, and all is durable. */
  async sealHeads(): Promise<number[]> {
    this.#mustRun()
    const sealed: number[] = []
    // All at one moment, when nothing is being written: so that all that comes has higher numbers.
    let go!: (none: Place[]) => void
    const all = new Promise<Place[]>((resolve) => (go = resolve))
    let ready = 0
    const turn = (): Promise<Place[]> => {
      if (++ready === HEADS.length) {
        for (const head of HEADS) {
          const segment = this.#heads[head]
          if (!segment) continue
          sealed.push(segment.number)
          this.#cutKept(segment)
          delete this.#heads[head]
        }
        go([])
      }
      return all
    }
    await Promise.all(HEADS.map((head) => this.#queue(head, turn)))
    await this.sync()
    return sealed
  }

  /** There is room again: what the third head has not used of its blocks goes back to the disk. */
  async endKept(): Promise<void> {
    if (!this.#heads.kept) return
    await this.#queue('kept', async () => {
      if (this.#heads.kept) this.#cutKept(this.#heads.kept)
      delete this.#heads.kept
      return []
    })
    this.#closeIdle()
  }

  /**
   * Makes everything durable whose append has returned or resolved before this call. Off the loop; concurrent callers share
   * syncs. STORE_STOPPED when the disk refuses, now and for ever after.
   */
  sync(): Promise<void> {
    if (this.#stopped) return Promise.reject(this.#stopped)
    if (!this.#syncing) {
      this.#syncing = this.#syncOnce().finally(() => {
        this.#syncing = undefined
        this.#closeIdle()
      })
      return this.#syncing
    }
    // The running sync may have begun before the caller's append: it is covered by the next one.
    this.#syncNext ??= this.#syncing.catch(() => undefined).then(() => {
      this.#syncNext = undefined
      return this.sync()
    })
    return this.#syncNext
  }

  /** Deletes a segment file. A head is closed first. The caller has made sure that no index row needs it. */
  remove(segment: number): void {
    const s = this.segments.get(segment)
    if (!s) return
    if (this.#inFlight.has(s)) throw fail('EBUSY', `segment ${segment} is being written`)
    for (const head of HEADS) if (this.#heads[head] === s) delete this.#heads[head]
    this.segments.delete(segment)
    this.elsewhere?.removed(segment)
    if (s.isHere) this.#closeFile(s)
  }

  #closeFile(s: Segment): void {
    this.segmentRemoved.emit()
    this.readers.forget(s.number)
    this.#retired.push({ ...s })
    s.fd = -1
    this.#closeIdle()
    try {
      unlinkSync(this.pathOf(s.number))
    } catch (e) {
      if (codeOf(e) !== 'ENOENT') throw fail('EIO', `cannot remove segment ${s.number} (${codeOf(e)})`, e)
    }
  }

  /** Waits for what runs, syncs, closes. May be called twice. */
  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    await Promise.all(Object.values(this.#chains))
    try {
      if (!this.#stopped) {
        if (this.#heads.kept) this.#cutKept(this.#heads.kept)
        await this.sync()
        writeMark(this.dir, this.usage())
      }
    } finally {
      await this.#writingBack
      this.#closeAll()
    }
  }

  // --- appending ---

  /** Whether a batch goes to the bulk head. One that is large for a segment (on a small disk) must be split, which a direct write cannot. */
  #isBulk(bytes: number): boolean {
    return bytes >= BULK_BATCH_BYTES && !(this.#isDirect && bytes > Math.min(this.#limit / 2, MAX_BATCH_BYTES))
  }

  #queue(head: Head, work: () => Promise<Place[]>): Promise<Place[]> {
    const done = this.#chains[head].then(work)
    this.#chains[head] = done.catch(() => undefined)
    return done
  }

  /** Through the page cache. */
  async #appendRecords(head: Head, records: SegmentRecord[]): Promise<Place[]> {
    this.#mustRun(true)
    const places: Place[] = []
    const undo: Undo[] = []
    try {
      for (let i = 0; i < records.length;) {
        const segment = this.#headFor(head, RECORD_BYTES + records[i]!.sealed.length)
        if (segment.isDirect) this.#makeBuffered(segment)
        this.#inFlight.add(segment)
        const batch = this.#plan(segment, records, i, places)
        undo.push({ segment, size: segment.size })
        await writeAll(segment.fd, batch.buffers, segment.size)
        segment.size = batch.end
        i = batch.next
        if (head === 'bulk') this.#pushOut(segment)
      }
      return places
    } catch (e) {
      throw this.#undo(undo, e)
    } finally {
      for (const { segment } of undo) this.#inFlight.delete(segment)
    }
  }

  /** Past the page cache, from a page on, in whole pages. */
  async #appendDirect(run: RecordRun): Promise<Place[]> {
    this.#mustRun(true)
    const used = bytesOf(run.records)
    const length = pageEnd(used)
    const undo: Undo[] = []
    try {
      const segment = this.#headFor('bulk', length)
      if (!segment.isDirect) return await this.#appendRecords('bulk', run.records)
      undo.push({ segment, size: segment.size })
      this.#inFlight.add(segment)
      const start = pageEnd(segment.size)
      const places = run.records.map((r) => {
        const at = r.sealed.byteOffset - run.bytes.byteOffset
        recordHeader(segment.number, start + at - RECORD_BYTES, r, run.bytes, at - RECORD_BYTES)
        return { segment: segment.number, offset: start + at }
      })
      run.bytes.fill(0, used, length)
      await this.#writeDirect(segment, run.bytes.subarray(0, length), start)
      segment.size = start + length
      return places
    } catch (e) {
      throw this.#undo(undo, e)
    } finally {
      for (const { segment } of undo) this.#inFlight.delete(segment)
    }
  }

  async #writeDirect(segment: Segment, bytes: Buffer, at: number): Promise<void> {
    try {
      await writeAll(segment.fd, [bytes], at)
    } catch (e) {
      if (codeOf(e) !== 'EINVAL') throw e
      // A file system that takes the flag and then not the write.
      this.#makeBuffered(segment)
      await writeAll(segment.fd, [bytes], at)
    }
  }

  /** The segment of this head, a new one if `bytes` do not fit. */
  #headFor(head: Head, bytes: number): Segment {
    const segment = this.#heads[head]
    if (segment && (segment.isDirect ? pageEnd(segment.size) : segment.size) + bytes <= this.#limitOf(segment) && !this.#isDeleted(segment)) return segment
    const made = head === 'kept' ? this.#adopt() : this.#create()
    if (segment) this.#cutKept(segment)
    if (head === 'bulk') this.#makeDirect(made)
    delete this.#heads[head]
    this.#heads[head] = made
    if (made.size + bytes > this.#limitOf(made) && made.kept > 0) throw fail('ENOSPC', 'the disk that holds the store is full, and the reserved space is not enough')
    this.#closeIdle()
    if (head === 'bulk') this.#writebackFrom = HEADER_BYTES
    return made
  }

  /** Whether another program has deleted the file of a head, so that new data would be lost with its descriptor. */
  #isDeleted({ fd, number }: Segment): boolean { return fstatSync(fd).nlink === 0 && !existsSync(this.pathOf(number)) }

  /** From here on it is written past the page cache, where the file system has that. */
  #makeDirect(segment: Segment): void {
    if (!this.#isDirect || constants.O_DIRECT === undefined) return
    try {
      const fd = openSync(this.pathOf(segment.number), constants.O_RDWR | constants.O_DIRECT)
      closeSync(segment.fd)
      segment.fd = fd
      segment.isDirect = true
    } catch (e) {
      if (codeOf(e) === 'EINVAL') this.#isDirect = false
    }
  }

  /** Direct I/O is of no use here. */
  #makeBuffered(segment: Segment): void {
    this.#isDirect = false
    const fd = openSync(this.pathOf(segment.number), 'r+')
    // A sync may be using the other one.
    this.#retired.push({ ...segment })
    segment.fd = fd
    segment.isDirect = false
  }

  #create(): Segment {
    const number = this.#nextNumber
    const path = this.pathOf(number)
    let fd: number
    try {
      fd = openSync(path, 'wx+', 0o600)
    } catch (e) {
      // Too many descriptors, say: nothing is written, the store can go on.
      throw asFull(e) ?? fail('EIO', `cannot create segment ${number} (${codeOf(e)})`, e)
    }
    try {
      writeAllSync(fd, [segmentHeader(number, this.#driveId)], 0)
    } catch (e) {
      closeSync(fd)
      unlinkSync(path)
      throw e
    }
    this.#nextNumber++
    const segment = segmentOf(number, HEADER_BYTES, { synced: 0, fd })
    this.segments.set(number, segment)
    this.#dirDirty = true
    return segment
  }

  /** A segment of blocks that were kept back. ENOSPC if there are none. */
  #adopt(): Segment {
    const number = this.#nextNumber
    let kept: ReturnType<KeptBlocks['handOver']>
    try {
      kept = this.keptBlocks?.handOver(this.pathOf(number))
    } catch (e) {
      throw asFull(e) ?? fail('EIO', `cannot create segment ${number} (${codeOf(e)})`, e)
    }
    if (!kept) throw fail('ENOSPC', 'the disk that holds the store is full, and the reserved space is used up')
    this.#nextNumber++
    const segment = segmentOf(number, HEADER_BYTES, { synced: 0, fd: kept.fd, kept: kept.bytes })
    this.segments.set(number, segment)
    this.#dirDirty = true
    writeAllSync(kept.fd, [segmentHeader(number, this.#driveId)], 0)
    return segment
  }

  /** What it has not used goes back to the disk. */
  #cutKept(segment: Segment): void {
    if (segment.kept > 0 && segment.fd >= 0) ftruncateSync(segment.fd, segment.size)
    segment.kept = 0
  }

  #limitOf(segment: Segment): number { return segment.kept || this.#limit }

  /** As many records from `from` on as fit into the segment. */
  #plan(segment: Segment, records: SegmentRecord[], from: number, places: Place[]): { buffers: Buffer[]; end: number; next: number } {
    const buffers: Buffer[] = []
    let end = segment.size
    let next = from
    for (; next < records.length; next++) {
      const record = records[next]!
      const bytes = RECORD_BYTES + record.sealed.length
      if (end + bytes > this.#limitOf(segment) && end > HEADER_BYTES) break
      buffers.push(recordHeader(segment.number, end, record), record.sealed)
      places.push({ segment: segment.number, offset: end + RECORD_BYTES })
      end += bytes
    }
    return { buffers, end, next }
  }

  /** Cuts off what a failed batch left, and gives the error for the caller. */
  #undo(undo: Undo[], cause: unknown): unknown {
    // From the last: a batch that rolled over leaves a segment that is empty, which is fine.
    for (const { segment, size } of undo.reverse()) {
      const written = segment.size - size
      segment.size = size
      segment.synced = Math.min(segment.synced, size)
      try {
        if (segment.kept === 0) ftruncateSync(segment.fd, size)
        else writeAllSync(segment.fd, [Buffer.alloc(written)], size)
      } catch (e) {
        return this.#stop(`cannot truncate an incomplete write at the end of segment ${segment.number} (${codeOf(e)})`, e)
      }
    }
    if (isDfsError(cause)) return cause
    return asFull(cause) ?? this.#stop(`cannot write to the store (${codeOf(cause)})`, cause)
  }

  // --- syncing ---

  /** Bulk bytes go to the disk while more are being sealed. */
  #pushOut(segment: Segment): void {
    const from = this.#writebackFrom
    if (segment.size - from < WRITEBACK_BYTES) return
    if (this.#startWriteback) {
      this.#writebackFrom = segment.size
      this.#startWriteback(segment.fd, from, segment.size - from)
    } else if (!this.#writingBack && !this.#syncing) {
      this.#writebackFrom = segment.size
      // Its failure stops the store, which the next append or sync reports.
      this.#writingBack = this.#syncSegments([segment]).catch(() => undefined).finally(() => {
        this.#writingBack = undefined
        this.#closeIdle()
      })
    }
  }

  async #syncOnce(): Promise<void> {
    // First, as a file made while this waits marks the directory again.
    const isDirDirty = this.#dirDirty
    this.#dirDirty = false
    const dirty = [...this.segments.values()].filter((s) => s.fd >= 0 && s.synced < s.size)
    await Promise.all([
      this.#syncSegments(dirty),
      // The kernel reports a lost page to one of two concurrent syncs: wait for both.
      this.#writingBack,
      isDirDirty ? fsyncAsync(this.#dirFd).catch((e: unknown) => { throw this.#stop(`cannot flush the store folder to disk (${codeOf(e)})`, e) }) : undefined
    ])
    if (this.#stopped) throw this.#stopped
  }

  async #syncSegments(segments: Segment[]): Promise<void> {
    await Promise.all(segments.map(async (s) => {
      // Taken before the call: what is appended meanwhile is not covered.
      const size = s.size
      try {
        await fdatasyncAsync(s.fd)
      } catch (e) {
        throw this.#stop(`cannot flush segment ${s.number} to disk (${codeOf(e)})`, e)
      }
      s.synced = Math.max(s.synced, Math.min(size, s.size))
    }))
  }

  // --- descriptors and state ---

  /** Full and synced segments need no descriptor for writing any more, deleted ones none at all. */
  #closeIdle(): void {
    if (this.#syncing || this.#writingBack) return
    for (const s of this.#retired.splice(0)) closeFd(s)
    for (const s of this.segments.values()) if (s.fd >= 0 && s.synced === s.size && !this.isHead(s.number)) closeFd(s)
  }

  #closeAll(): void {
    for (const s of this.#retired.splice(0)) closeFd(s)
    for (const s of this.segments.values()) closeFd(s)
    this.readers.close()
    if (this.#dirFd >= 0) closeSync(this.#dirFd)
    this.#dirFd = -1
  }

  #mustRun(isQueued = false): void {
    if (this.#stopped) throw this.#stopped
    // close() waits for bulk that was queued before it.
    if (this.#closed && !isQueued) throw fail('STORE_STOPPED', 'the store is closed')
  }

  #stop(why: string, cause: unknown): DfsError {
    if (!this.#stopped) this.failed.emit(this.#stopped = fail('STORE_STOPPED', `${why}; the store has stopped`, cause))
    return this.#stopped
  }
}

function closeFd(s: Segment): void {
  if (s.fd >= 0) closeSync(s.fd)
  s.fd = -1
}
