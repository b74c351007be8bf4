/**
 * Makes the journal's changes survive a power cut.
 *
 * COMMIT does not sync. `durable()` writes the new ops to the redo file (redo.ts) and leaves the commit for later.
 * Where that is not possible, it commits and fdatasyncs the WAL off the event loop. Calls that arrive meanwhile share
 * the next round. A failed sync or commit is never retried: the journal stops, and every later call fails.
 *
 * Invariant: a record is written to the redo file only while that file also holds every change since the last durable
 * commit, so the two together always restore everything that was reported as durable. The redo file cannot hold a
 * change that is not one of our ops (a chunk moved by gc, a file without a name). After such a change, the next
 * `durable` commits.
 */
import type { Timers } from '../clock.js'
import type { Database } from '../store/index/database.js'
import { Alarm } from '../util/alarm.js'
import type { JournaledWrite } from './journaled-writes.js'
import type { Log } from './log.js'
import { RedoTail } from './redo-tail.js'
import { Signal } from '../util/signal.js'
import { Port } from '../util/port.js'
import type { OpBatch } from './op-batch.js'
import type { PendingContent } from './pending-content.js'

/** A commit that nobody waits for is synced after this delay, so a power cut loses at most the last few seconds. */
const SYNC_AFTER_MS = 2000

/** If the disk syncs faster than this and no other request is waiting, the sync runs on the event loop. */
const QUICK_SYNC_MS = 1

/** Local index of an incarnation, and a seq of its log. */
export interface EntryPlace {
  log: number
  seq: number
}

/** The part of `Journal` that this module uses. The members are documented there. */
export interface Committer {
  readonly isHeld: boolean
  readonly stopped: Error | null
  readonly incarnation: number
  readonly nextOpCounter: number
  readonly pending: Port<PendingContent>
  readonly intents: { beforeRedo(): boolean }
  check(): void
  takeOwed(): void
  touched(): void
  end(): void
  whole<T>(work: () => T | Promise<T>): Promise<T>
  durable(): Promise<void>
  entered(): Promise<EntryPlace>
  stop(error: Error): void
}

export interface DurabilityParts {
  db: Database
  log: Log
  timers: Timers
  redo: RedoTail
  batch: OpBatch
  isMakingFiles(): boolean
}

export class Durability {
  readonly #journal: Committer
  readonly #p: DurabilityParts
  readonly #syncTimer: Alarm
  #syncing: Promise<void> | null = null
  #queued: Promise<void> | null = null
  /** Like `#syncing` and `#queued`, for callers of `entered`. */
  #entering: Promise<EntryPlace> | null = null
  #enteringNext: Promise<EntryPlace> | null = null
  /** A running estimate of the duration of a sync. */
  #syncMs = 0
  /** The open transaction holds a change that is not an op. */
  #opaque = false
  /** The number of commits so far, the last commit with a change that the redo file lacks, and the last durable one. */
  #commits = 0
  #opaqueCommit = 0
  #durableCommit = -1
  /** The last entry of each log as of the last commit. Entries added since are not included. */
  #heads: ReadonlyMap<number, number>
  /** One half of the redo file is full and needs a commit. */
  #due = false
  /** `#empty` is running: it flushes the content of files before that commit. */
  #isEmptying = false
  /** Called when commits became durable, with the last seq of each log in them. */
  readonly synced = new Signal<[heads: ReadonlyMap<number, number>]>()

  constructor(journal: Committer, parts: DurabilityParts) {
    this.#journal = journal
    this.#p = parts
    this.#syncTimer = new Alarm(parts.timers)
    this.#heads = parts.log.heads()
  }

  get isSyncing(): boolean {
    return this.#syncing !== null
  }

  /** The open transaction has a change that the redo file cannot hold. */
  changedWithoutOp(): void {
    this.#opaque = true
  }

