/**
 * Group commit. Ops enter one SQLite transaction that stays open across them;
 * a commit closes the batch into one signed entry, writes it in the same
 * transaction, and starts the next.
 *
 * Durability: COMMIT does not sync. `durable()` writes the ops that
 * are new into the redo file (redo.ts) and leaves the commit for later; where
 * that is not possible it commits, and fdatasyncs the WAL off the loop. Calls
 * that arrive meanwhile share the next round. A failed sync or commit is never
 * retried: the journal stops, and every later call fails.
 *
 * Invariant: a record is written to the redo file only while every change since
 * the last durable commit is in it too, so that the two together always give
 * back what was promised. A change that is no op of ours (a chunk moved by
 * gc, a file without a name) is not: after it the next `durable` is a commit.
 */
import { fail } from '../errors.js'
import type { Clock, Timers } from '../clock.js'
import type { Database } from '../store/index/database.js'
import { Pace } from '../util/adaptive-delay.js'
import { Alarm } from '../util/alarm.js'
import { Reader, Writer } from '../util/codec.js'
import { CommitSize, type CommitRoom } from './commit-size.js'
import { encodeHeader, entryAad, hashOf } from './entry.js'
import { InMaking } from './in-making.js'
import type { JournaledWrite, JournaledWrites } from './journaled-writes.js'
import type { EntrySealer, Log } from './log.js'
import { decodeOp, encodeOp, INO_HIGH, type InodeCodec, type Op } from './ops.js'
import { noteRecovered } from './recovered.js'
import { RedoTail } from './redo-tail.js'
import { isSpare, SpareNumbers } from './spare-numbers.js'
import { Signal } from '../util/signal.js'
import { NO_PENDING_CONTENT } from './pending-content.js'
import { Port } from '../util/port.js'

/** A commit comes at the latest this long after the first change in it. */
const COMMIT_AFTER_MS = 1000
/** With others listening: so soon after a change that comes alone, and at the latest while changes keep coming. */
const LIVE_COMMIT_MS = 4
const LIVE_COMMIT_LONGEST_MS = 80
/**
 * ...or when this many ops or bytes of them have gathered, so that a commit never
 * holds the loop for long. Not less: names and hashes are random keys, and each
 * commit writes every page that it touched.
 */
const COMMIT_OPS = 12288
const COMMIT_BYTES = 2 << 20
/** A program is making a file just when the batch is to end: it is looked again so soon, if the file is not closed before. */
const LOOK_AGAIN_MS = 2
/** What is to be committed for another reason waits so long for that. */
export const WHOLE_MS = 100
/** ...until the batch has so many times the ops that an entry is to have. */
const OVERFULL_TIMES = 4
/** A batch looks for its end when this many times its size would not fit the disk. */
const EARLY_TIMES = 1.5
/** Sealed bytes of each log that stay when all have them: a device that is put back to a backup goes on with these. */
export const KEEP_LOG_BYTES = 8 << 20
/** The same for the only device of a drive when its disk is nearly full: otherwise deleting would take more than it frees. */
const LOW_KEEP_LOG_BYTES = 64 << 10

/** A commit that nobody waits for is synced this long after: a power cut may take the last seconds, never more. */
const SYNC_AFTER_MS = 2000
/** With others listening, where all that comes in can be had again from a quorum. */
const KEPT_MS = 200
/** A disk that syncs in less is waited for on the loop, if nobody else is there. */
const QUICK_SYNC_MS = 1

/** Local index of an incarnation, and a seq of its log. */
export interface EntryPlace { log: number; seq: number }

/** Rows that are written behind: the tree's. */
export interface WrittenBehind {
  readonly dirtyCount: number
  flush(): void
  /** The inode with this number, if there is one. */
  get?(ino: number): unknown
}

export interface JournalParts {
  db: Database
  rows: WrittenBehind
  log: Log
  sealer: EntrySealer
  clock: Clock
  timers: Timers
  drive: Buffer
  incarnation: number
  /** The disk, which limits the size of a transaction. */
  room: CommitRoom
  /** What the entry that is about to be closed has seen, as a difference to the one before: (local index, seq). */
  context(): [inc: number, seq: number][]
}

export class Journal {
  readonly #db: Database
  readonly #rows: WrittenBehind
  readonly #log: Log
  readonly #sealer: EntrySealer
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #drive: Buffer
  #incarnation: number

