/**
 * The bytes of files on their way in: write, truncate, punch.
 *
 * A write copies the bytes into a slab and returns; memory is bounded,
 * and writers wait beyond that. Flushing (file/flush.ts) turns ranges
 * into sealed chunks and one content op a file.
 *
 * Where other devices take part, what was appended is told from what was
 * written: a flush takes the one or the other, and appended bytes go to where the
 * tree ends when it is applied. If others make the file longer meanwhile, they
 * move (`rebase`).
 */
import { DfsError, fail, isDfsError } from '../errors.js'
import type { Clock, Time, Timers } from '../clock.js'
import { knob } from '../knobs.js'
import { MAX_FILE_BYTES } from '../limits.js'
import { copyInto } from '../util/block-pool.js'
import type { JournaledWrite } from '../log/journaled-writes.js'
import type { Inode } from '../tree/inode.js'
import type { Space } from '../store/space.js'
import { OpenFile, type FileFlush } from './file.js'
import { FlushSchedule, SMALL_CLOSED_BYTES } from './flush-schedule.js'
import type { RecordedChanges } from './recorded-changes.js'
import { noteWritten, unjournaledOf } from './unjournaled.js'
import { SLAB_BYTES, SlabPool, type Slab } from './slab.js'
import { Signal } from '../util/signal.js'
import type { Journal } from '../log/journal.js'
import type { Rows } from '../tree/rows.js'

/** Writers that wait go on when unflushed bytes are down to this share of what Space allows. */
const DIRTY_LOW_SHARE = 0.75
/** Fresh ranges of one file after which it is flushed: bounds the cost of keeping them sorted. */
const MAX_RANGES = knob('files.MAX_RANGES', 4096)
/** Unflushed files beyond which writers wait. A program that uses the library may never let the timer of the flush run. */
const MAX_FRESH_FILES = knob('files.MAX_FRESH_FILES', 8192, 64)
/** A file that has this much fresh is flushed at once. */
const FLUSH_BYTES = SLAB_BYTES
/** Files that stream at the same time with a slab of their own. */
const MAX_STREAMS = 3
/** A write of this size that goes on where the last ended makes a stream... */
const STREAM_WRITE_BYTES = 64 << 10
/** ...once the file is this long: small files share slabs. */
const STREAM_FROM = 1 << 20

/** Programs of the API can ask for what no kernel lets through. */
function checkOffset(off: number): void {
  if (!Number.isInteger(off) || off < 0) throw fail('EINVAL', `invalid file offset ${off}`)
}

export interface Flusher {
  /** Takes the fresh state of these files and starts to bring it into the store. */
  start(files: OpenFile[]): FileFlush[]
  /** Brings a small fresh state into the tree at once, sealed on this thread. False: too much, or not possible now. */
  inline(file: OpenFile, limitBytes: number): boolean
}

/** Files whose content follows their new names (named-content.ts). */
export interface NamedFiles {
  /** A dirty file is about to get a name: whether its content may follow. It may have `limitBytes` unflushed. */
  mayFollow(file: OpenFile, limitBytes: number): boolean
  /** The file is about to change. */
  changes(file: OpenFile): void
  /** The tree has all of the file, or it is gone. */
  forget(file: OpenFile): void
}

/** On a drive with other devices, the appends that only the redo file has (synced-appends.ts). */
export interface JournaledAppends {
  /** The one file that has such appends. */
  readonly file: OpenFile | undefined
  /** Asked at each fsync: whether the file's unflushed data may go to the redo file instead of the tree. */
  mayJournal(file: OpenFile): boolean
  journaled(file: OpenFile): void
  /** Whether another append may become part of the same op. */
  mayAdd(data: Uint8Array): boolean
  /** A flush has taken the file's data. */
  taken(file: OpenFile): void
  /** Brings them into the tree. */
  submit(): void
}

/** A file has lost all its contents, a write to it has found the disk full, or its last writer has closed it. */
export type SaveEvent = 'emptied' | 'refused' | 'closed'

export interface FilesHost {
  readonly clock: Clock
  readonly timers: Timers
  readonly space: Pick<Space, 'take' | 'dirtyLimit' | 'roomMaker'>
  readonly tree: { readonly rows: Pick<Rows, 'contentChanges'> }
  readonly journal: Pick<Journal, 'takesAlong' | 'takeAlong' | 'isTrickling' | 'flushLater' | 'written'>
  /** `isShared`: other devices may append to the same files. */
  readonly engine: { readonly isShared: boolean; readonly rules: { readonly mergesContent: boolean } }
}

