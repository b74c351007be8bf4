/**
 * Decides whose word counts when a storage device asks which chunks are unused. With `retention auto`, each device cuts
 * its history short on its own. Only a device with the longest history may answer
 * for all, or the storage device would drop content that another device can still restore.
 *
 * A device stops counting when it has not been seen for as long as that history lasts.
 */
import type { Clock } from '../clock.js'
import { AUTO_RETENTION_MS } from '../limits.js'
import type { Database } from '../store/index/database.js'
import { RetentionClock, type RetentionTime } from '../store/retention-clock.js'

/** The time of a device's last connection is stored with this precision. */
const SEEN_STEP_MS = 3_600_000

interface State {
  /** Whether the drive has `retention auto`. Absent until a device has said so. */
  isAuto?: boolean
  /** By device key, in hex. `cutMs` is 0 for a device that has its whole history, or has not answered yet. */
  devices: Record<string, { cutMs: number; seenMs: number }>
}

export interface HistoryKeepersHost {
  readonly db: Database
  readonly clock: Pick<Clock, 'nowMs'>
  readonly journal: { touched(): void; readonly stopped: unknown }
}

export class HistoryKeepers {
  readonly #host: HistoryKeepersHost
  readonly #state: State
  readonly #time: RetentionClock

  constructor(host: HistoryKeepersHost) {
    this.#host = host
    this.#time = new RetentionClock({
      db: host.db,
      nowMs: () => host.clock.nowMs(),
      retentionMs: () => AUTO_RETENTION_MS,
      touched: () => host.journal.touched(),
    })
    this.#state = JSON.parse(host.db.getMeta('history_keepers') ?? '{"devices":{}}') as State
  }

  /** A full device whose dfs can keep an automatic history is connected. */
  seen(device: string): void {
    const known = this.#state.devices[device]
    const seenMs = this.#now().recordedMs
    if (known && Math.abs(seenMs - known.seenMs) < SEEN_STEP_MS) return
    this.#state.devices[device] = { cutMs: known?.cutMs ?? 0, seenMs }
    this.#save()
  }

  /** Records what a device that was `seen` has said about its history. `cutMs` is undefined if that is not automatic. */
  answered(device: string, cutMs: number | undefined): void {
    const before = JSON.stringify(this.#state)
    this.#state.isAuto = cutMs !== undefined
    this.#state.devices[device].cutMs = cutMs ?? 0
    if (JSON.stringify(this.#state) !== before) this.#save()
  }

  /** Whether no other device is known to have a longer history. */
  mayAnswer(device: string): boolean {
    const { isAuto, devices } = this.#state
    if (isAuto === false) return true
    const oldestMs = this.#now().trustedMs - AUTO_RETENTION_MS
    const cutMs = Math.max(devices[device]?.cutMs ?? Infinity, oldestMs)
    return Object.values(devices).every((other) => other.seenMs < oldestMs || Math.max(other.cutMs, oldestMs) >= cutMs)
  }

  #now(): RetentionTime {
    const { journal, clock } = this.#host
    return journal.stopped ? { trustedMs: -Infinity, recordedMs: clock.nowMs() } : this.#time.read()
  }

  #save(): void {
    const { db, journal } = this.#host
    if (journal.stopped) return
    db.setMeta('history_keepers', JSON.stringify(this.#state))
    journal.touched()
  }
}