  readonly #ops = new Writer(65536)
  #opCount = 0
  #firstOp = 0
  #chunks: Buffer[] = []
  #table: number[] = []
  #codec: InodeCodec

  #nextOp: number
  #nextIno: number
  readonly #spare: SpareNumbers
  #changed = false
  #isForced = false
  /** More ops come that belong to those in the batch. */
  #isTogether = false
  readonly #timer: Alarm
  readonly #syncTimer: Alarm
  #syncing: Promise<void> | null = null
  #queued: Promise<void> | null = null
  /** As the two above, of those who want an entry. */
  #entering: Promise<EntryPlace> | null = null
  #enteringNext: Promise<EntryPlace> | null = null
  #stopped: Error | null = null
  /** What a sync of the log took lately, milliseconds. */
  #syncMs = 0

  readonly #size: CommitSize
  /** The open transaction is large, and ends in the next turn of the loop. */
  #isHurried = false
  #isShortOfRoom = false

  readonly #redo: RedoTail
  /** The open transaction holds a change that is no op. */
  #opaque = false
  /** Commits so far; the last one with a change that the redo file does not have; the last one that is durable. */
  #commits = 0
  #opaqueCommit = 0
  #durableCommit = -1
  /** The last entry of each log, as the last commit has them: what has come since is not in it. */
  #heads: ReadonlyMap<number, number>
  /** A half of the redo file waits for a commit. */
  #due = false
  /** ...and for the content of files, which is on its way. */
  #isEmptying = false

  readonly #begin
  readonly #commit
  readonly #setCounters
  /** Called after each commit, with its entry's seq (0: none). */
  readonly committed = new Signal<[seq: number]>()
  readonly failed = new Signal<[e: Error]>()
  readonly pending = new Port(NO_PENDING_CONTENT)
  readonly room: CommitRoom
  readonly #context: JournalParts['context']
  /** Called within the transaction when an entry was closed. */
  readonly entryClosed = new Signal<[entry: { seq: number; clockMs: number; first: number; count: number }]>()
  /** Called when commits became durable, with the last seq of each log in them. */
  readonly synced = new Signal<[heads: ReadonlyMap<number, number>]>()
  #isLive = false
  /** A quorum keeps what is committed here: nothing is lost if the index is behind. */
  isKeptElsewhere = false
  /** Used while others are listening. */
  readonly #making = new InMaking(this.pending, () => this.#timers.nowMs())
  /** Who waits until files are whole. */
  readonly #waiting = new Set<() => void>()
  /** Ops in an entry, at most. */
  maxOps = COMMIT_OPS
  readonly #livePace = new Pace(LIVE_COMMIT_MS, LIVE_COMMIT_LONGEST_MS)
  /** Ops were taken back and wait to be put in again: until then nothing is durable. */
  #held: { over: Promise<void>; end: () => void } | null = null
  /** Sealed bytes of our own log that are kept; more than one device needs may be asked for. */
  canTruncate = true

