/**
 * The last step of a scrub: verifies the index, the logs and, on a storage device, the snapshot from which the drive can
 * be recovered. The status shows the problems until a later check finds none.
 */
import type { FsckProblem, OnProgress } from '../api.js'
import type { Timers } from '../clock.js'
import { fail, understood } from '../errors.js'
import type { Log } from '../log/log.js'
import type { Database } from '../store/index/database.js'
import type { Tree } from '../tree/tree.js'
import { isProgramReplaced } from '../util/program.js'
import { delay } from '../util/wait.js'
import { checkLogs } from './check-store.js'
import type { checkIndexAside } from './index-check.js'
import { badNameIn, foldersWithBadNames } from './unreadable-paths.js'

/** A damaged index can have thousands, and `dfs fsck` lists them. */
const MAX_PROBLEMS = 10
/** How long a scrub waits for another device to begin sending a snapshot. */
const QUIET_MS = 15_000
const POLL_MS = 100

export const SNAPSHOT_DAMAGED: FsckProblem = {
  kind: 'snapshot-damaged',
  detail: 'the metadata snapshot for joining devices is damaged',
  mended: false,
}

export interface MetadataScrubHost {
  readonly db: Database
  readonly log: Log
  readonly timers: Timers
  readonly journal: { check(): void; touched(what: 'derived'): void }
  /** Absent on a storage device. */
  readonly tree?: Pick<Tree, 'openName'> & { readonly rows: { flush(): void } }
  /** Only a storage device keeps a snapshot. It replaces a damaged one by itself. */
  readonly kept?: {
    isSnapshotSound(): Promise<boolean>
    readonly isSnapshotDamaged: boolean
    readonly isSnapshotComing: boolean
  }
}

export class MetadataScrub {
  readonly #host: MetadataScrubHost
  readonly #checkIndex: typeof checkIndexAside
  /** Those of the index and the logs. */
  #problems: FsckProblem[]
  #hasFoundSnapshotDamaged = false
  #isClosed = false

  constructor(host: MetadataScrubHost, checkIndex: typeof checkIndexAside) {
    this.#host = host
    this.#checkIndex = checkIndex
    this.#problems = problemsIn(host.db.getMeta('scrub_problems'))
  }

  /** The damage that is known and has not been repaired. */
  get problems(): FsckProblem[] {
    return [...this.#problems, ...(this.#host.kept?.isSnapshotDamaged ? [SNAPSHOT_DAMAGED] : [])]
  }

  /** Throws STORE_STOPPED if the store is closed meanwhile. */
  async check({ isInBackground = false } = {}): Promise<void> {
    const { db, log, kept, journal } = this.#host
    // After an upgrade no thread can start, and a large index would freeze the mount although nobody has asked for it.
    const skipsIndex = isInBackground && isProgramReplaced()
    const found = skipsIndex ? this.#problems.filter(({ kind }) => kind !== 'log-chain') : await this.#indexProblems()
    this.#checkOpen()
    // This connection may have intact pages in its cache.
    db.sql.pragma('shrink_memory')
    await checkLogs(log, found, { onProgress: () => this.#checkOpen() })
    this.#hasFoundSnapshotDamaged = kept !== undefined && !(await kept.isSnapshotSound())
    this.#checkOpen()
    if (found.length + this.#problems.length === 0) return
    this.#problems = found.slice(0, MAX_PROBLEMS)
    journal.check()
    db.setMeta('scrub_problems', JSON.stringify(this.#problems))
    journal.touched('derived')
  }

  /** A damaged index can end a pass before its last step. Each retry finds that again, so it is not saved. */
  noteFailure(error: unknown): void {
    const damage = understood(error)
    if (damage?.code === 'STORE_DAMAGED' && this.#problems.length === 0)
      this.#problems = [{ kind: 'index', detail: damage.message, mended: false }]
  }

  /** Call it after anything that may have repaired the index. */
  async recheck(): Promise<void> {
    if (this.#problems.length > 0) await this.check()
  }

  /** Returns what the last check has found. If `mayArrive`, it first waits for a damaged snapshot to be replaced. */
  async report(mayArrive: boolean, onProgress?: OnProgress): Promise<FsckProblem[]> {
    const { kept, timers } = this.#host
    let aliveMs = timers.nowMs()
    while (mayArrive && kept?.isSnapshotDamaged && timers.nowMs() - aliveMs < QUIET_MS) {
      onProgress?.({ phase: 'replacing the snapshot', done: 0, total: 0, unit: 'bytes' })
      await delay(timers, POLL_MS)
      this.#checkOpen()
      if (kept.isSnapshotComing) aliveMs = timers.nowMs()
    }
    const isReplaced = this.#hasFoundSnapshotDamaged && !kept?.isSnapshotDamaged
    return [...this.problems, ...(isReplaced ? [{ ...SNAPSHOT_DAMAGED, mended: true }] : [])]
  }

  /** May be called twice. */
  close(): void {
    this.#isClosed = true
  }

  async #indexProblems(): Promise<FsckProblem[]> {
    const { db, tree } = this.#host
    const index = await this.#checkIndex(db, { hasTree: tree !== undefined, flush: () => tree?.rows.flush() })
    const isReadable = tree && index.problems.length === 0
    const badNames = isReadable ? await foldersWithBadNames(db, tree, () => this.#checkOpen()) : []
    const findings = [...index.findings, ...badNames.map((ino) => ({ kind: 'index', detail: badNameIn(ino) }))]
    return [...index.problems, ...findings.map(({ kind, detail }) => ({ kind, detail, mended: false }))]
  }

  #checkOpen(): void {
    if (this.#isClosed)
      throw fail('STORE_STOPPED', 'the store is being closed; the next scrub will resume from this point')
  }
}

/** The record is in the index that it describes, so it may be damaged itself. */
function problemsIn(record = '[]'): FsckProblem[] {
  try {
    return JSON.parse(record) as FsckProblem[]
  } catch {
    return [{ kind: 'index', detail: 'the result of the last scrub is unreadable', mended: false }]
  }
}
