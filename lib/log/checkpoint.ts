/**
 * Moves the write-ahead log into the database, off the main thread: a thread with
 * a connection of its own runs PASSIVE checkpoints, which wait for nobody.
 * Under steady writing the log would still never start over, because new frames
 * always follow; so when the thread is through and the log is long, the last few
 * frames are moved between two transactions of the main connection, and the next
 * write starts the log from its front.
 *
 * While another connection reads (a snapshot for a device that joins), the log cannot
 * start over: it grows until that has ended. The main thread never waits for it.
 *
 * On a disk that is nearly full the log must not grow while the thread catches up. There the main thread
 * makes the checkpoint itself, right after the commit that has used half of the log.
 */
import type { Journal } from './journal.js'
import { FRAME_BYTES, type Database } from '../store/index/database.js'
import { indexThread } from '../store/index/index-thread.js'

/** The thread is asked when the log has grown by this share of what database.ts keeps written (6 MiB of 32)... */
const STEP_SHARE = 0.1875
/** ...and it starts over when it is this long: before it outgrows that. */
const RESTART_SHARE = 0.625
/** As much as the main thread may move by itself, within milliseconds. */
const REST_BYTES = 4 << 20
/** From here on the disk is slower than the writers: each commit waits a little, so that the thread catches up. */
const LONG_BYTES = 256 << 20
const SLOWED_MS = 40
const SLOWED_EVERY_COMMITS = 16

export class Checkpointer {
  readonly #db: Database
  readonly #journal: Journal
  readonly #index
  readonly #pause = new Int32Array(new SharedArrayBuffer(4))
  #busy = false
  #closed = false
  #isRestarting = false
  /** Bytes of the log when it was last looked through, and of those that are in the database. */
  #seenBytes = 0
  #movedBytes = 0
  #commits = 0

  constructor(db: Database, journal: Journal) {
    this.#db = db
    this.#journal = journal
    this.#index = indexThread(db)
    journal.committed.on(() => this.#look())
  }

  #look(): void {
    if (this.#closed) return
    if (this.#journal.room.isLow) {
      const kept = this.#db.keptWalBytes
      if (this.#db.logRoom() < kept / 2 || this.#db.walBytes() > kept / 2) this.#restart()
      return
    }
    const size = this.#db.walBytes()
    if (size < this.#seenBytes) this.#seenBytes = this.#movedBytes = 0
    // Of what a reader holds back nothing comes nearer by waiting.
    if (this.#busy && size - this.#movedBytes > LONG_BYTES && ++this.#commits % SLOWED_EVERY_COMMITS === 0) Atomics.wait(this.#pause, 0, 0, SLOWED_MS)
    if (!this.#busy && size - this.#seenBytes >= this.#db.keptWalBytes * STEP_SHARE) this.#move()
  }

  #move(): void {
    this.#busy = true
    this.#index.checkpoint().then((done) => (done ? this.#done(done.log * FRAME_BYTES, done.checkpointed * FRAME_BYTES) : this.#moveHere()), (e: Error) => {
      this.#busy = false
      // A damaged index or a full disk shows itself at the next commit too; the log grows until then.
      if (!this.#closed) process.emitWarning(`checkpoint failed: ${e.message}`)
    })
  }

  /** No thread can be started once the program on disk has been replaced. */
  #moveHere(): void {
    this.#busy = false
    if (this.#closed || this.#journal.stopped) return
    this.#seenBytes = this.#db.walBytes()
    this.#restart()
  }

  #done(seen: number, moved: number): void {
    this.#busy = false
    this.#seenBytes = seen
    this.#movedBytes = moved
    if (this.#closed || this.#journal.stopped) return
    const now = this.#db.walBytes()
    if (now < this.#db.keptWalBytes * RESTART_SHARE) return
    // What came meanwhile is the thread's too, unless it is little. What a reader holds back waits for the next step.
    if (now - moved > REST_BYTES) {
      if (moved >= seen) this.#move()
      return
    }
    this.#restart()
  }

  #restart(): void {
    // `between` commits, which would come here again.
    if (this.#isRestarting) return
    this.#isRestarting = true
    const { sql } = this.#db
    try {
      this.#journal.between(() => {
        // For a reader that has just begun SQLite would wait 5 s.
        sql.pragma('busy_timeout = 0')
        while (!this.#tryRestart() && this.#journal.room.makeRoom()) { /* until it fits, or nothing is left */ }
      })
      this.#journal.room.logChanged()
    } catch (e) {
      this.#journal.stop(e as Error)
    } finally {
      this.#isRestarting = false
      sql.pragma(`busy_timeout = ${BUSY_TIMEOUT_MS}`)
    }
  }

  /** False: there is no room for a larger database. Then the log is as it was, and goes on. */
  #tryRestart(): boolean {
    const { sql } = this.#db
    try {
      const [{ busy }] = sql.pragma('wal_checkpoint(RESTART)') as [{ busy: number }]
      if (busy !== 0) return true
      this.#seenBytes = this.#movedBytes = 0
      // The log starts over with the next write. This one changes nothing, and lets `logRoom` see that at once.
      sql.pragma('user_version = 0')
      return true
    } catch (e) {
      if ((e as { code?: unknown }).code === 'SQLITE_FULL') return false
      throw e
    }
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#closed = true
    await this.#index.close()
  }
}

/** What better-sqlite3 opens a database with. */
const BUSY_TIMEOUT_MS = 5000
