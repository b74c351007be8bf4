/**
 * Group commit. Ops enter one SQLite transaction that stays open across them;
 * a commit closes the batch into one signed entry, writes it in the same
 * transaction, and starts the next. durability.ts decides when and how that reaches the disk.
 */
import { fail } from '../errors.js'
import type { Timers } from '../clock.js'
import { knob } from '../knobs.js'
import { COUNTER_LIMIT, ROLLOVER_AT } from '../limits.js'
import type { Database } from '../store/index/database.js'
import { CommitSchedule, LOOK_AGAIN_MS } from './commit-schedule.js'
import { CommitSize, type CommitRoom } from './commit-size.js'
import { InMaking } from './in-making.js'
import { Intents } from './intents/intents.js'
import type { JournaledWrite, JournaledWrites } from './journaled-writes.js'
import type { Log } from './log.js'
import { firstInoCounter } from './first-ino-counter.js'
import { INO_HIGH, type Op } from './ops.js'
import { recoverLost, type Recovery } from './recovery.js'
import { RedoTail } from './redo-tail.js'
import { isSpare, SpareNumbers } from './spare-numbers.js'
import { Signal } from '../util/signal.js'
import { NO_PENDING_CONTENT } from './pending-content.js'
import { Port } from '../util/port.js'
import { Durability, type EntryPlace } from './durability.js'
import { OpBatch, type OpBatchParts } from './op-batch.js'
import { Trickles } from './trickles.js'

/**
 * A commit comes early when this many ops or bytes of them have gathered, so that it never
 * holds the loop for long. Not less: names and hashes are random keys, and each
 * commit writes every page that it touched.
 */
const COMMIT_OPS = knob('journal.COMMIT_OPS', 12288)
const COMMIT_BYTES = 2 << 20
/** Work that needs a commit waits this long for a program to finish the file that it is making. */
export const WHOLE_MS = 100
/** ...until the batch has so many times the ops that an entry is to have. */
const OVERFULL_TIMES = 4
/** A batch looks for its end when this many times its size would not fit the disk. */
const EARLY_TIMES = 1.5
/** Sealed bytes of each log that stay when all have them: a device that is put back to a backup goes on with these. */
export const KEEP_LOG_BYTES = 8 << 20
/** The same for the only device of a drive when its disk is nearly full: otherwise deleting would take more than it frees. */
const LOW_KEEP_LOG_BYTES = 64 << 10

/** Rows that are written behind: the tree's. */
export interface WrittenBehind {
  readonly dirtyCount: number
  flush(): void
  /** The inode with this number, if there is one. */
  get?(ino: number): unknown
}

export interface JournalParts extends OpBatchParts {
  db: Database
  rows: WrittenBehind
  timers: Timers
  incarnation: number
  /** The disk, which limits the size of a transaction. */
  room: CommitRoom
  /** Whether other devices may have entries of this device's log that it has lost. */
  mayBeBehind(): boolean
  /** Whether small continuous writes may wait for a common commit. By default they may. */
  batchesWrites?: () => boolean
}

export type { EntryPlace }

export class Journal {
  readonly #db: Database
  readonly #rows: WrittenBehind
  readonly #log: Log
  readonly #timers: Timers
  #incarnation: number

  #nextOp: number
  #nextIno: number
  /** The value of a counter at which the log is due to be replaced. Tests lower it. */
  rolloverAt = ROLLOVER_AT
  #isRecovering = false
  readonly #spare: SpareNumbers
  #changed = false
  #isForced = false
  /** More ops come that belong to those in the batch. */
  #isTogether = false
  #maySplit = false
  readonly #schedule: CommitSchedule
  readonly #trickles: Trickles
  /** Invariant: a timer for `end` is set while it has files. */
  readonly #deferred = new Set<number>()
  #stopped: Error | null = null

  readonly #size: CommitSize
  /** The open transaction is large, and ends in the next turn of the loop. */
  #isHurried = false
  #isShortOfRoom = false

