/**
 * Makes room for downloads that have stopped at the floor (store/room.ts). Garbage goes first, then content that is
 * also elsewhere, and the automatic history last.
 *
 * Room is made one step at a time, and only after a chunk has really arrived and been refused. So content that no device
 * delivers costs at most one step of the history.
 */
import type { Cache } from '../cache/cache.js'
import type { Timers } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import type { Journal } from '../log/journal.js'
import type { Collector } from '../maintenance/gc.js'
import type { Room } from '../store/room.js'
import type { Space } from '../store/space.js'
import type { TrafficRules } from '../traffic/traffic-rules.js'
import { Alarm } from '../util/alarm.js'
import type { HistoryBudget } from './history-budget.js'

/** The largest step, as a share of the disk. */
const STEP_SHARE = 1 / 32
const WAIT_MS = 1200
/** An attempt may scan all chunks, so one that fails is followed by a rest this many times as long. */
const REST_TIMES = 50

export interface DownloadRoomHost {
  readonly room: Room
  readonly space: Pick<Space, 'totalBytes'>
  readonly journal: Pick<Journal, 'stopped'>
  readonly collector: Pick<Collector, 'reclaim' | 'reclaimableBytes'>
  readonly cache: Pick<Cache, 'makeRoom'>
  readonly tiering: { readonly droppableBytes: number }
  readonly historyBudget: Pick<HistoryBudget, 'giveWay' | 'spareBytes'>
  readonly repair: { readonly repairProgress: { missing(): { bytes: number } } }
  readonly trafficRules: Pick<TrafficRules, 'holdsDownloads'>
  readonly tasks: Tasks
  readonly timers: Timers
}

export class DownloadRoom {
  readonly #host: DownloadRoomHost
  readonly #next: Alarm
  #isWorking = false
  #isClosed = false

  constructor(host: DownloadRoomHost) {
    this.#host = host
    this.#next = new Alarm(host.timers)
    host.room.changed.on(() => {
      // Chunks count twice while they are being written, so only a hold that lasts shows a lack of room.
      this.#next.cancel()
      this.#schedule(WAIT_MS)
    })
  }

  /** May be called twice. */
  close(): void {
    this.#isClosed = true
    this.#next.close()
  }

  #schedule(delayMs: number): void {
    if (this.#isClosed || this.#isWorking || this.#next.isSet || !this.#host.room.isHeld('background')) return
    this.#next.after(delayMs, () => void this.#attempt())
  }

  async #attempt(): Promise<void> {
    const { tasks, timers } = this.#host
    const startedMs = timers.nowMs()
    let restMs = 0
    this.#isWorking = true
    try {
      if (!(await this.#step())) restMs = (timers.nowMs() - startedMs) * REST_TIMES
    } catch (error) {
      if (!this.#isClosed) tasks.fail('history', error)
    }
    this.#isWorking = false
    this.#schedule(WAIT_MS + restMs)
  }

  get #isWanted(): boolean {
    const { room, journal, trafficRules, tasks } = this.#host
    if (this.#isClosed || journal.stopped || tasks.isSuspended('history')) return false
    return room.isHeld('background') && !trafficRules.holdsDownloads
  }

  /** Resolves to whether it has made progress. */
  async #step(): Promise<boolean> {
    const { room, space, collector, cache, tiering, historyBudget, repair } = this.#host
    const { heldBytes } = room
    const lacking = (bytes: number): number => room.lackingBytes('background', Math.max(bytes, heldBytes))
    if (!this.#isWanted) return false
    if (lacking(0) === 0) return true
    await collector.reclaim(lacking(0))
    if (!this.#isWanted || lacking(0) === 0) return true

    // Garbage that would be enough, and is still there, is spread too thinly to be collected.
    const stuckBytes = collector.reclaimableBytes() >= lacking(0) ? collector.reclaimableBytes() : 0
    const usefulGarbageBytes = (): number => Math.max(0, collector.reclaimableBytes() - stuckBytes)
    const historyBytes = historyBudget.spareBytes
    if (historyBytes === 0 || historyBytes + usefulGarbageBytes() < lacking(0)) return false
    const missingBytes = repair.repairProgress.missing().bytes
    if (missingBytes === 0 || tiering.droppableBytes >= lacking(0)) return false
    if (await cache.makeRoom(lacking(0))) return true

    const stepBytes = Math.min(missingBytes, space.totalBytes() * STEP_SHARE)
    let isCut = false
    // A cut may leave too little garbage in each segment to be collected. Doubling keeps the number of cuts small.
    for (let times = 1; this.#isWanted; times *= 2) {
      const garbageBytes = usefulGarbageBytes()
      if (garbageBytes >= lacking(0)) break
      const fitsAll = historyBudget.spareBytes + garbageBytes >= lacking(missingBytes)
      if (!(await historyBudget.giveWay((lacking(stepBytes) - garbageBytes) * times, lacking(0), !fitsAll))) break
      isCut = true
    }
    if (isCut && this.#isWanted) await collector.reclaim(0)
    return isCut
  }
}