  /** The journal has committed. `isRedone`: the redo file has all of its ops. `isLive`: other devices wait for it. */
  committed(isRedone: boolean, isLive: boolean): void {
    this.#heads = this.#p.log.heads()
    this.#commits++
    if (this.#opaque || !isRedone) this.#opaqueCommit = this.#commits
    this.#opaque = this.#due = false
    this.#p.redo.begin()
    if (this.#syncTimer.isSet) return
    if (isLive) this.#syncTimer.soon(() => this.#settleLater())
    else this.#syncTimer.after(SYNC_AFTER_MS, () => this.#settleLater())
  }

  /** Cancels the scheduled sync, because one begins that covers every commit so far, or the journal has ended. */
  cancelSync(): void {
    this.#syncTimer.cancel()
  }

  /**
   * Resolves when everything appended so far survives power loss. `alone` means that the caller knows of no other
   * request waiting for this thread. On a fast disk the sync then runs synchronously, which saves two wake-ups.
   */
  durable(alone = false): Promise<void> {
    if (this.#syncing === null) return alone && this.#syncMs < QUICK_SYNC_MS ? this.#now() : this.#round()
    // A sync is under way and may have started before our commit: share the round after it.
    return (this.#queued ??= this.#syncing
      .catch(() => {})
      .then(() => {
        this.#queued = null
        return this.#round()
      }))
  }

  async #now(): Promise<void> {
    const way = this.#prepare()
    if (way === 'nothing') return
    const start = this.#p.timers.nowMs()
    try {
      if (way === 'redo') this.#p.redo.writeNow()
      else {
        this.cancelSync()
        const heads = this.#p.log.heads()
        this.#p.db.syncWalNow()
        this.#durableCommit = this.#commits
        this.#p.redo.durableTo = this.#p.redo.committedTo
        this.synced.emit(heads)
      }
    } catch (e) {
      this.#journal.stop(e as Error)
      throw e
    }
    this.#took(this.#p.timers.nowMs() - start)
  }

  /**
   * Makes a small write durable before it is in the tree, and returns the number of its redo record. Returns undefined
   * if the write must go into the tree now, because a commit or a record is in progress or has to come first. `alone`
   * is as for `durable`.
   */
  journaled(write: JournaledWrite, alone: boolean): { number: number; done: Promise<void> } | undefined {
    this.#journal.check()
    if (this.#journal.isHeld || this.#syncing || this.#journal.pending.to.isOwed) return undefined
    if (this.#opaque || this.#opaqueCommit > this.#durableCommit || !this.#record([write])) return undefined
    const { number } = this.#p.redo
    if (!alone || this.#syncMs >= QUICK_SYNC_MS) return { number, done: this.#under(this.#p.redo.write()) }
    const start = this.#p.timers.nowMs()
    try {
      this.#p.redo.writeNow()
    } catch (e) {
      this.#journal.stop(e as Error)
      throw e
    }
    this.#took(this.#p.timers.nowMs() - start)
    return { number, done: Promise.resolve() }
  }

  #round(): Promise<void> {
    let way: 'nothing' | 'redo' | 'commit'
    try {
      way = this.#prepare()
    } catch (e) {
      return Promise.reject(e as Error)
    }
    if (way === 'nothing') return Promise.resolve()
    return this.#under(way === 'redo' ? this.#p.redo.write() : this.#syncWal())
  }

  /** Makes `writing` the current round. Callers that arrive during it share the next round. */
  #under(writing: Promise<void>): Promise<void> {
    const start = this.#p.timers.nowMs()
    const round = writing.then(
      () => this.#took(this.#p.timers.nowMs() - start),
      (e: Error) => {
        this.#journal.stop(e)
        throw e
      },
    )
    this.#syncing = round
    const done = () => {
      if (this.#syncing === round) this.#syncing = null
    }
    round.then(done, done)
    return round
  }

  /** Prepares a round and returns the remaining step: nothing, writing the redo record, or syncing the new commit. */
  #prepare(): 'nothing' | 'redo' | 'commit' {
    this.#journal.check()
    this.#journal.takeOwed()
    if (!this.#opaque && this.#opaqueCommit <= this.#durableCommit) {
      if (this.#p.redo.hasAll(this.#p.batch.count)) return 'nothing'
      if (this.#record()) return 'redo'
    }
    if (this.#p.redo.open()) this.#journal.touched()
    this.#journal.end()
    return 'commit'
  }

  /** Prepares a record of the changes that the redo file lacks. Returns false if the record does not fit. */
  #record(writes: JournaledWrite[] = []): boolean {
    if (!this.#p.redo.isOpen || !this.#journal.intents.beforeRedo()) return false
    const batch = this.#p.batch.forRedo(this.#journal.nextOpCounter)
    const room = this.#p.redo.record(batch, writes, this.#commits + 1, this.#durableCommit)
    if (room === 'none') {
      // The ring has announced this record's number, so no other record may get it before a durable commit.
      this.#journal.touched()
      return false
    }
    if (room === 'turned') this.#due = true
    // Deferred until after the reply to the caller.
    if (this.#due)
      this.#p.timers.soon(() => {
        void this.#empty()
      })
    return true
  }

  /** Commits the changes in the full half of the redo file to the index. */
  async #empty(): Promise<void> {
    if (!this.#due || this.#journal.stopped || this.#isEmptying) return
    this.#isEmptying = true
    try {
      if (!this.#p.redo.writes.isEmpty) {
        await this.#journal.pending.to.flushAll()
        // Otherwise the next fsync would have to wait for the commit.
        await this.#journal.durable()
      }
      // Commit only if that includes no change that the redo file lacks.
      if (!this.#opaque && this.#p.redo.hasAll(this.#p.batch.count)) await this.settle()
    } catch {
      /* a flush error is reported to the file's next fsync, and a stopped journal by check() */
    } finally {
      this.#isEmptying = false
    }
  }

  /** Commits and syncs off the event loop, regardless of what the redo file holds. */
  settle(): Promise<void> {
    return this.#journal.whole(() => {
      this.#journal.end()
      return this.syncCommitted()
    })
  }

  /** Makes the existing commits durable. */
  syncCommitted(): Promise<void> {
    return this.#syncWal().catch((e: Error) => {
      this.#journal.stop(e)
      throw e
    })
  }

  /**
   * Like `durable`, but puts the changes into log entries, as other devices receive them. Returns the last entry of our
   * log. Calls that arrive during the sync share the next round.
   */
  entered(): Promise<EntryPlace> {
    if (this.#entering === null) return this.#enter()
    return (this.#enteringNext ??= this.#entering
      .catch(() => {})
      .then(() => {
        this.#enteringNext = null
        return this.#journal.entered()
      }))
  }

  #enter(): Promise<EntryPlace> {
    try {
      this.#journal.end()
    } catch (e) {
      return Promise.reject(e as Error)
    }
    const place = { log: this.#journal.incarnation, seq: this.#p.log.head(this.#journal.incarnation).seq }
    if (this.#commits <= this.#durableCommit) return Promise.resolve(place)
    const round = this.syncCommitted().then(() => place)
    this.#entering = round
    const done = () => {
      if (this.#entering === round) this.#entering = null
    }
    round.then(done, done)
    return round
  }

  #settleLater(): void {
    // While files are being created, the next commit will come anyway and should not be forced early.
    const done = this.#p.isMakingFiles() ? this.syncCommitted() : this.settle()
    done.catch(() => {
      /* the journal has stopped, which check() reports to every caller */
    })
  }

  #syncWal(): Promise<void> {
    this.cancelSync()
    const commit = this.#commits
    const heads = this.#heads
    const { committedTo } = this.#p.redo
    return this.#p.db.syncWal().then(() => {
      if (commit < this.#durableCommit) return
      this.#durableCommit = commit
      this.#p.redo.durableTo = committedTo
      this.synced.emit(heads)
    })
  }

  /** Updates the estimate: it rises at once after a slow sync, and falls gradually after fast ones. */
  #took(ms: number): void {
    this.#syncMs = ms > this.#syncMs ? ms : this.#syncMs * 0.8 + ms * 0.2
  }
}
