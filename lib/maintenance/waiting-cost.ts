/**
 * Measures what it costs to wait for an absent device. Nothing becomes final meanwhile, so deleted data and undo records
 * pile up. Setting the device aside ends that, but makes it resync when it returns (docs/internals/membership.md).
 */
import type { Clock } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import { knob } from '../knobs.js'
import { orderOf } from '../replica/concurrency.js'
import type { Replica } from '../replica/replica.js'
import { indexThread } from '../store/index/index-thread.js'
import type { Space } from '../store/space.js'

/** Deleted data matters from this share of the live data on, unless it is little. */
const LIVE_SHARE = 0.1
const MUCH_BYTES = knob('waiting-cost.MUCH_BYTES', 256 << 20)
/** On a disk with less than this share free, far less matters. */
const SHORT_SHARE = 0.1
const SHORT_DISK_DIVISOR = 16
/** Entries and ops. The returning device has to apply them all, and a late entry may undo them. */
const MANY_CHANGES = knob('waiting-cost.MANY_CHANGES', 250_000)
/** Measuring reads all extents. */
const MEASURE_EVERY_MS = 3_600_000

/** The chunks that only the history needs are left out, because they stay anyway. */
const BYTES = `SELECT total(len) FILTER (WHERE isLive) AS liveBytes, total(len) FILTER (WHERE NOT isLive) AS heldBytes
  FROM (SELECT len, num IN (SELECT e.chunk FROM extent e JOIN inode i ON i.ino = e.ino WHERE i.nlink > 0) AS isLive
    FROM chunk WHERE refs > past)`

export interface WaitingCostHost {
  readonly replica: Pick<Replica, 'db' | 'engine' | 'applier'>
  readonly space: Pick<Space, 'diskFreeBytes' | 'totalBytes'>
  readonly clock: Pick<Clock, 'nowMs'>
  readonly tasks: Tasks
  /** Whether another device has reported that it has no room. */
  isAnyFull(): boolean
}

export class WaitingCost {
  readonly #host: WaitingCostHost
  #last: { atMs: number; isHigh: boolean } | undefined
  #measuring: Promise<void> | undefined

  constructor(host: WaitingCostHost) {
    this.#host = host
  }

  /** The result of a recent measurement. Without one, it starts one and returns false. */
  isHigh(): boolean {
    const { clock, tasks } = this.#host
    if (this.#last && Math.abs(clock.nowMs() - this.#last.atMs) < MEASURE_EVERY_MS) return this.#last.isHigh
    this.#measuring ??= tasks
      .track('gc', () => this.#measure())
      .catch(() => false)
      .then((isHigh) => {
        this.#last = { atMs: clock.nowMs(), isHigh }
        this.#measuring = undefined
      })
    return false
  }

  /** Resolves when no measurement is running. */
  async idle(): Promise<void> {
    await this.#measuring
  }

  async #measure(): Promise<boolean> {
    const { replica, space } = this.#host
    const changes = orderOf(replica)?.timeline.tail.reduce((sum, { count }) => sum + 1 + count, 0) ?? 0
    if (changes >= MANY_CHANGES.value) return true
    const [{ liveBytes, heldBytes }] = await indexThread(replica.db).all<Record<string, number>>(BYTES)
    const isShort = this.#host.isAnyFull() || space.diskFreeBytes() < space.totalBytes() * SHORT_SHARE
    return (
      heldBytes >=
      (isShort ? MUCH_BYTES.value / SHORT_DISK_DIVISOR : Math.max(MUCH_BYTES.value, liveBytes * LIVE_SHARE))
    )
  }
}
