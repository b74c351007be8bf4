/**
 * Limits the disk space of the automatic history (`retention auto`, docs/reference/history.md).
 *
 * The history may take a tenth of the disk, or the largest size that the drive had on this device within its period if
 * that is more, so that deleting everything can be undone. It shrinks when less than a tenth of the disk is free, and
 * when a write or a download (download-room.ts) needs the room. Content of little value goes first (eviction-order.ts),
 * then the oldest changes. Low free space alone does not cost the deletions of the last week, until the disk is almost
 * full. Once the disk refuses writes, the history gives way only if that makes it accept them again. A lack of space
 * never costs the previous version of a small file whose save is unfinished (unfinished-saves.ts).
 */
import type { HistoryStatus } from '../api.js'
import type { Cache } from '../cache/cache.js'
import { slicer, type Clock, type Timers } from '../clock.js'
import type { Files } from '../file/files.js'
import { AUTO_RETENTION_MS, HISTORY_FREE_SHARE } from '../limits.js'
import type { Collector } from '../maintenance/gc.js'
import type { Replica } from '../replica/replica.js'
import type { CutReason, Holding } from '../tree/history.js'
import { Alarm } from '../util/alarm.js'
import { evictionOrder } from './eviction-order.js'
import { freeableBytes, historyIndexBytes, ROW_BYTES, type FreeableHost } from './freeable-bytes.js'
import { PeakSize } from './peak-size.js'
import { UnfinishedSaves } from './unfinished-saves.js'
import type { Tasks } from '../faults/tasks.js'

/** The share of the disk that the history may take, however small the drive is. */
const DISK_SHARE = 0.1
/** A disk that is nearly full for other reasons keeps this much history, or SMALL_SHARE of the disk, until it is full. */
const SMALL_BYTES = 64 << 20
const SMALL_SHARE = 0.01
/** Deletions are spared for this long, as long as CRITICAL_FREE_SHARE of the disk is free. */
const SPARED_MS = 7 * 86_400_000
const CRITICAL_FREE_SHARE = 0.02
/** A cut that spares something may miss its target. It scans the whole history, so it is not repeated sooner than this. */
const SPARING_CUT_MS = 600_000
/** A cache may exceed its limit by this share because of history that no other device has. */
const CACHE_SHARE = 0.1
/** A cut leaves this share of the limit, so that the next one does not follow at once. */
const LEFT_SHARE = 0.9
/** A write that finds the disk full frees this share of the disk, or half of the history if that is less. */
const ROOM_SHARE = 1 / 32
/** When the room for deleting runs out, each deletion drops this many older ones from the history. */
const DELETIONS_DROPPED = 2
const LOOK_MS = 10_000
/** Delay of the check after the history has grown. */
const GROWN_MS = 1000
const SLICE_MS = 10
/** What dropping one file adds to a commit: its rows lie on different pages of the index. */
const STEP_BYTES = 16 << 10

export interface HistoryBudgetHost extends FreeableHost {
  readonly tasks: Tasks
  readonly replica: Pick<Replica, 'history' | 'journal' | 'tree'>
  readonly files: Pick<Files, 'dirtyBytes' | 'unlinked' | 'saving'>
  readonly collector: Pick<Collector, 'reclaimableBytes' | 'duplicateBytes' | 'garbageIn' | 'rouse' | 'makeRoom'>
  readonly cache: Pick<Cache, 'usedBytes' | 'limitBytes'>
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
}

interface Cut {
  targetBytes: number
  reason: CutReason
  /** Deletions that were recorded after this time stay. */
  sparedSinceMs?: number
  /** For a cut that is due to a lack of space. Called when it is the turn of the cut, which is skipped if the answer is no. */
  isUseful?: () => Promise<boolean>
}

