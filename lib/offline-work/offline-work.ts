/** Reviews the concurrent ops of each merge (review.ts). Every device that can write does so, because the others may be away. */
import type { PeerStatus } from '../api.js'
import type { Clock } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Files } from '../file/files.js'
import type { Vector } from '../log/version-vector.js'
import type { Arrived } from '../order/engine.js'
import type { MergeFollower } from '../replica/after-merge.js'
import { orderOf, widen, type Order } from '../replica/concurrency.js'
import { TidyingJob, type TidyingJobHost } from '../replica/tidying-job.js'
import type { Space } from '../store/space.js'
import { ChangeSet } from '../tree/changes.js'
import { Alarm } from '../util/alarm.js'
import { Notices, type Noted } from './notices.js'
import { Review } from './review.js'
import { Signal } from '../util/signal.js'

const TASK = 'offline-work'
/** A review waits for the rest of a merge, which may finish a save or undo a move. */
const GATHER_MS = 100
const MAX_GATHER_MS = 5000
/** Each review of a long merge reads all of it again, so a long review is followed by a much longer rest. */
const REST_TIMES = 10
/** The longest that a review may block the event loop right before entries become final. */
const FINAL_MS = 50
const FULL_DISK_RETRY_MS = 10_000

export interface OfflineWorkHost extends TidyingJobHost {
  readonly clock: Clock
  readonly space: Pick<Space, 'takeChange'>
  readonly files: Pick<Files, 'find'>
  readonly posix: { tellChanges(changes: ChangeSet): void }
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
}

export class OfflineWork implements MergeFollower {
  readonly notices: Notices
  /** Emitted when a review has changed files. */
  readonly tidied = new Signal()
  readonly #host: OfflineWorkHost
  /** Undefined if the order has no concurrent ops. */
  readonly #order: Order | undefined
  readonly #job: TidyingJob
  readonly #wait: Alarm
  /** The entries that have not been checked for concurrent ones, from the last to the first. */
  #unchecked: { inc: number; seq: number }[] = []
  #window: Vector = new Map()
  readonly #noted: Noted[] = []
  #review: { pass: Review; tookMs: number } | undefined
  /** While it rests or the disk is full, nothing is due. */
  #pause: 'rest' | 'full disk' | undefined

  constructor(host: OfflineWorkHost) {
    this.#host = host
    this.#order = orderOf(host.replica)
    this.notices = new Notices(host.replica)
    this.#wait = new Alarm(host.timers)
    this.#job = new TidyingJob(host, TASK, {
      isDue: () => this.#hasWork && this.#pause === undefined,
      slice: (isOver) => this.#work(isOver),
      abandon: () => {
        this.#unchecked = []
        this.#window.clear()
        this.#review = undefined
      },
    })
  }

  start(): void {
    const reviewed = new Map(JSON.parse(this.#host.replica.db.getMeta('reviewed') ?? '[]') as [number, number][])
    const tail = this.#order?.timeline.tail ?? []
    this.#unchecked = tail.filter(({ inc, seq, count }) => count > 0 && seq > (reviewed.get(inc) ?? 0)).reverse()
    this.#job.schedule()
  }

  received(_changes: ChangeSet, arrived: readonly Arrived[]): void {
    const order = this.#order
    if (!order) return
    this.#host.tasks.run(TASK, () => arrived.forEach(({ inc, seq }) => widen(this.#window, order, inc, seq)))
    if (this.#hasWork && !this.#wait.isSet) this.#gather(0)
  }

  /** On a full disk, finality may be what frees space. The other devices do the same work. */
  mayBeFinal(): boolean {
    return this.#job.mayBeFinal(FINAL_MS) && (!this.#hasWork || this.#pause === 'full disk')
  }

  async flush(): Promise<boolean> {
    if (!this.#hasWork) return false
    do {
      this.#pause = undefined
      await this.#job.flush()
    } while (this.#pause === 'rest' && this.#hasWork)
    return true
  }

  close(): void {
    this.#job.close()
    this.#wait.close()
  }

  get #hasWork(): boolean {
    return this.#review !== undefined || this.#window.size > 0 || this.#unchecked.length > 0
  }

  #gather(waitedMs: number): void {
    this.#wait.after(GATHER_MS, () => {
      const isReceiving = this.#host.connection.network?.peers().some(({ owedFromPeer }) => owedFromPeer > 0)
      if (isReceiving && waitedMs < MAX_GATHER_MS) this.#gather(waitedMs + GATHER_MS)
      else this.#job.schedule(0)
    })
  }

  #pauseFor(reason: 'rest' | 'full disk', ms: number): void {
    this.#pause = reason
    this.#wait.after(ms, () => {
      this.#pause = undefined
      if (this.#hasWork) this.#gather(0)
    })
  }

  #work(isOver: () => boolean): void {
    const { replica, posix, timers } = this.#host
    for (let entry; (entry = this.#unchecked.pop());) {
      widen(this.#window, this.#order!, entry.inc, entry.seq)
      if (isOver()) return
    }
    if (!this.#hasWork) return this.#noteProgress()
    const review = (this.#review ??= { pass: this.#begin(), tookMs: 0 })
    const [{ rows }, startMs] = [replica.tree, timers.nowMs()]
    const changes = (rows.changes = new ChangeSet())
    try {
      if (review.pass.advance(isOver)) this.#review = undefined
    } catch (error) {
      if (!isDfsError(error, 'ENOSPC')) throw error
      this.#pauseFor('full disk', FULL_DISK_RETRY_MS)
    } finally {
      rows.changes = null
    }
    if (changes.inodes.size > 0) posix.tellChanges(changes)
    if (changes.inodes.size > 0) this.tidied.emit()
    this.#saveNotices()
    if (!this.#hasWork) this.#noteProgress()
    review.tookMs += timers.nowMs() - startMs
    if (!this.#review && review.tookMs > FINAL_MS) this.#pauseFor('rest', review.tookMs * REST_TIMES)
  }

  #saveNotices(): void {
    const noted = this.#noted.splice(0)
    if (noted.length > 0) this.notices.add(noted)
    const hasFollowed = !this.#review && this.notices.followUnited()
    if (noted.length > 0 || hasFollowed) this.#host.replica.journal.touched('derived')
  }

  /** While a device is away, nothing becomes final, and each start would otherwise review all entries since it left. */
  #noteProgress(): void {
    const { db, engine, journal } = this.#host.replica
    db.setMeta('reviewed', JSON.stringify([...engine.has()]))
    journal.touched('incidental')
  }

  #begin(): Review {
    const { replica, clock, space, files } = this.#host
    const window = this.#window
    this.#window = new Map()
    return new Review(
      {
        tree: replica.tree,
        order: this.#order!,
        now: () => clock.now(),
        deviceOf: (log) => replica.log.deviceOf(log),
        newIno: () => replica.journal.newIno(),
        // Also for new names: a review that waits while merges go on would outlast its entries, and find nothing to do.
        reserve: () => space.takeChange(),
        submit: (op) => replica.engine.ownLog!.submitNow(op),
        isBeingWritten: (ino) => Boolean(files.find(ino)?.writers || files.find(ino)?.isDirty),
        versionOf: (file, version) => replica.applier.versionOf(file, version),
        knowsGit: replica.settings.knowsGit,
        notice: (noted) => this.#noted.push(noted),
      },
      window,
    )
  }
}