  readonly #redo: RedoTail
  readonly #batch: OpBatch
  readonly #durability: Durability
  readonly intents: Intents
  /** As Durability.synced. */
  readonly synced: Durability['synced']

  /** Whether no transaction is open on purpose. */
  #hasLeftTransaction = false
  readonly #begin
  readonly #commit
  readonly #setCounters
  /** Called after each commit, with its entry's seq (0: none). */
  readonly committed = new Signal<[seq: number]>()
  readonly failed = new Signal<[e: Error]>()
  readonly pending = new Port(NO_PENDING_CONTENT)
  readonly room: CommitRoom
  /** Called within the transaction when an entry was closed. */
  readonly entryClosed = new Signal<[entry: { seq: number; clockMs: number; first: number; count: number }]>()
  #isLive = false
  /** No entry was made since the session began, or since the last link was lost. Lost entries may come back, and have the next numbers. */
  #isFirstBatch = true
  readonly #mayBeBehind: () => boolean
  /** While many devices write, they apply each other's entries only this often, so committing sooner would gain nothing. */
  roundMs = 0
  /** A quorum keeps what is committed here: nothing is lost if the index is behind. */
  isKeptElsewhere = false
  /** Used while others are listening. */
  readonly #making = new InMaking(this.pending, () => this.#timers.nowMs())
  /** Who waits until files are whole. */
  readonly #waiting = new Set<() => void>()
  /** Ops in an entry, at most. */
  maxOps = COMMIT_OPS.value
  /** Ops were taken back and wait to be put in again: until then nothing is durable. */
  #held: { over: Promise<void>; end: () => void } | null = null
  /** Sealed bytes of our own log that are kept; more than one device needs may be asked for. */
  canTruncate = true