export class Files {
  readonly #host: FilesHost
  readonly pool = new SlabPool()
  readonly #clock: Clock
  readonly #space: FilesHost['space']
  #flusher!: Flusher
  readonly #open = new Map<number, OpenFile>()
  readonly #schedule: FlushSchedule
  #slab: Slab
  #streams = 0
  /** Unflushed bytes, all files together, beyond which writers wait. */
  readonly #limit: number
  #dirtyBytes = 0
  #waiters: { file: OpenFile; go: () => void; fail: (e: Error) => void }[] = []
  /** Other devices wait for what changes: files are flushed when they are closed. */
  isLive = false
  /** All that programs wrote to the file is in the tree. */
  readonly flushed = new Signal<[inode: Inode, isRetimed: boolean]>()
  readonly saving = new Signal<[ino: number, event: SaveEvent]>()
  named: NamedFiles | null = null
  appends: JournaledAppends | null = null
  recorder: RecordedChanges | null = null

  constructor(o: FilesHost) {
    this.#host = o
    this.#clock = o.clock
    this.#schedule = new FlushSchedule(this, o.timers)
    this.#space = o.space
    this.#limit = o.space.dirtyLimit
    this.#slab = this.pool.take()
  }

  get flusher(): Flusher {
    return this.#flusher
  }

  /** Call it once, before the first write. These parts are built later, because they work on these files. */
  connect(flusher: Flusher, named: NamedFiles | null = null, appends: JournaledAppends | null = null): void {
    this.#flusher = flusher
    this.named = named
    this.appends = appends
  }

  /** Others may have made a file longer than is known here: who sets its size says where to cut in any case. */
  get cutsUnseen(): boolean {
    return !this.#host.engine.rules.mergesContent
  }

  /** What is written to a closed file goes to others with the entry that makes the file, and need not be flushed before. */
  isTakenAlong(file: OpenFile): boolean {
    return file.isSmall && this.#host.journal.takesAlong(file.inode.ino)
  }

  isTrickling(file: OpenFile): boolean {
    return this.#host.journal.isTrickling(file.inode.ino)
  }

  /** The file has got its first unflushed write. A later change must not leave that behind in a batch. */
  becameFresh(file: OpenFile): void {
    this.#host.journal.written(file.inode.ino)
    this.flushLater(file)
  }

  /** Leaves the appends to a trickling file to the next commit. Returns false if the file has to be flushed. */
  flushLater(file: OpenFile): boolean {
    const mayWait =
      file.appendedAt !== undefined &&
      file.isSmall &&
      !file.error &&
      file.flushes.length === 0 &&
      this.isTrickling(file)
    if (mayWait) this.#host.journal.flushLater(file.inode.ino)
    return mayWait
  }

  /** Bytes written by programs that the tree does not have. */
  get dirtyBytes(): number {
    return this.#dirtyBytes
  }

  /** The state of a file, if it is open or dirty. */
  find(ino: number): OpenFile | undefined {
    return this.#open.get(ino)
  }

