/**
 * Makes the journal's changes survive a power cut.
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

/** A commit that nobody waits for is synced this long after: a power cut may take the last seconds, never more. */
const SYNC_AFTER_MS = 2000

/** A disk that syncs in less is waited for on the loop, if nobody else is there. */
const QUICK_SYNC_MS = 1

/** Local index of an incarnation, and a seq of its log. */
export interface EntryPlace {
  log: number
  seq: number
}

/** As Journal. */
export interface Committer {
  readonly isHeld: boolean
  readonly stopped: Error | null
  readonly incarnation: number
  readonly nextOpCounter: number
  readonly pending: Port<PendingContent>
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
  /** As the two above, of those who want an entry. */
  #entering: Promise<EntryPlace> | null = null
  #enteringNext: Promise<EntryPlace> | null = null
  /** What a sync of the log took lately, milliseconds. */
  #syncMs = 0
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
  /** Called when commits became durable, with the last seq of each log in them. */
  readonly synced = new Signal<[heads: ReadonlyMap<number, number>]>()

  constructor(journal: Committer, parts: DurabilityParts) {
    this.#journal = journal
    this.#p = parts
    this.#syncTimer = new Alarm(parts.timers)
    this.#heads = parts.log.heads()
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
   * Resolves when everything appended so far survives power loss. `alone`: the
   * caller knows of nobody else who would wait for this thread; then, on a disk
   * that answers quickly, it is synced right here, which saves two wake-ups.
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
   * Makes a small write durable before it is in the tree. Gives the number of its record. Undefined: it has to get into the tree now, since a
   * commit or a record is under way, or has to come first. `alone`: as `durable`.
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
      return Promise.reject(e)
    }
    if (way === 'nothing') return Promise.resolve()
    return this.#under(way === 'redo' ? this.#p.redo.write() : this.#syncWal())
  }

  /** Who comes while `writing` goes on shares the round after it. */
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

  /** What makes everything so far durable: nothing, writing the record that is prepared now, or a sync of the commit made now. */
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

  /** Whether what the redo file lacks fits into it, and is prepared. */
  #record(writes: JournaledWrite[] = []): boolean {
    const batch = this.#p.batch.forRedo(this.#journal.nextOpCounter)
    const room = this.#p.redo.record(batch, writes, this.#commits + 1, this.#durableCommit)
    if (room === 'none') return false
    if (room === 'turned') this.#due = true
    // After the reply.
    if (this.#due)
      this.#p.timers.soon(() => {
        void this.#empty()
      })
    return true
  }

  /** Brings what is in the full half of the redo file into the index. */
  async #empty(): Promise<void> {
    if (!this.#due || this.#journal.stopped || this.#isEmptying) return
    this.#isEmptying = true
    try {
      if (!this.#p.redo.writes.isEmpty) {
        await this.#journal.pending.to.flushAll()
        // Else the next fsync would have to wait for the commit.
        await this.#journal.durable()
      }
      // Only when it would not take along what the redo file lacks.
      if (!this.#opaque && this.#p.redo.hasAll(this.#p.batch.count)) await this.settle()
    } catch {
      /* who syncs the file is told, and stopped, every caller learns from check() */
    } finally {
      this.#isEmptying = false
    }
  }

  /** Commits, and makes that durable off the loop, whatever the redo file has. */
  settle(): Promise<void> {
    return this.#journal.whole(() => {
      this.#journal.end()
      return this.#sync()
    })
  }

  /** Makes durable what is committed. */
  #sync(): Promise<void> {
    return this.#syncWal().catch((e: Error) => {
      this.#journal.stop(e)
      throw e
    })
  }

  /**
   * As `durable`, but in entries, as others get them: gives the last one of our log. Calls that come while the log is
   * synced share the next round.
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
      return Promise.reject(e)
    }
    const place = { log: this.#journal.incarnation, seq: this.#p.log.head(this.#journal.incarnation).seq }
    if (this.#commits <= this.#durableCommit) return Promise.resolve(place)
    const round = this.#sync().then(() => place)
    this.#entering = round
    const done = () => {
      if (this.#entering === round) this.#entering = null
    }
    round.then(done, done)
    return round
  }

  #settleLater(): void {
    // The next commit comes by itself where files are in the making, and is not to be hurried.
    const done = this.#p.isMakingFiles() ? this.#sync() : this.settle()
    done.catch(() => {
      /* stopped; every caller learns from check() */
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

  /** Slow ones count at once, quick ones bit by bit. */
  #took(ms: number): void {
    this.#syncMs = ms > this.#syncMs ? ms : this.#syncMs * 0.8 + ms * 0.2
  }
}
