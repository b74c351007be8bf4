/**
 * Stops waiting for former content that no device has. A fixed retention replicates its history like current files, so
 * the status and `dfs sync --wait` would otherwise wait until that history expires. The content may have been lost with a
 * device, or freed while the retention was automatic.
 *
 * Nothing is deleted. The version or deleted file is only retired (lib/tree/retired.ts), which makes its chunks spare. It
 * can still be restored if a device that has them returns.
 */
import { slicer, type Timers } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import { knob } from '../knobs.js'
import type { KnownCopies } from '../placement/known-copies.js'
import type { OwnShare } from '../placement/own-share.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'

const CHECK_MS = 5000
/** A search reads the whole history, so it is repeated ever more rarely while it finds nothing. */
const LONGEST_PAUSE_MS = 600_000
const BATCH_ROWS = knob('lost-history.BATCH_ROWS', 256)
const BATCH_CHUNKS = knob('lost-history.BATCH_CHUNKS', 1024)

/** The needed chunks that are elsewhere, and that a range of history rows refers to. `ino` is 0 unless a row keeps a deleted file. */
const MISSING = `WITH used AS (
    SELECT n, 0 AS ino, chunk FROM history_extent WHERE n > :after AND n <= :last AND len > 0
    UNION SELECT h.n, h.was, e.chunk FROM history h JOIN extent e ON e.ino = h.was
      WHERE h.n > :after AND h.n <= :last AND h.gone = 1)
  SELECT n, ino, num, id FROM used JOIN chunk ON num = used.chunk WHERE seg = ${ELSEWHERE} AND refs > past`

interface Reference {
  n: number
  ino: number
  num: number
  id: Buffer
}

export interface LostHistoryHost {
  readonly tasks: Tasks
  readonly timers: Timers
  readonly db: Database
  readonly chunks: ChunkTable
  readonly replica: Pick<Replica, 'history' | 'journal' | 'tree'>
  readonly ownShare: Pick<OwnShare, 'plan' | 'lacks'>
  readonly copies: Pick<KnownCopies, 'isThisKeeper' | 'isOwed' | 'canAskAll' | 'lackedByAll'>
}

export class LostHistory {
  readonly #host: LostHistoryHost
  readonly #ticker: Alarm
  readonly #pauses = new Backoff(CHECK_MS, LONGEST_PAUSE_MS)
  /** The number of chunks that this device was waiting for at the previous check. */
  #awaitedBefore = 0
  #dueMs = -Infinity
  #searching: Promise<void> | undefined
  #isClosed = false

  constructor(host: LostHistoryHost) {
    this.#host = host
    this.#ticker = new Alarm(host.timers).every(CHECK_MS, () => host.tasks.run('history', () => this.#check()))
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    await this.#searching
  }

  get #isActive(): boolean {
    const { history, journal } = this.#host.replica
    return !this.#isClosed && !journal.stopped && history.retentionMs() > 0 && !history.isAuto
  }

  #awaited(): number {
    const { copies, ownShare, chunks } = this.#host
    if (!this.#isActive || !copies.isThisKeeper) return 0
    return ownShare.plan ? ownShare.lacks : chunks.lackedCount
  }

  /** Starts a search if downloads have stalled. */
  #check(): void {
    const { tasks, timers, copies } = this.#host
    const awaited = this.#awaited()
    const isStalled = awaited > 0 && awaited >= this.#awaitedBefore && this.#awaitedBefore > 0
    this.#awaitedBefore = awaited
    if (awaited === 0) {
      this.#pauses.reset()
      this.#dueMs = -Infinity
    }
    if (!isStalled || this.#searching || timers.nowMs() < this.#dueMs || !copies.canAskAll) return
    this.#searching = tasks
      .track('history', () => this.#search())
      .catch(() => {})
      .finally(() => {
        this.#searching = undefined
        this.#dueMs = timers.nowMs() + this.#pauses.next()
      })
  }

  async #search(): Promise<void> {
    const { db, replica, copies, timers } = this.#host
    const pause = slicer(undefined, timers)
    const lastOfBatch = db.sql
      .prepare('SELECT max(n) FROM (SELECT n FROM history WHERE n > ? ORDER BY n LIMIT ?)')
      .pluck()
    const missingIn = db.sql.prepare(MISSING)
    for (let after = 0; this.#isActive; await pause()) {
      replica.tree.rows.flush()
      const last = lastOfBatch.get(after, BATCH_ROWS.value) as number | null
      if (last === null) return
      const missing = (missingIn.all({ after, last }) as Reference[]).filter(({ id }) => copies.isOwed(id))
      for (let at = 0; at < missing.length; at += BATCH_CHUNKS.value) {
        const lost = await copies.lackedByAll(missing.slice(at, at + BATCH_CHUNKS.value))
        if (!lost || !this.#isActive) return
        this.#retire(lost)
      }
      after = last
    }
  }

  #retire(lost: readonly Reference[]): void {
    const { history, tree, journal } = this.#host.replica
    if (lost.length === 0) return
    for (const { n, ino } of lost) {
      if (ino === 0) tree.rows.retired.addLostVersion(n)
      else if (tree.rows.isOrphan(ino) && history.holds(ino)) tree.rows.retired.addLostFile(ino)
    }
    tree.rows.flushReferences()
    journal.touched('derived')
    this.#pauses.reset()
  }
}