export class HistoryBudget {
  readonly #host: HistoryBudgetHost
  readonly #peak: PeakSize
  readonly #saves: UnfinishedSaves
  readonly #ticker: Alarm
  readonly #grown: Alarm
  /** The bytes of spare chunks at the previous check. Chunks that have become spare since belonged to files. */
  #spareBefore: number
  /** The limit of the cache at the previous check, or 0 if that is not known. */
  #limitBefore: number
  #cutting: Promise<void> = Promise.resolve()
  #cuts = 0
  #uncommittedSteps = 0
  #sparedMs = -Infinity
  readonly #pause: () => Promise<void> | undefined
  #isClosed = false

  constructor(host: HistoryBudgetHost) {
    this.#host = host
    this.#pause = slicer(SLICE_MS, host.timers)
    this.#peak = new PeakSize(host.db, AUTO_RETENTION_MS)
    this.#saves = new UnfinishedSaves(host)
    this.#ticker = new Alarm(host.timers).every(LOOK_MS, () => this.look())
    this.#grown = new Alarm(host.timers)
    this.#spareBefore = host.chunks.spare.totals.bytes
    this.#limitBefore = host.cache.limitBytes ?? 0
    host.chunks.spare.changed.on(() => {
      if (!this.#grown.isSet) this.#grown.after(GROWN_MS, () => this.look())
    })
  }

  /** Bytes on the local disk that a write may take from the history. */
  get spareBytes(): number {
    const { chunks, cache, replica } = this.#host
    return replica.history.isAuto ? Math.min(chunks.spare.totals.bytes, cache.usedBytes) : 0
  }

  status(): HistoryStatus | undefined {
    const { history } = this.#host.replica
    if (history.fromMs === Infinity) return undefined
    const { fromMs, isAuto } = history
    const retentionMs = history.retentionMs()
    if (!isAuto) return { fromMs, retentionMs, isAuto }
    return { fromMs, retentionMs, isAuto, bytes: this.#bytes(), shortenedMs: history.cutMs('space') || null }
  }

  /** Cuts the history if it is over its limit. */
  look(): void {
    this.#saves.expire()
    if (!this.#isActive || this.#cuts > 0) return
    const { tasks, clock, replica } = this.#host
    tasks.run('history', () => {
      const cut = (limit: number, options?: Partial<Cut>): void =>
        void this.#cut({ targetBytes: limit * LEFT_SHARE, reason: 'space', ...options }).catch((error: Error) =>
          tasks.fail('history', error),
        )
      const isUseful = (): Promise<boolean> => this.#canRelieveDisk()
      const cap = this.#capBytes()
      const hardLimit = this.#bytesLeavingFree(CRITICAL_FREE_SHARE)
      const softLimit = this.#bytesLeavingFree(HISTORY_FREE_SHARE)
      const nowMs = clock.nowMs()
      if (this.#bytes() > cap) cut(cap)
      const maySpare = Math.abs(nowMs - this.#sparedMs) >= SPARING_CUT_MS
      if (this.#bytes() > hardLimit && (maySpare || this.#saves.isEmpty)) cut(hardLimit, { isUseful })
      if (this.#bytes() > softLimit && maySpare)
        cut(softLimit, { isUseful, sparedSinceMs: replica.history.time.read().trustedMs - SPARED_MS })
    })
  }

  /** Resolves when the cuts that have begun are over. */
  idle(): Promise<void> {
    return this.#cutting
  }

  /** The most history that lowering the limit of the cache to `limitBytes` drops. */
  bytesBeyondCache(limitBytes: number): number {
    const { cache, replica } = this.#host
    if (limitBytes >= (cache.limitBytes ?? Infinity)) return 0
    replica.tree.rows.flushReferences()
    const overBytes = Math.min(this.spareBytes, cache.usedBytes - limitBytes) - limitBytes * CACHE_SHARE
    return overBytes > 0 ? Math.ceil(this.spareBytes - (this.spareBytes - overBytes) * LEFT_SHARE) : 0
  }

  /** Drops all of this device's automatic history. */
  async free(): Promise<void> {
    this.#host.replica.history.isOn()
    if (this.#isActive) await this.#cut({ targetBytes: 0, reason: 'request' })
  }

  /** As RoomMaker.dropHistory. */
  dropForDeletion(): void {
    if (!this.#isActive) return
    const { tasks, replica } = this.#host
    tasks.run('history', () => {
      for (let n = 0; n < DELETIONS_DROPPED; n++) replica.history.dropOldest('space', Infinity, this.#saves.keptSinceMs)
    })
  }

  /** As RoomMaker.makeRoom. */
  makeRoom(bytes: number): Promise<boolean> | undefined {
    if (this.#host.tasks.isSuspended('history')) return undefined
    return this.#isActive && this.#bytes() > 0 ? this.#makeRoom(bytes) : undefined
  }

  /**
   * Drops `bytes` of the history, provided that all of it could free the `leastBytes` without which the cut is useless.
   * With `keepsSome`, the latest changes stay. Resolves to whether anything was dropped.
   */
  async giveWay(bytes: number, leastBytes: number, keepsSome: boolean): Promise<boolean> {
    if (!this.#isActive || this.#host.tasks.isSuspended('history')) return false
    const before = this.#bytes()
    const keptBytes = keepsSome ? this.#smallBytes : 0
    const isUseful = async (): Promise<boolean> => (await this.#freeableBytes()) - keptBytes >= leastBytes
    await this.#cut({ targetBytes: Math.max(keptBytes, before - bytes), reason: 'space', isUseful })
    return this.#isActive && this.#bytes() < before
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    this.#grown.close()
    await this.#cutting
  }

  get #isActive(): boolean {
    const { history, journal } = this.#host.replica
    return !this.#isClosed && !journal.stopped && history.isAuto
  }

  #bytes(): number {
    const { chunks, replica } = this.#host
    replica.tree.rows.flushReferences()
    return chunks.spare.totals.bytes + replica.history.rowCount * ROW_BYTES
  }

  /** The size of the history at which this share of the disk is free. */
  #bytesLeavingFree(share: number): number {
    const { space, files } = this.#host
    const diskBytes = space.totalBytes()
    const lackingBytes = diskBytes * share - (space.availableBytes(files.dirtyBytes) - this.spareBytes)
    return Math.max(this.#bytes() - lackingBytes, this.#smallBytes)
  }

  get #smallBytes(): number {
    return Math.min(SMALL_BYTES, this.#host.space.totalBytes() * SMALL_SHARE)
  }

  #lackingBytes(writeBytes: number): number {
    return this.#host.space.lackingBytes(writeBytes, this.#host.files.dirtyBytes)
  }

  async #freeableBytes(): Promise<number> {
    if (this.#host.tasks.isSuspended('gc')) return 0
    return freeableBytes(this.#host, this.#saves.choose(this.#smallBytes), this.#pause)
  }

  /** False if the disk refuses writes, and would still refuse them after a cut in the background. */
  async #canRelieveDisk(): Promise<boolean> {
    if (this.#lackingBytes(0) === 0) return true
    const indexBytes = historyIndexBytes(this.#host)
    return (await this.#freeableBytes()) + indexBytes - this.#smallBytes >= this.#lackingBytes(0)
  }

  #capBytes(): number {
    const { space, cache, collector, chunks, replica } = this.#host
    const bytes = this.#bytes()
    const diskBytes = space.totalBytes()
    const storedBytes = cache.usedBytes - collector.reclaimableBytes() - collector.duplicateBytes
    const spare = chunks.spare.totals.bytes
    if (this.#peak.note(storedBytes - Math.min(this.#spareBefore, spare), replica.history.time.read())) {
      replica.journal.touched('derived')
    }
    this.#spareBefore = spare
    const rowBytes = bytes - spare
    const limits = [Math.max(diskBytes * DISK_SHARE, (this.#peak.bytes + rowBytes) / LEFT_SHARE)]
    if (cache.limitBytes !== null) {
      const allowance = cache.limitBytes * CACHE_SHARE
      // Pins and unsent data can exceed the limit, which must not cost a deletion. A lower limit cuts once, as previewed.
      const isLowered = cache.limitBytes < this.#limitBefore
      const roomBytes = isLowered ? cache.limitBytes : Math.max(cache.limitBytes, this.#peak.bytes)
      limits.push(rowBytes + Math.max(allowance, spare - (storedBytes - roomBytes - allowance)))
    }
    this.#limitBefore = cache.limitBytes ?? Infinity
    return Math.min(...limits)
  }

  async #makeRoom(bytes: number): Promise<boolean> {
    const { space, collector } = this.#host
    const isUseful = async (): Promise<boolean> => {
      const freeable = await this.#freeableBytes()
      const lacking = this.#lackingBytes(bytes)
      return lacking > 0 && lacking <= freeable
    }
    for (let left = this.#bytes(); left > 0 && this.#isActive; left = this.#bytes()) {
      const stepBytes = Math.max(this.#lackingBytes(bytes), Math.min(left / 2, space.totalBytes() * ROOM_SHARE))
      await this.#cut({ targetBytes: Math.max(0, left - stepBytes), reason: 'space', isUseful })
      if (this.#lackingBytes(bytes) === 0 || (await collector.makeRoom())) return true
      if (!this.#isActive || this.#bytes() >= left) break
    }
    return false
  }

  /** Call it between the steps of a cut. A slice of them may be too much for one commit on a full disk, which stops the store. */
  async #step(): Promise<void> {
    const { space, replica } = this.#host
    // `durable` would wait for the end of a hold, and so would closing the drive.
    if (!space.isLow || replica.journal.isHeld || space.fitsCommit(++this.#uncommittedSteps * STEP_BYTES))
      return this.#pause()
    this.#uncommittedSteps = 0
    await replica.journal.durable()
  }

  /** Cuts run one after the other. */
  #cut(options: Cut): Promise<void> {
    this.#cuts++
    const cut = this.#cutting
      .then(() => this.#host.tasks.track('history', () => this.#shrink(options)))
      .finally(() => this.#cuts--)
    this.#cutting = cut.catch(() => {})
    return cut
  }

  async #shrink({ targetBytes, reason, sparedSinceMs, isUseful }: Cut): Promise<void> {
    const { replica, collector, chunks, clock } = this.#host
    const { history } = replica
    const isOver = (): boolean => this.#isActive && this.#bytes() > targetBytes
    const pause = async (): Promise<boolean> => {
      await this.#step()
      return isOver()
    }
    if (isUseful && isOver() && !(await isUseful())) return
    const saves = isUseful && this.#saves
    saves?.choose(this.#smallBytes)
    const evict = async (holdings: Holding[]): Promise<void> => {
      for (const holding of holdings) {
        if (!(await pause())) break
        if (holding.kind !== 'overwritten' || !saves?.isSpared(holding.ino, holding.n)) history.evict(holding, reason)
      }
    }
    if (targetBytes > 0 && isOver()) {
      replica.tree.rows.flush()
      const host = { history, targetBytes, pause, nowMs: clock.nowMs(), sparedSinceMs: sparedSinceMs ?? Infinity }
      await evict(await evictionOrder(host))
    }
    while (isOver() && history.dropOldest(reason, sparedSinceMs, saves?.keptSinceMs)) await this.#step()
    // Rows go in order, so those around a spared version can only lose their contents.
    if (saves && sparedSinceMs === undefined && isOver()) {
      for (let rows = history.holdings(0); rows.length > 0 && isOver(); rows = history.holdings(rows.at(-1)!.n))
        await evict(rows.filter(({ kind }) => kind !== 'none'))
    }
    if (saves && isOver()) this.#sparedMs = clock.nowMs()
    this.#spareBefore = Math.min(this.#spareBefore, chunks.spare.totals.bytes)
    collector.rouse()
  }
}