  constructor(o: JournalParts) {
    this.room = o.room
    this.#context = o.context
    this.#db = o.db
    this.#rows = o.rows
    this.#log = o.log
    this.#sealer = o.sealer
    this.#clock = o.clock
    this.#timers = o.timers
    this.#timer = new Alarm(o.timers)
    this.#syncTimer = new Alarm(o.timers)
    this.#drive = o.drive
    this.#incarnation = o.incarnation
    this.#heads = o.log.heads()
    this.#size = new CommitSize(o.db)
    this.#spare = new SpareNumbers(o.clock, (ino) => o.rows.get?.(ino) !== undefined)
    this.#redo = new RedoTail(o.db, () => ({ sealer: o.sealer, drive: o.drive, incarnation: o.log.incarnationId(this.incarnation) }))
    const row = o.db.sql.prepare('SELECT next_op, next_ino FROM counter WHERE inc = ?').get(o.incarnation) as { next_op: number; next_ino: number } | undefined
    this.#nextOp = row?.next_op ?? 1
    this.#nextIno = row?.next_ino ?? 1
    this.#begin = o.db.sql.prepare('BEGIN')
    this.#commit = o.db.sql.prepare('COMMIT')
    this.#setCounters = o.db.sql.prepare('INSERT OR REPLACE INTO counter VALUES (?, ?, ?)')
    this.#table = [this.incarnation]
    this.#codec = {
      outgoing: (inc) => {
        let i = this.#table.indexOf(inc)
        if (i < 0) i = this.#table.push(inc) - 1
        return i
      },
      incoming: () => { throw new Error('writing') },
    }
    this.#begin.run()
  }

  get stopped(): Error | null { return this.#stopped }
  /** Local index of our own incarnation. */
  get incarnation(): number { return this.#incarnation }
  get nextOpCounter(): number { return this.#nextOp }
  /** Inodes that this incarnation has numbered so far. */
  get inodesMade(): number { return this.#nextIno - 1 }
  /** Bytes of files that only the redo file has for good. */
  get writes(): JournaledWrites { return this.#redo.writes }

  /** A new inode number of our own. */
  newIno(): number {
    if (this.#held) return this.spareIno()
    const counter = this.#nextIno++
    if (counter >= INO_HIGH) throw fail('ENOSPC', 'this incarnation has no inode numbers left')
    const ino = this.incarnation * INO_HIGH + counter
    return this.#spare.isTaken(ino) ? this.newIno() : ino
  }

  /** A new inode number that is also safe if the counter is out of date. For inodes that dfs makes for itself. */
  spareIno(): number { return this.#spare.next(this.incarnation) }

  /** The id of the op that comes next; `append` it right after it was applied. */
  newOpId(): number {
    this.check()
    return this.incarnation * INO_HIGH + this.#nextOp
  }

  /** Puts an applied op into the batch. */
  append(op: Op): void {
    if (this.#held) throw new Error('invariant: an op while the journal is held')
    if (this.#opCount === 0) this.#firstOp = this.#nextOp
    encodeOp(this.#ops, op, this.#codec)
    this.#opCount++
    this.#nextOp++
    if (op.type === 'content') {
      for (const c of op.chunks) this.#chunks.push(c.id)
      this.#redo.add(op)
    }
    if (this.#isLive) this.#making.note(op)
    this.#change()
    if (!this.#isTogether) this.#endIfFull()
  }

  /** What `work` appends comes into one commit. It must not wait. */
  together<T>(work: () => T): T {
    this.#isTogether = true
    try { return work() } finally {
      this.#isTogether = false
      this.#endIfFull()
    }
  }

  /** Before the batch is written anywhere. */
  takeOwed(): void {
    if (!this.pending.to.isOwed) return
    const isTogether = this.#isTogether
    this.#isTogether = true
    try { this.pending.to.submitOwed() } catch (e) {
      this.stop(e as Error)
      throw e
    } finally {
      this.#isTogether = isTogether
    }
  }

  #endIfFull(): void {
    if (this.#isNearlyTooLarge && !this.room.fitsCommit(this.#commitBytes)) this.commit()
    else if (this.#opCount >= this.maxOps || this.#ops.length >= COMMIT_BYTES || (!this.#making.isEmpty && this.#isNearlyTooLarge)) this.#full()
  }

  get #commitBytes(): number { return this.#size.open(this.#opCount, this.#ops.length) }

  /** Early enough for the batch to end between two files. */
  get #isNearlyTooLarge(): boolean { return !this.room.fitsCommit(this.#commitBytes * EARLY_TIMES) }

  /** Whether `ops` of other devices, with `bytes` of log entries, may be applied in one transaction. */
  fitsOneCommit(ops: number, bytes: number): boolean { return this.room.fitsCommit(this.#size.of(ops, bytes)) }

  /** Whether the disk has room for them at all. An entry without ops is always taken: it lets deleted data go. */
  hasRoomFor(ops: number, bytes: number): boolean {
    if (ops === 0) return true
    this.#isShortOfRoom = !this.room.hasRoomFor(this.#size.of(ops, bytes))
    return !this.#isShortOfRoom
  }

  /** Whether the last ops that `hasRoomFor` was asked about did not fit. */
  get isShortOfRoom(): boolean { return this.#isShortOfRoom }

  /** Ends the batch here, or as soon as that cuts no file off from its content. */
  #full(): void {
    if (this.#making.isEmpty || this.#opCount >= this.maxOps * OVERFULL_TIMES || this.#ops.length >= COMMIT_BYTES) return this.commit()
    if (this.#making.isDue) return
    this.#making.mayEnd()
    // The op that has just come is not over.
    this.#timers.soon(() => this.closed())
  }

  /**
   * Something in the transaction changed that is no op of ours. `derived`: it comes again by itself, or need not (access times,
   * unnamed inodes that are gone), should a crash lose it.
   */
  touched(what: 'local' | 'derived' = 'local'): void {
    if (what === 'local') this.#opaque = true
    this.#change()
    if (this.#stopped) return
    this.#size.countRows(this.#rows.dirtyCount)
    if (this.#isHurried || !this.#isNearlyTooLarge) return
    // Not now: the caller may be in the middle of a change.
    this.#isHurried = true
    this.#timers.soon(() => {
      if (!this.#isHurried || this.#stopped) return
      try { this.end() } catch { /* stopped; every caller learns from check() */ }
    })
  }

  #change(): void {
    this.#changed = true
    if (this.#timer.isSet) return
    this.#timer.after(!this.#isLive ? COMMIT_AFTER_MS : this.isKeptElsewhere ? KEPT_MS : this.#livePace.next(this.#timers.nowMs()), () => this.#endSoon())
  }

  /** The time for the next entry has come. */
  #endSoon(): void {
    if (this.#stopped) return
    if (!this.#making.mayEnd()) this.#timer.after(LOOK_AGAIN_MS, () => this.#endSoon())
    else try { this.end() } catch { /* stopped; every caller learns from check() */ }
  }

  /** A program has closed a file: somebody may have waited for this moment. */
  closed(): void {
    if (this.#stopped) return
    if (this.#making.isDue && this.#making.mayEnd()) {
      try { this.end() } catch { /* stopped; every caller learns from check() */ }
    }
    if (this.#waiting.size > 0 && this.#making.isWhole(this.#timers.nowMs())) for (const go of [...this.#waiting]) go()
  }

  /**
   * Runs `work` when no program is in the middle of making a file: at once, if it can, and WHOLE_MS later at the latest.
   * Before anything else happens: a program may begin the next file in the same turn.
   */
  async whole<T>(work: () => T | Promise<T>): Promise<T> {
    const startMs = this.#timers.nowMs()
    if (this.#making.isWhole(startMs)) return work()
    return new Promise<T>((resolve, reject) => {
      let cancel = () => {}
      const go = () => {
        cancel()
        this.#waiting.delete(go)
        try { resolve(work()) } catch (e) { reject(e as Error) }
      }
      const look = () => {
        if (this.#timers.nowMs() - startMs >= WHOLE_MS || this.#making.isWhole(startMs)) go()
        else cancel = this.#timers.after(LOOK_AGAIN_MS, look)
      }
      this.#waiting.add(go)
      cancel = this.#timers.after(LOOK_AGAIN_MS, look)
    })
  }

  /** As `commit`, with what was written to the files that the batch makes. Not while an op is applied. */
  end(): void {
    this.check()
    this.takeAlong()
    this.commit()
  }

  /** Brings what was written to the files that the batch makes into the batch, but for one. Not while an op is applied. */
  takeAlong(but = 0): void { if (!this.#held) this.#making.flush(but) }

  /** What was written to these and is not in the entry that has ended follows in the next. */
  #cut(made: ReadonlySet<number>): void {
    if (made.size > 0) this.#timers.soon(() => { if (!this.#stopped && !this.#held) for (const ino of made) this.pending.to.flush(ino) })
  }

  /** Whether the batch makes this file, and takes along what is written to it. */
  takesAlong(ino: number): boolean { return this.#isLive && this.#making.has(ino) }

  /** Before each change. STORE_STOPPED, also when SQLite has rolled the open transaction back: what is in memory is no longer what the index has. */
  check(): void {
    if (!this.#stopped && !this.#db.sql.inTransaction) this.stop(new Error('the index has rolled back its transaction'))
    if (this.#stopped) throw fail('STORE_STOPPED', `the store has stopped: ${this.#stopped.message}`, this.#stopped)
  }

  /** Whether others wait for what changes here: then commits come soon, and are made durable at once. */
  set isLive(isLive: boolean) { this.#isLive = isLive }

  /** An entry without ops: it says what we have seen. */
  state(): void {
    this.#isForced = true
    this.#changed = true
    this.commit()
  }

  /** Ends the batch and commits; does not sync. */
  commit(): void {
    this.check()
    this.takeOwed()
    this.#timer.cancel()
    if (!this.#changed && this.#rows.dirtyCount === 0) return
    this.room.beforeCommit(this.#commitBytes)
    const isRedone = this.#redo.hasAll(this.#opCount)
    try {
      this.#rows.flush()
      const seq = this.#opCount > 0 || this.#isForced ? this.#writeEntry() : 0
      this.#cut(this.#making.clear())
      this.#setCounters.run(this.incarnation, this.#nextOp, this.#nextIno)
      if (!this.#held) this.#redo.note()
      this.#commit.run()
      this.#begin.run()
      this.#heads = this.#log.heads()
      this.#changed = false
      this.#commits++
      this.#isHurried = false
      this.#size.committed()
      this.room.logChanged()
      if (this.#opaque || !isRedone) this.#opaqueCommit = this.#commits
      this.#opaque = false
      this.#due = false
      this.#redo.begin()
      if (!this.#syncTimer.isSet) this.#scheduleSync()
      this.committed.emit(seq)
    } catch (e) {
      this.stop(e as Error)
      throw e
    }
  }

  /**
   * Resolves when everything appended so far survives power loss. `alone`: the
   * caller knows of nobody else who would wait for this thread; then, on a disk
   * that answers quickly, it is synced right here, which saves two wake-ups.
   */
  durable(alone = false): Promise<void> {
    if (this.#held) return this.#held.over.then(() => this.durable(alone))
    if (this.#syncing === null) return alone && this.#syncMs < QUICK_SYNC_MS ? this.#now() : this.#round()
    // A sync is under way and may have started before our commit: share the round after it.
    return (this.#queued ??= this.#syncing.catch(() => {}).then(() => {
      this.#queued = null
      return this.#round()
    }))
  }

  async #now(): Promise<void> {
    const way = this.#prepare()
    if (way === 'nothing') return
    const start = this.#timers.nowMs()
    try {
      if (way === 'redo') this.#redo.writeNow()
      else {
        this.#synced()
        const heads = this.#log.heads()
        this.#db.syncWalNow()
        this.#durableCommit = this.#commits
        this.#redo.durableTo = this.#redo.committedTo
        this.synced.emit(heads)
      }
    } catch (e) {
      this.stop(e as Error)
      throw e
    }
    this.#took(this.#timers.nowMs() - start)
  }

  /**
   * Makes a small write durable before it is in the tree. Gives the number of its record. Undefined: it has to get into the tree now, since a
   * commit or a record is under way, or has to come first. `alone`: as `durable`.
   */
  journaled(write: JournaledWrite, alone: boolean): { number: number; done: Promise<void> } | undefined {
    this.check()
    if (this.#held || this.#syncing || this.pending.to.isOwed) return undefined
    if (this.#opaque || this.#opaqueCommit > this.#durableCommit || !this.#record([write])) return undefined
    const { number } = this.#redo
    if (!alone || this.#syncMs >= QUICK_SYNC_MS) return { number, done: this.#under(this.#redo.write()) }
    const start = this.#timers.nowMs()
    try { this.#redo.writeNow() } catch (e) {
      this.stop(e as Error)
      throw e
    }
    this.#took(this.#timers.nowMs() - start)
    return { number, done: Promise.resolve() }
  }

  #round(): Promise<void> {
    let way: 'nothing' | 'redo' | 'commit'
    try { way = this.#prepare() } catch (e) { return Promise.reject(e) }
    if (way === 'nothing') return Promise.resolve()
    return this.#under(way === 'redo' ? this.#redo.write() : this.#syncWal())
  }

  /** Who comes while `writing` goes on shares the round after it. */
  #under(writing: Promise<void>): Promise<void> {
    const start = this.#timers.nowMs()
    const round = writing.then(() => this.#took(this.#timers.nowMs() - start), (e: Error) => {
      this.stop(e)
      throw e
    })
    this.#syncing = round
    const done = () => { if (this.#syncing === round) this.#syncing = null }
    round.then(done, done)
    return round
  }

  /** What makes everything so far durable: nothing, writing the record that is prepared now, or a sync of the commit made now. */
  #prepare(): 'nothing' | 'redo' | 'commit' {
    this.check()
    this.takeOwed()
    if (!this.#opaque && this.#opaqueCommit <= this.#durableCommit) {
      if (this.#redo.hasAll(this.#opCount)) return 'nothing'
      if (this.#record()) return 'redo'
    }
    if (this.#redo.open()) this.touched()
    this.end()
    return 'commit'
  }

  /** Whether what the redo file lacks fits into it, and is prepared. */
  #record(writes: JournaledWrite[] = []): boolean {
    const batch = { opCount: this.#opCount, nextOp: this.#nextOp, ops: this.#ops, table: this.#table }
    const room = this.#redo.record(batch, writes, this.#commits + 1, this.#durableCommit)
    if (room === 'none') return false
    if (room === 'turned') this.#due = true
    // After the reply.
    if (this.#due) this.#timers.soon(() => { void this.#empty() })
    return true
  }

  /** Brings what is in the full half of the redo file into the index. */
  async #empty(): Promise<void> {
    if (!this.#due || this.#stopped || this.#isEmptying) return
    this.#isEmptying = true
    try {
      if (!this.writes.isEmpty) {
        await this.pending.to.flushAll()
        // Else the next fsync would have to wait for the commit.
        await this.durable()
      }
      // Only when it would not take along what the redo file lacks.
      if (!this.#opaque && this.#redo.hasAll(this.#opCount)) await this.settle()
    } catch { /* who syncs the file is told, and stopped, every caller learns from check() */ } finally {
      this.#isEmptying = false
    }
  }

  /** Commits, and makes that durable off the loop, whatever the redo file has. */
  settle(): Promise<void> {
    return this.whole(() => {
      this.end()
      return this.#sync()
    })
  }

  /** Makes durable what is committed. */
  #sync(): Promise<void> {
    return this.#syncWal().catch((e: Error) => {
      this.stop(e)
      throw e
    })
  }

  /**
   * As `durable`, but in entries, as others get them: gives the last one of our log. Calls that come while the log is
   * synced share the next round.
   */
  entered(): Promise<EntryPlace> {
    if (this.#held) return this.#held.over.then(() => this.entered())
    if (this.#entering === null) return this.#enter()
    return (this.#enteringNext ??= this.#entering.catch(() => {}).then(() => {
      this.#enteringNext = null
      return this.entered()
    }))
  }

  #enter(): Promise<EntryPlace> {
    try { this.end() } catch (e) { return Promise.reject(e) }
    const place = { log: this.#incarnation, seq: this.#log.head(this.#incarnation).seq }
    if (this.#commits <= this.#durableCommit) return Promise.resolve(place)
    const round = this.#sync().then(() => place)
    this.#entering = round
    const done = () => { if (this.#entering === round) this.#entering = null }
    round.then(done, done)
    return round
  }

  #settleLater(): void {
    // The next commit comes by itself where files are in the making, and is not to be hurried.
    const done = !this.#making.isEmpty ? this.#sync() : this.settle()
    done.catch(() => { /* stopped; every caller learns from check() */ })
  }

  /** With what waits on the loop done first; no timer is as soon. Gives what cancels it. */
  #scheduleSync(): void {
    if (this.#isLive) this.#syncTimer.soon(() => this.#settleLater())
    else this.#syncTimer.after(SYNC_AFTER_MS, () => this.#settleLater())
  }

  #syncWal(): Promise<void> {
    this.#synced()
    const commit = this.#commits
    const heads = this.#heads
    const { committedTo } = this.#redo
    return this.#db.syncWal().then(() => {
      if (commit < this.#durableCommit) return
      this.#durableCommit = commit
      this.#redo.durableTo = committedTo
      this.synced.emit(heads)
    })
  }

  /** A sync begins that covers every commit so far. */
  #synced(): void {
    this.#syncTimer.cancel()
  }

  /** Slow ones count at once, quick ones bit by bit. */
  #took(ms: number): void {
    this.#syncMs = ms > this.#syncMs ? ms : this.#syncMs * 0.8 + ms * 0.2
  }

  // --- another incarnation ------------------------------------------------

  /**
   * No entry is made from here on, until `release`. Gives the ops of the open batch, which the caller takes back;
   * the first one's counter is `first`.
   */
  hold(): { ops: Op[]; first: number } {
    this.check()
    if (this.#held) throw new Error('invariant: the journal is held already')
    let end!: () => void
    this.#held = { over: new Promise((resolve) => { end = resolve }), end }
    const first = this.#opCount > 0 ? this.#firstOp : this.#nextOp
    const r = new Reader(this.#ops.take())
    const codec: InodeCodec = { outgoing: () => { throw new Error('reading') }, incoming: (i) => this.#table[i]! }
    const ops: Op[] = []
    while (ops.length < this.#opCount) ops.push(decodeOp(r, codec))
    this.#ops.reset()
    this.#opCount = 0
    this.#nextOp = first
    this.#chunks = []
    this.#table = [this.#incarnation]
    this.#redo.giveUp()
    this.#opaque = true
    this.#change()
    return { ops, first }
  }

  get isHeld(): boolean { return this.#held !== null }

  /** Entries are made again, by `incarnation` (a local index; a new one's log is empty). */
  release(incarnation: number): void {
    if (incarnation !== this.#incarnation) {
      this.#incarnation = incarnation
      this.#nextOp = this.#nextIno = 1
      this.#table = [incarnation]
      this.#opaque = true
      this.#change()
    }
    const held = this.#held
    this.#held = null
    // When what was taken back is in again.
    if (held) this.#timers.soon(held.end)
  }

  // --- redo -----------------------------------------------------------------

  /**
   * Once, before anything else: applies what the redo file at `path` has and the index has not, and uses the file from
   * then on. `apply` applies an op of our own with its id; `written` makes the op of a write that had none, if its file is
   * there. STORE_DAMAGED if one is refused that was not.
   */
  recover(path: string, apply: (op: Op, id: number) => string, written: (write: JournaledWrite) => Op | undefined): void {
    const from = this.#nextOp
    const lost = this.#redo.lost(path, from)
    if (!lost) return
    const redo = (op: Op) => {
      const outcome = apply(op, this.newOpId())
      if (outcome !== '') throw fail('STORE_DAMAGED', `the redo file ${path} does not fit the index (${op.type}: ${outcome}); restore the store from a copy`)
      if (op.type === 'create' && Math.floor(op.ino / INO_HIGH) === this.incarnation && !isSpare(op.ino)) {
        this.#nextIno = Math.max(this.#nextIno, op.ino % INO_HIGH + 1)
      }
      this.append(op)
    }
    lost.ops.forEach(redo)
    for (const write of lost.writes) {
      const op = written(write)
      if (op) redo(op)
    }
    if (this.#nextOp === from) return
    this.#redo.recovered(lost.last)
    noteRecovered(this.#db, { incarnation: this.incarnation, from, to: this.#nextOp - 1 })
    this.commit()
    this.#synced()
    this.#db.syncWalNow()
  }

  /** Commits, lets `work` run with no transaction open (a checkpoint), and starts the next. */
  between(work: () => void): void {
    this.commit()
    this.#commit.run()
    try { work() } finally { this.#begin.run() }
  }

  stop(e: Error): void {
    if (this.#stopped) return
    this.#stopped = e
    this.#synced()
    this.#timer.cancel()
    this.failed.emit(e)
  }

  /** The last commit; the connection is left without a transaction. */
  close(): void {
    if (!this.#stopped) {
      this.commit()
      this.#commit.run()
      this.#stopped = new Error('closed')
    }
    this.#redo.close()
    this.#synced()
    this.#timer.cancel()
  }

  #writeEntry(): number {
    const head = this.#log.head(this.incarnation)
    const clockMs = Math.floor(this.#clock.nowMs())
    const first = this.#opCount > 0 ? this.#firstOp : this.#nextOp
    const context = this.#context().map(([inc, seq]): [number, number] => [this.#codec.outgoing(inc), seq])
    const own = this.#log.incarnationId(this.incarnation)
    const sealed = this.#sealer.sealOps(this.#ops.take(), entryAad(this.#drive, own, head.seq + 1))
    const header = encodeHeader({
      drive: this.#drive,
      incarnation: own,
      seq: head.seq + 1,
      previous: head.hash,
      clockMs,
      firstOp: first,
      opCount: this.#opCount,
      incarnations: this.#table.map((i) => this.#log.incarnationId(i)),
      context,
      chunks: this.#chunks,
      opsHash: hashOf(sealed),
    })
    this.#log.append(this.incarnation, head.seq + 1, header, this.#sealer.sign(header), sealed)
    const count = this.#opCount
    this.#isForced = false
    this.#ops.reset()
    this.#opCount = 0
    this.#chunks = []
    this.#table = [this.incarnation]
    // Half as hysteresis: truncation scans the sizes.
    this.entryClosed.emit({ seq: head.seq + 1, clockMs, first, count })
    const keepBytes = this.canTruncate && this.room.isLow ? LOW_KEEP_LOG_BYTES : KEEP_LOG_BYTES
    if (this.canTruncate && this.#log.head(this.incarnation).bytes > keepBytes * 1.5) this.#log.truncate(this.incarnation, keepBytes)
    return head.seq + 1
  }
}