  /** What is open and has no name any more. */
  *unlinked(): IterableIterator<Inode> {
    for (const f of this.#open.values()) if (f.opens > 0 && f.inode.nlink === 0) yield f.inode
  }

  *opened(): IterableIterator<OpenFile> {
    for (const f of this.#open.values()) if (f.opens > 0) yield f
  }

  *openForWriting(): IterableIterator<OpenFile> {
    for (const f of this.#open.values()) if (f.writers > 0) yield f
  }

  /** One more handle. */
  open(inode: Inode, mayWrite: boolean): OpenFile {
    const file = this.#state(inode)
    file.opens++
    if (mayWrite) file.writers++
    if (mayWrite && file.version === 'cut off') file.version = 'open'
    return file
  }

  /** One handle fewer, as it was opened. */
  release(file: OpenFile, mayWrite: boolean): void {
    file.opens--
    if (mayWrite && --file.writers === 0) this.saving.emit(file.inode.ino, 'closed')
    this.#drop(file)
  }

  /** Files with writes that no flush has taken, in the order of the first of them. */
  get freshFiles(): ReadonlySet<OpenFile> {
    return this.#schedule.fresh
  }

  /** All that has unflushed writes. */
  *dirtyFiles(): Generator<OpenFile> {
    for (const f of this.#open.values()) if (f.isDirty) yield f
  }

  // --- changing -----------------------------------------------------------

  /**
   * Takes all of `data` (copied before it returns). A promise means: taken, but
   * answer the writer only when it settles, since too much waits for the disk, or the intent ring could not take it.
   * Throws EFBIG, ENOSPC. `answer` may be called before the bytes are copied: nothing fails or waits after that.
   */
  write(inode: Inode, off: number, data: Uint8Array, answer?: () => void): void | Promise<void> {
    return this.#write(inode, off, data, answer)
  }

  /** As `write`, behind all that the file has when the bytes are taken. None of it is parted from the rest by what others append. */
  append(inode: Inode, data: Uint8Array): void | Promise<void> {
    return this.#write(inode, undefined, data)
  }

  /** `at` undefined: the end. */
  #write(inode: Inode, at: number | undefined, data: Uint8Array, answer?: () => void): void | Promise<void> {
    if (data.length === 0) return
    const off = at ?? inode.size
    checkOffset(off)
    const end = off + data.length
    if (end > MAX_FILE_BYTES) throw fail('EFBIG', `file too large: the maximum size is ${MAX_FILE_BYTES} bytes`)
    try {
      if (!this.recorder?.replaying) this.#space.take(data.length, this.#dirtyBytes)
    } catch (error) {
      const makeRoom = () => this.#space.roomMaker.to.makeRoom(data.length)
      const room = isDfsError(error, 'ENOSPC') ? this.recorder?.shrinkRing()?.then((isMade) => isMade || makeRoom()) ?? makeRoom() : undefined
      const refuse = (): never => {
        this.saving.emit(inode.ino, 'refused')
        throw error
      }
      if (!room) return refuse()
      const copy = Uint8Array.from(data)
      return room.then((isMade) => {
        if (!isMade) refuse()
        return this.#write(inode, at, copy)
      })
    }
    const { appends } = this
    // Without room, a flush would begin in the middle of this write.
    if (appends?.file?.inode === inode && !(this.#hasRoom(appends.file, data.length) && appends.mayAdd(data)))
      appends.submit()
    const kind = at === undefined && this.#host.engine.isShared ? 'append' : 'write'
    const file = this.#change(inode, kind)
    const time = this.#now()
    // A flush that begins in the middle of the write must not count its record as done, so that comes last otherwise.
    const isAnswered = answer && this.#hasRoom(file, data.length) && this.recorder?.record(file, kind, time, off, 0, data) !== false
    if (isAnswered) answer()
    if (off < inode.size) inode.rewrites++
    this.#put(file, off, data)
    if (file.unjournaled) noteWritten(file, off, data.length)
    this.#stamp(file, time)
    file.nextWrite = end
    if (!isAnswered && this.recorder?.record(file, kind, time, off, 0, data) === false) return this.recorder.flush(file)
    const dirty = file.dirty
    if (
      dirty.freshBytes >= FLUSH_BYTES ||
      dirty.fresh >= MAX_RANGES.value ||
      (file.stream && file.stream.used === SLAB_BYTES)
    ) {
      this.flushSoon([file])
    }
    if (this.#dirtyBytes > this.#limit) return this.#throttle(file)
    if (this.#schedule.fresh.size > MAX_FRESH_FILES.value) return this.#flushFresh()
  }

  /** Sets the size; what is new reads as zeros. EFBIG. `isLeast`: the file is only made longer, and stays as it is where others did more. A promise is as for `write`. */
  truncate(inode: Inode, size: number, isLeast = false): Promise<void> | undefined {
    checkOffset(size)
    if (size > MAX_FILE_BYTES) throw fail('EFBIG', `file too large: the maximum size is ${MAX_FILE_BYTES} bytes`)
    if (size < inode.size) this.#schedule.beforeCut(this.#open.get(inode.ino))
    const file = this.#change(inode, 'write')
    if (size < inode.size) {
      if (size === 0) this.saving.emit(inode.ino, 'emptied')
      inode.rewrites++
      this.#carve(file, size, Infinity)
      if (size < file.cut) file.cut = size
    } else if (this.cutsUnseen && !isLeast && size < file.cut) file.cut = size
    inode.size = size
    return this.#resized(file, 'truncate', size)
  }

  /** Makes [from, to) a hole, within the size. */
  punch(inode: Inode, from: number, to: number): Promise<void> | undefined {
    checkOffset(from)
    checkOffset(to)
    const file = this.#change(inode, 'write')
    const end = Math.min(to, inode.size)
    if (from < end) {
      inode.rewrites++
      this.#carve(file, from, end)
      file.dirty.insert({ off: from, len: end - from, slab: null, pos: 0, flush: null })
    }
    return this.#resized(file, 'punch', from, to)
  }

  /** The content counts as changed: mtime and ctime move. */
  touch(inode: Inode): Promise<void> | undefined {
    return this.#resized(this.#change(inode, 'write'), 'touch')
  }

  #resized(file: OpenFile, kind: 'truncate' | 'punch' | 'touch', from = 0, to = 0): Promise<void> | undefined {
    const time = this.#now()
    file.unjournaled = null
    file.resized = true
    this.#stamp(file, time)
    return this.recorder?.record(file, kind, time, from, to) === false ? this.recorder.flush(file) : undefined
  }

  #now(): Time {
    return this.recorder?.replaying?.time ?? this.#clock.now()
  }

  /** Others have changed the file: what was appended and is not in the tree yet comes behind what that has now. */
  rebase(ino: number): void {
    const file = this.#open.get(ino)
    const pending = file?.inode.pending
    // What was written stays where the program that wrote it saw it.
    if (!file || !pending || !file.isOnlyAppended) return
    let end = pending.size
    const move = (part: FileFlush | OpenFile, flush: FileFlush | null, length: number) => {
      file.dirty.shift(flush, end - part.appendedAt!)
      part.appendedAt = end
      end += length
    }
    for (const f of file.flushes) move(f, f, lengthOf(f))
    if (file.isFresh) move(file, null, file.dirty.freshBytes)
    file.inode.size = end
  }

  /** The tree has the file `ino` as `to` from now on: whoever has it open, or has written to it, goes on there. */
  renumbered(ino: number, to: Inode): void {
    const file = this.#open.get(ino)
    if (!file || file.inode === to) return
    const from = file.inode
    if (ino !== to.ino && this.recorder?.intents.changes.renumber(ino, to.ino)) this.recorder.intents.commitBeforeReply()
    this.#open.delete(ino)
    this.#open.set(to.ino, file)
    from.pins--
    to.pins++
    file.inode = to
    // Handles go on counting. If the other inode was ever rewritten, it may have other content.
    to.rewrites = from.rewrites + Math.min(1, to.rewrites)
    const { pending } = from
    if (!pending) return
    from.pending = null
    this.#begin(file)
    // The tree lacks what was written so far.
    file.unjournaled = null
    to.size = from.size
    to.mtime = from.mtime
    to.mtimeNs = from.mtimeNs
    to.ctime = from.ctime
    to.ctimeNs = from.ctimeNs
    // The first inode may live on, or come back in a merge, so it must show what the tree has.
    Object.assign(from, pending, { unflushed: null })
  }

  // --- flushing -----------------------------------------------------------

  /** What the redo file lacks of the file's writes, small enough to go there as it is; undefined: it has to go into the tree. */
  toJournal(file: OpenFile): JournaledWrite | undefined {
    return (this.#host.engine.isShared ? this.appends?.mayJournal(file) : !this.isLive)
      ? unjournaledOf(file)
      : undefined
  }

  /** The redo file has it, in this record. */
  journaled(file: OpenFile, record: number): void {
    file.unjournaled = []
    file.journaledTo = record
    if (this.#host.engine.isShared) this.appends?.journaled(file)
  }

  /**
   * Brings what the redo file has of the file's writes into the tree, as far as that can be done: an error is told to whoever syncs the
   * file. At once for up to `limitBytes`, unless a flush is under way. Undefined: done.
   */
  leaveJournal(ino: number, limitBytes = Infinity): Promise<void> | undefined {
    const file = this.#open.get(ino)
    try {
      return (
        file &&
        this.flushSmall(file, limitBytes)?.catch(() => {
          /* as below */
        })
      )
    } catch {
      return undefined
    }
  }

  /** Everything of this file so far is in the tree (not yet durable) when it resolves. */
  async flush(file: OpenFile): Promise<void> {
    if (file.isFresh) this.#flusher.start([file])
    await this.settled(file)
  }

  /** As `flush`, at once where the fresh state is at most `limitBytes`. Undefined: done. */
  flushSmall(file: OpenFile, limitBytes: number): Promise<void> | undefined {
    if (!file.isDirty) return undefined
    if (file.flushes.length === 0 && file.dirty.freshBytes <= limitBytes && this.#flusher.inline(file, limitBytes))
      return undefined
    return this.flush(file)
  }

  /**
   * Where a quorum decides: what was written to this file so far has its place before whatever is submitted next.
   * Undefined: it has; else wait.
   */
  inOrder(file: OpenFile): Promise<void> | undefined {
    if (file.isFresh) this.#flusher.start([file])
    return file.flushes.every((f) => f.isSubmitted) ? undefined : this.settled(file)
  }

  /** The flushes under way of this file have ended; throws the first one's error. */
  async settled(file: OpenFile): Promise<void> {
    for (const f of [...file.flushes]) {
      const e = await f.done
      if (e) throw e
    }
  }

  /** Everything of all files so far. */
  async flushAll(): Promise<void> {
    const fresh = [...this.#schedule.fresh]
    if (fresh.length) this.#flusher.start(fresh)
    const under: Promise<Error | null>[] = []
    for (const f of this.#open.values()) for (const x of f.flushes) under.push(x.done)
    for (const e of await Promise.all(under)) if (e) throw e
  }

  flushSoon(files: OpenFile[]): void {
    this.#flusher.start(files)
  }

  /** The last handle went. */
  closed(file: OpenFile): void {
    this.#schedule.closed(file)
  }

  /** A flush is taking the fresh state of `file`. */
  taken(file: OpenFile): void {
    this.appends?.taken(file)
    file.cut = Infinity
    file.resized = false
    file.appendedAt = undefined
    // The redo file gets nothing of the file until the tree has what it lacks.
    if (file.unjournaled?.length) file.unjournaled = null
    this.#schedule.fresh.delete(file)
    if (file.stream) {
      this.pool.release(file.stream)
      file.stream = null
      this.#streams--
    }
  }

  /** A flush of `file` has ended, well or not. */
  ended(flush: FileFlush, error: Error | null): void {
    const { file } = flush
    const before = file.dirty.bytes
    file.flushes.splice(file.flushes.indexOf(flush), 1)
    if (error && !file.isFenced) {
      const isAppended = flush.appendedAt !== undefined && (!file.isFresh || file.appendedAt !== undefined)
      file.appendedAt = isAppended ? Math.min(flush.appendedAt!, file.appendedAt ?? Infinity) : undefined
      file.dirty.unclaim(flush)
      file.cut = Math.min(file.cut, flush.cut)
      file.resized = true
      file.error ??= error
      file.unjournaled = null
      this.#schedule.changed(file)
    } else {
      file.dirty.settle(flush)
      // Its op may have bypassed the log.
      if (flush.mark) this.recorder?.intents.cover(flush.mark)
    }
    for (const r of flush.ranges) if (r.slab) this.pool.release(r.slab)
    this.#dirtyBytes += file.dirty.bytes - before
    this.#clean(file)
    this.#drop(file)
    this.#wake(file, error)
  }

  /** A flush of `file` has ended: who waits goes on once little is left; and who wrote to this file when waiting makes it no less. */
  #wake(file: OpenFile, error: Error | null): void {
    if (this.#waiters.length === 0) return
    const isLittle = this.#dirtyBytes <= this.#limit * DIRTY_LOW_SHARE
    const waiters = this.#waiters
    this.#waiters = []
    // A full disk refuses the next write, and a sync tells of this one.
    const refused = isDfsError(error, 'ENOSPC') ? null : error
    for (const w of waiters) {
      if (w.file === file && refused) w.fail(refused)
      else if (isLittle || (w.file === file && (error || !file.isDirty))) w.go()
      else this.#waiters.push(w)
    }
  }

  /** Others may have the lock under which the file was written: what they do not know of yet must not reach them. */
  fence(ino: number): void {
    const file = this.#open.get(ino)
    if (!file) return
    file.isFenced = true
    this.#carve(file, 0, Infinity)
    this.taken(file)
    if (file.inode.pending) Object.assign(file.inode, file.inode.pending)
    file.inode.pending = file.inode.unflushed = null
    this.#drop(file)
  }

  /** The file's inode is gone for good: forget what was to be written. */
  discard(ino: number): void {
    const file = this.#open.get(ino)
    if (!file) return
    this.named?.forget(file)
    this.recorder?.intents.changes.drop(ino)
    this.#carve(file, 0, Infinity)
    this.taken(file)
    file.inode.pending = null
    this.#drop(file)
  }

  /** Writers that wait are refused: nothing is flushed any more. */
  close(): void {
    this.#schedule.close()
    for (const w of this.#waiters.splice(0)) w.fail(fail('EIO', 'the store was closed before the data could be saved'))
  }

  // --- inside -------------------------------------------------------------

  #state(inode: Inode): OpenFile {
    let file = this.#open.get(inode.ino)
    if (file === undefined) {
      file = new OpenFile(inode, this.pool)
      this.#open.set(inode.ino, file)
      inode.pins++
    }
    return file
  }

  #drop(file: OpenFile): void {
    if (file.opens > 0 || file.isDirty || this.#open.get(file.inode.ino) !== file) return
    this.#open.delete(file.inode.ino)
    file.inode.pins--
  }

  /** The view of the file is about to leave the tree behind. */
  #begin(file: OpenFile): void {
    if (file.isFenced) throw lockLost()
    if (!file.inode.pending) {
      this.#host.tree.rows.contentChanges(file.inode.ino)
      file.unjournaled = []
    }
    file.inode.unflushed = file.dirty
    file.inode.begin()
  }

  /** The tree has caught up. */
  #clean(file: OpenFile): void {
    const { inode } = file
    if (file.isDirty || !inode.pending) return
    this.named?.forget(file)
    const isRetimed = inode.end()
    inode.unflushed = null
    this.flushed.emit(inode, isRetimed)
  }

  /** The state of a file that is about to change. */
  #change(inode: Inode, kind: 'write' | 'append'): OpenFile {
    this.recorder?.intents.secure()
    const known = this.#open.get(inode.ino)
    // A flush may end the state of a file that nobody has open.
    if (known?.isDirty) this.#flushBefore(known, kind)
    const file = known?.opens ? known : this.#state(inode)
    if (kind === 'append') file.appendedAt ??= inode.size
    file.version = 'open'
    this.#begin(file)
    return file
  }

  /** What comes next is flushed apart from what is fresh, if that is of the other kind, or belongs to a new name. */
  #flushBefore(file: OpenFile, kind: 'write' | 'append'): void {
    this.named?.changes(file)
    if (file.isFresh && (file.appendedAt === undefined) !== (kind === 'write')) {
      let isDone = false
      try {
        isDone = this.#flusher.inline(file, SMALL_CLOSED_BYTES)
      } catch {
        /* told to whoever syncs the file */
      }
      if (!isDone) this.#flusher.start([file])
    }
  }

  /** The change is made: the times, and the file is due for a flush (one may have been taken half-way). */
  #stamp(file: OpenFile, t: Time): void {
    this.#schedule.changed(file)
    const i = file.inode
    i.mtime = t.sec
    i.mtimeNs = t.nsec
    i.ctime = t.sec
    i.ctimeNs = t.nsec
  }

  #throttle(file: OpenFile): Promise<void> {
    if (this.#schedule.fresh.size > 0 && this.#waiters.length === 0) this.#flusher.start([...this.#schedule.fresh])
    return new Promise((go, fail) => {
      this.#waiters.push({ file, go, fail })
    })
  }

  /** A failure is left for the next sync of each file to report. Such a file is retried only by the schedule. */
  async #flushFresh(): Promise<void> {
    await Promise.all(this.#flusher.start([...this.#schedule.fresh].filter((f) => !f.error)).map((flush) => flush.done))
  }

  #carve(file: OpenFile, from: number, to: number): void {
    const before = file.dirty.bytes
    file.dirty.carve(from, to)
    this.#dirtyBytes += file.dirty.bytes - before
  }

  /** Whether so many bytes go into memory that is there, and their writer need not wait. */
  #hasRoom(file: OpenFile, bytes: number): boolean {
    return (
      file.stream === null &&
      bytes < STREAM_WRITE_BYTES &&
      this.#slab.used + bytes <= SLAB_BYTES &&
      this.#dirtyBytes + bytes <= this.#limit &&
      this.#schedule.fresh.size < MAX_FRESH_FILES.value
    )
  }

  /** Copies `data` into slabs and maps it. */
  #put(file: OpenFile, off: number, data: Uint8Array): void {
    const { dirty } = file
    const streams = off === file.nextWrite && (file.stream !== null || data.length >= STREAM_WRITE_BYTES)
    const isAppended = file.appendedAt !== undefined
    let from = 0
    while (from < data.length) {
      const at = off + from
      let n = data.length - from
      const i = dirty.at(at)
      const r = dirty.ranges[i]
      // Over bytes that no flush has taken yet: in place.
      if (r !== undefined && r.off <= at && r.flush === null && r.slab !== null) {
        n = Math.min(n, r.off + r.len - at)
        copyInto(r.slab.bytes, r.pos + (at - r.off), n === data.length ? data : data.subarray(from, from + n))
        from += n
        continue
      }
      // Equal files are cut alike: what lies before their own slabs is one run in a shared one.
      const startsRun = streams && at === 0
      const slab = this.#slabFor(file, at, streams, isAppended ? Math.min(n, SLAB_BYTES) : startsRun ? STREAM_FROM : 1)
      if (streams && at < STREAM_FROM && !isAppended) n = Math.min(n, STREAM_FROM - at)
      // What was fresh may have been taken for want of room.
      if (isAppended) file.appendedAt ??= at
      n = Math.min(n, SLAB_BYTES - slab.used)
      if (r !== undefined && r.off < at + n) this.#carve(file, at, at + n)
      const pos = slab.used
      copyInto(slab.bytes, pos, n === data.length ? data : data.subarray(from, from + n))
      slab.used += n
      const next = dirty.at(at)
      const before = next > 0 ? dirty.ranges[next - 1] : undefined
      if (
        before !== undefined &&
        before.flush === null &&
        before.slab === slab &&
        before.off + before.len === at &&
        before.pos + before.len === pos
      ) {
        dirty.grown(before, n)
      } else {
        slab.refs++
        dirty.insert({ off: at, len: n, slab, pos, flush: null })
      }
      this.#dirtyBytes += n
      from += n
      // Part by part: a flush that the next part sets off takes the size along.
      if (at + n > file.inode.size) file.inode.size = at + n
    }
  }

  /** A slab with room for `least` bytes, which belong at `off`. */
  #slabFor(file: OpenFile, off: number, streams: boolean, least: number): Slab {
    if (file.stream !== null && streams) {
      if (file.stream.used + least <= SLAB_BYTES) return file.stream
      this.#flusher.start([file])
    }
    if (streams && file.stream === null && off >= STREAM_FROM && this.#streams < MAX_STREAMS) {
      this.#streams++
      file.stream = this.pool.take()
      // Slabs end where the file's offset is a multiple of their size, so that equal files are cut alike.
      file.stream.used = (off % SLAB_BYTES) + least <= SLAB_BYTES ? off % SLAB_BYTES : 0
      return file.stream
    }
    if (this.#slab.used + least > SLAB_BYTES) {
      const full = this.#slab
      this.#slab = this.pool.take()
      this.#host.journal.takeAlong(file.inode.ino)
      const inside: OpenFile[] = []
      for (const f of this.#schedule.fresh)
        if (f.stream === null && f.dirty.fresh > 0 && !this.isTakenAlong(f)) inside.push(f)
      if (inside.length) this.#flusher.start(inside)
      this.pool.release(full)
    }
    return this.#slab
  }
}

/** What a program is told that goes on as if it had its lock. */
export function lockLost(): DfsError {
  return fail(
    'EIO',
    'another device has replaced this file, or its lock was lost while this device was unreachable; close the file and open it again',
  )
}

function lengthOf(flush: FileFlush): number {
  return flush.ranges.reduce((n, r) => n + r.len, 0)
}

export function asError(e: unknown): Error {
  return e instanceof Error ? e : new DfsError('EIO', String(e))
}