  constructor(o: JournalParts) {
    this.room = o.room
    this.#mayBeBehind = o.mayBeBehind
    this.#db = o.db
    this.#rows = o.rows
    this.#log = o.log
    this.#timers = o.timers
    this.#schedule = new CommitSchedule(this, o.timers, () => this.#endIfDue())
    this.#trickles = new Trickles(o.batchesWrites)
    this.#incarnation = o.incarnation
    this.#size = new CommitSize(o.db)
    this.#spare = new SpareNumbers(o.clock, (ino) => o.rows.get?.(ino) !== undefined)
    this.#redo = new RedoTail(o.db, () => ({
      sealer: o.sealer,
      drive: o.drive,
      incarnation: o.log.incarnationId(this.incarnation),
    }))
    const row = o.db.sql.prepare('SELECT next_op, next_ino FROM counter WHERE inc = ?').get(o.incarnation) as
      { next_op: number; next_ino: number } | undefined
    this.#nextOp = row?.next_op ?? 1
    this.#nextIno = row?.next_ino ?? 1
    this.#begin = o.db.sql.prepare('BEGIN')
    this.#commit = o.db.sql.prepare('COMMIT')
    this.#setCounters = o.db.sql.prepare('INSERT OR REPLACE INTO counter VALUES (?, ?, ?)')
    this.#batch = new OpBatch(o, o.incarnation)
    this.intents = new Intents(this, { ...o, redo: this.#redo, batch: this.#batch })
    this.#durability = new Durability(this, {
      ...o,
      redo: this.#redo,
      batch: this.#batch,
      isMakingFiles: () => !this.#making.isEmpty,
    })
    this.synced = this.#durability.synced
    this.#begin.run()
    o.db.autocommitting.on(() => this.#noticeRollback())
  }

  get stopped(): Error | null {
    return this.#stopped
  }
  get isTogether(): boolean {
    return this.#isTogether
  }
  /** Local index of our own incarnation. */
  get incarnation(): number {
    return this.#incarnation
  }
  get nextOpCounter(): number {
    return this.#nextOp
  }
  /** The inode counters that this incarnation has used or skipped so far. */
  get inodesMade(): number {
    return this.#nextIno - 1
  }
  get isRolloverDue(): boolean {
    return Math.max(this.#nextOp, this.#nextIno) >= this.rolloverAt
  }
  /** Whether the log has every op, and the tree has every write in the redo file. */
  get isDrained(): boolean {
    return this.#batch.count === 0 && this.writes.isEmpty
  }
  /** Bytes of files that only the redo file has for good. */
  get writes(): JournaledWrites {
    return this.#redo.writes
  }

  /** A new inode number of our own. */
  newIno(): number {
    if (this.#held || (this.#isFirstBatch && this.#mayBeBehind())) return this.spareIno()
    this.#nextIno = Math.max(this.#nextIno, firstInoCounter(this.#log.incarnationId(this.incarnation), this.rolloverAt))
    return this.#idOf(this.#nextIno++)
  }

  /**
   * Invariant: no new op or inode gets a counter from COUNTER_LIMIT on. A store of an older version may be past it. That
   * store still recovers its redo file under the former ids, and may be held, during which no op is logged.
   */
  #idOf(counter: number): number {
    if (counter >= COUNTER_LIMIT && !this.#isRecovering && !this.#held) {
      throw fail(
        'ENOSPC',
        "this device's log has run out of numbers; run `dfs stop` and mount the drive again to start a new log",
      )
    }
    return this.incarnation * INO_HIGH + counter
  }

  /** A new inode number that is also safe if the counter is out of date. For inodes that dfs makes for itself. */
  spareIno(): number {
    return this.#spare.next(this.incarnation)
  }

  /** The id of the op that comes next; `append` it right after it was applied. */
  newOpId(): number {
    this.check()
    return this.#idOf(this.#nextOp)
  }

  /** Puts an applied op into the batch. */
  append(op: Op): void {
    if (this.#held) throw new Error('invariant: an op while the journal is held')
    this.#batch.add(op)
    this.#nextOp++
    if (op.type === 'content') this.#redo.add(op)
    this.intents.appended(op)
    if (this.#isLive) this.#making.note(op)
    this.#change(this.#isLive && this.#trickles.note(op, this.#timers.nowMs()))
    if (!this.#isTogether) this.#endIfFull()
    else if (this.#maySplit && this.#batch.bytes >= COMMIT_BYTES) this.#split()
  }

  /** Ends an entry that is full, without a commit. The redo file cannot follow that, so `together` commits the rest. */
  #split(): void {
    this.#writeEntry()
    this.#isForced = true
    this.#changedWithoutOp()
  }

  /** What `work` appends comes into one commit. It must not wait. */
  together<T>(work: () => T): T {
    if (this.#isTogether) return work()
    this.#isTogether = this.#maySplit = true
    try {
      return work()
    } finally {
      this.#isTogether = this.#maySplit = false
      if (this.#isForced) this.commit()
      else this.#endIfFull()
    }
  }

  /** Before the batch is written anywhere. */
  takeOwed(): void {
    if (!this.pending.to.isOwed && !this.pending.to.hasSyncedAppends) return
    const isTogether = this.#isTogether
    this.#isTogether = true
    try {
      this.pending.to.submitOwed()
    } catch (e) {
      this.stop(e as Error)
      throw e
    } finally {
      this.#isTogether = isTogether
    }
    this.check()
  }

  #endIfFull(): void {
    if (this.#isNearlyTooLarge && !this.room.fitsCommit(this.#commitBytes)) this.commit()
    else if (
      this.#batch.count >= this.maxOps ||
      this.#batch.bytes >= COMMIT_BYTES ||
      (!this.#making.isEmpty && this.#isNearlyTooLarge)
    )
      this.#full()
  }

  get #commitBytes(): number {
    return this.#size.open(this.#batch.count, this.#batch.bytes)
  }

  /** Early enough for the batch to end between two files. */
  get #isNearlyTooLarge(): boolean {
    return !this.room.fitsCommit(this.#commitBytes * EARLY_TIMES)
  }

  /** Whether `ops` of other devices, with `bytes` of log entries, may be applied in one transaction. */
  fitsOneCommit(ops: number, bytes: number): boolean {
    return this.room.fitsCommit(this.#size.of(ops, bytes))
  }

  /** Whether the disk has room for them at all. An entry without ops is always taken: it lets deleted data go. */
  hasRoomFor(ops: number, bytes: number): boolean {
    if (ops === 0) return true
    this.#isShortOfRoom = !this.room.hasRoomFor(this.#size.of(ops, bytes))
    return !this.#isShortOfRoom
  }

  /** Whether the last ops that `hasRoomFor` was asked about did not fit. */
  get isShortOfRoom(): boolean {
    return this.#isShortOfRoom
  }

  /** Ends the batch here, or as soon as that cuts no file off from its content. */
  #full(): void {
    if (this.#making.isEmpty || this.#batch.count >= this.maxOps * OVERFULL_TIMES || this.#batch.bytes >= COMMIT_BYTES)
      return this.commit()
    if (this.#making.isDue) return
    this.#making.mayEnd()
    // The op that has just come is not over.
    this.#timers.soon(() => this.closed())
  }

  /**
   * Something in the transaction changed that is no op of ours. `derived`: it comes again by itself, or need not (access times,
   * unnamed inodes that are gone), should a crash lose it. `incidental`: the same, and it is not worth a commit of its own.
   */
  touched(what: 'local' | 'derived' | 'incidental' = 'local'): void {
    if (what === 'local') this.#changedWithoutOp()
    this.#change(what === 'incidental')
    if (this.#stopped) return
    this.#size.countRows(this.#rows.dirtyCount)
    if (this.#isHurried || !this.#isNearlyTooLarge) return
    // Not now: the caller may be in the middle of a change.
    this.#isHurried = true
    this.#timers.soon(() => {
      if (!this.#isHurried || this.#stopped) return
      try {
        this.end()
      } catch {
        /* stopped; every caller learns from check() */
      }
    })
  }

  #changedWithoutOp(): void {
    this.#durability.changedWithoutOp()
    this.intents.block()
  }

  /** Whether the next small change to this file will wait for others. */
  isTrickling(ino: number): boolean {
    return this.#isLive && !this.#held && this.#trickles.has(ino, this.#timers.nowMs())
  }

  /** Call it when a file gets unflushed writes. */
  written(ino: number): void {
    this.#trickles.written(ino)
  }

  /** Has the next commit take along what was appended to a trickling file, which then needs only one chunk. */
  flushLater(ino: number): void {
    if (this.#stopped) return
    this.#trickles.continued(ino, this.#timers.nowMs())
    this.#deferred.add(ino)
    this.#schedule.patiently()
  }

  /** Ends the longer delay for trickles and bookkeeping, and schedules an ordinary commit. */
  hurry(): void {
    if (this.#schedule.hasPatientChanges) this.#change()
  }

  #change(mayWait = false): void {
    this.#changed = true
    this.#schedule.changed(mayWait)
  }

  /** The time for the next entry has come. */
  #endIfDue(): void {
    if (this.#stopped) return
    if (!this.#making.mayEnd()) this.#schedule.lookAgain()
    else
      try {
        this.end()
      } catch {
        /* stopped; every caller learns from check() */
      }
  }

  /** A program has closed a file: somebody may have waited for this moment. */
  closed(): void {
    if (this.#stopped) return
    if (this.#making.isDue && this.#making.mayEnd()) {
      try {
        this.end()
      } catch {
        /* stopped; every caller learns from check() */
      }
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
        try {
          resolve(work())
        } catch (e) {
          reject(e as Error)
        }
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
    for (const ino of this.#deferred) if (this.#deferred.delete(ino) && !this.#held) this.pending.to.flush(ino)
    this.commit()
  }

  /** Brings what was written to the files that the batch makes into the batch, but for one. Not while an op is applied. */
  takeAlong(but = 0): void {
    if (!this.#held) this.#making.flush(but)
  }

  /** What was written to these and is not in the entry that has ended follows in the next. */
  #cut(made: ReadonlySet<number>): void {
    if (made.size > 0)
      this.#timers.soon(() => {
        if (!this.#stopped && !this.#held) for (const ino of made) this.pending.to.flush(ino)
      })
  }

  /** Whether the batch makes this file, and takes along what is written to it. */
  takesAlong(ino: number): boolean {
    return this.#isLive && this.#making.has(ino)
  }

  /** Before each change. STORE_STOPPED, also when SQLite has rolled the open transaction back: what is in memory is no longer what the index has. */
  check(): void {
    if (!this.#stopped && !this.#db.sql.inTransaction) this.#noticeRollback()
    if (this.#stopped) throw fail('STORE_STOPPED', `the store has stopped: ${this.#stopped.message}`, this.#stopped)
  }

  /** Stops, and opens a transaction that is never committed, so that nothing more reaches the index. */
  #noticeRollback(): void {
    if (this.#hasLeftTransaction) return
    this.#begin.run()
    this.stop(fail('STORE_STOPPED', 'the index has rolled back its transaction'))
  }

  /** Whether others wait for what changes here: then commits come soon, and are made durable at once. */
  get isLive(): boolean {
    return this.#isLive
  }
  set isLive(isLive: boolean) {
    if (this.#isLive && !isLive) this.#isFirstBatch = true
    this.#isLive = isLive
  }

  /** An entry without ops: it says what we have seen. What `following` changes shares its commit. */
  state(following?: () => void): void {
    this.#isForced = true
    this.#changed = true
    if (following) {
      this.check()
      this.takeOwed()
      this.#writeEntry()
      this.#changedWithoutOp()
      following()
    }
    this.commit()
  }

  /** Ends the batch and commits; does not sync. */
  commit(): void {
    this.check()
    this.takeOwed()
    this.#schedule.committing(this.#deferred.size > 0)
    if (!this.#changed && this.#rows.dirtyCount === 0) return
    this.room.beforeCommit(this.#commitBytes)
    const isRedone = this.#redo.hasAll(this.#batch.count)
    try {
      this.#rows.flush()
      const seq = this.#batch.count > 0 || this.#isForced ? this.#writeEntry() : 0
      this.#cut(this.#making.clear())
      this.#setCounters.run(this.incarnation, this.#nextOp, this.#nextIno)
      if (!this.#held) this.#redo.note(this.#mayBeBehind())
      this.intents.note()
      this.#commit.run()
      this.#begin.run()
      this.#changed = false
      this.#isHurried = false
      this.#size.committed()
      this.room.logChanged()
      this.#durability.committed(isRedone, this.#isLive)
      this.committed.emit(seq)
    } catch (e) {
      this.stop(e as Error)
      throw e
    }
  }

  /** As Durability.durable. */
  durable(alone = false): Promise<void> {
    return this.#held ? this.#held.over.then(() => this.durable(alone)) : this.#durability.durable(alone)
  }

  /** As Durability.entered. */
  entered(): Promise<EntryPlace> {
    return this.#held ? this.#held.over.then(() => this.entered()) : this.#durability.entered()
  }

  /** As Durability.journaled. Declines while a rollover is due, which has to wait until the tree has all such writes. */
  journaled(write: JournaledWrite, alone: boolean): { number: number; done: Promise<void> } | undefined {
    return this.isRolloverDue ? undefined : this.#durability.journaled(write, alone)
  }

  /** As Durability.settle. */
  settle(): Promise<void> {
    return this.#durability.settle()
  }

  /** As `settle`, except for the changes that may wait. */
  settleUrgent(): Promise<void> {
    return this.#schedule.hasOnlyPatientChanges ? this.#durability.syncCommitted() : this.settle()
  }

  get isSyncing(): boolean {
    return this.#durability.isSyncing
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
    this.#held = {
      over: new Promise((resolve) => {
        end = resolve
      }),
      end,
    }
    const ops = this.#batch.takeBack()
    const first = (this.#nextOp -= ops.length)
    this.#redo.giveUp()
    this.#changedWithoutOp()
    this.#change()
    return { ops, first }
  }

  get isHeld(): boolean {
    return this.#held !== null
  }

  /** Entries are made again, by `incarnation` (a local index; a new one's log is empty). */
  release(incarnation: number): void {
    if (incarnation !== this.#incarnation) {
      this.#incarnation = incarnation
      this.#nextOp = this.#nextIno = 1
      this.#batch.reset(incarnation)
      this.#redo.rebind()
      this.#changedWithoutOp()
      this.#change()
    }
    const held = this.#held
    this.#held = null
    // When what was taken back is in again.
    if (held) this.#timers.soon(held.end)
  }

  // --- redo -----------------------------------------------------------------

  /** Once, before anything else: applies what the redo file and the intent ring have and the index has not, and uses them from then on. */
  recover(recovery: Recovery): void {
    const from = this.#nextOp
    const together = (work: () => void) => {
      this.#isTogether = true
      try {
        work()
      } finally {
        this.#isTogether = false
      }
    }
    this.#isRecovering = true
    recoverLost({ journal: this, db: this.#db, tail: this.#redo, together }, recovery)
    this.#isRecovering = false
    const isRecovered = this.#nextOp > from
    if (recovery.replay) recovery.replay.commit()
    else if (isRecovered) this.commit()
    if (!isRecovered) return
    this.#durability.cancelSync()
    this.#db.syncWalNow()
  }

  /** During `recover`: applies and appends an op that the index has lost, and returns its outcome. */
  redo(op: Op, apply: (op: Op, id: number) => string): string {
    const outcome = apply(op, this.newOpId())
    if (outcome !== '') return outcome
    if (op.type === 'create' && Math.floor(op.ino / INO_HIGH) === this.incarnation && !isSpare(op.ino)) {
      this.#nextIno = Math.max(this.#nextIno, (op.ino % INO_HIGH) + 1)
    }
    this.append(op)
    return ''
  }

  /** Commits, lets `work` run with no transaction open (a checkpoint), and starts the next. */
  between(work: () => void): void {
    this.commit()
    this.#commit.run()
    this.#hasLeftTransaction = true
    try {
      work()
    } finally {
      this.#hasLeftTransaction = false
      this.#begin.run()
    }
  }

  stop(e: Error): void {
    if (this.#stopped) return
    this.#stopped = e
    this.#durability.cancelSync()
    this.#schedule.cancel()
    this.failed.emit(e)
  }

  /** The last commit; the connection is left without a transaction. */
  close(): void {
    if (!this.#stopped) {
      if (this.intents.hasSpareRecords) this.#changed = true
      this.commit()
      this.#commit.run()
      this.#hasLeftTransaction = true
      this.#stopped = new Error('closed')
      this.intents.shrink()
    }
    this.intents.close()
    this.#redo.close()
    this.#durability.cancelSync()
    this.#schedule.cancel()
  }

  #writeEntry(): number {
    const entry = this.#batch.writeEntry(this.#nextOp)
    this.#isForced = this.#isFirstBatch = false
    this.entryClosed.emit(entry)
    // Half as hysteresis: truncation scans the sizes.
    const keepBytes = this.canTruncate && this.room.isLow ? LOW_KEEP_LOG_BYTES : KEEP_LOG_BYTES
    if (this.canTruncate && this.#log.head(this.incarnation).bytes > keepBytes * 1.5)
      this.#log.truncate(this.incarnation, keepBytes)
    return entry.seq
  }
}
