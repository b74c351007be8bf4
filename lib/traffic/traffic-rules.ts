/**
 * Whether this device's background transfers are paused, and its bandwidth limits (docs/reference/bandwidth.md). The
 * parts that transfer data ask here, and subscribe to `changed`.
 */
import type { TrafficApi, TrafficLimits, TrafficStatus } from '../api/traffic.js'
import type { Clock, Timers } from '../clock.js'
import { fail, type DfsError } from '../errors.js'
import { MAX_LIMIT_BYTES_PER_S, MAX_PAUSE_MS, MIN_LIMIT_BYTES_PER_S } from '../limits.js'
import type { Database } from '../store/index/database.js'
import { Alarm } from '../util/alarm.js'
import { Port } from '../util/port.js'
import { Signal } from '../util/signal.js'
import { Bucket } from './bucket.js'
import { MeteredWatch } from './metered-watch.js'

/** The end of a pause is compared with the wall clock, because timers stand still while a machine sleeps. */
const TICK_MS = 1000

/** The value of `traffic` in the table `meta`. */
interface Saved extends TrafficLimits {
  pause: { untilMs: number | null } | null
  /** The user has resumed on the present metered connection. */
  isMeteredAllowed: boolean
}

const DEFAULTS: Saved = {
  upBytesPerS: null,
  downBytesPerS: null,
  limitsLan: true,
  metered: 'ignore',
  pause: null,
  isMeteredAllowed: false,
}

/** The port through which the settings become durable. */
export interface Commits {
  readonly stopped: Error | null
  touched(): void
  durable(): Promise<void>
}

export interface TrafficHost {
  readonly db: Pick<Database, 'getMeta' | 'setMeta'>
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
}

export class TrafficRules implements TrafficApi {
  readonly up = new Bucket()
  readonly down = new Bucket()
  /** Emitted when `isPaused` or a limit has changed. */
  readonly changed = new Signal()
  readonly commits = new Port<Commits>({ stopped: null, touched: () => {}, durable: async () => {} })
  readonly #host: TrafficHost
  readonly #ticker: Alarm
  readonly #hold: Alarm
  #saved: Saved
  #watch: MeteredWatch | undefined
  #pausedBy: TrafficStatus['pausedBy'] = null
  #announced = ''

  constructor(host: TrafficHost) {
    this.#host = host
    this.#ticker = new Alarm(host.timers)
    this.#hold = new Alarm(host.timers)
    const text = host.db.getMeta('traffic')
    this.#saved = { ...DEFAULTS, ...(JSON.parse(text ?? '{}') as Partial<Saved>) }
    this.#apply()
  }

  /** Background transfers must wait, because the user has paused them or the connection is metered. */
  get isPaused(): boolean {
    return this.#pausedBy !== null
  }

  /** Downloads in the background must wait, because of a pause or because the store is being filled from local files. */
  get holdsDownloads(): boolean {
    return this.isPaused || this.#hold.isSet
  }

  /** See FillingApi.holdDownloads. */
  holdDownloads(forMs: number): void {
    if (forMs > 0) this.#hold.after(forMs, () => this.#apply())
    else this.#hold.cancel()
    this.#apply()
  }

  /** The error for work that cannot be done during a pause. `what` completes "cannot ...". */
  pausedError(what: string): DfsError {
    const why = this.#pausedBy === 'metered' ? ' while the connection is metered' : ''
    return fail('EBUSY', `cannot ${what}, because transfers are paused${why}; run dfs resume`)
  }

  /** Waits until it is known whether the connection is metered, and throws EBUSY if transfers are paused. */
  async checkRunning(what: string): Promise<void> {
    await this.#watch?.known
    if (this.isPaused) throw this.pausedError(what)
  }

  async traffic(): Promise<TrafficStatus> {
    await this.#watch?.known
    const { upBytesPerS, downBytesPerS, limitsLan, metered, pause } = this.#saved
    const state = this.#watch?.state
    return {
      pausedBy: this.#pausedBy,
      pausedUntilMs: this.#pausedBy === 'user' ? pause!.untilMs : null,
      upBytesPerS,
      downBytesPerS,
      limitsLan,
      metered,
      isMetered: state === 'metered' || state === 'unmetered' ? state === 'metered' : null,
    }
  }

  async pause({ forMs }: { forMs?: number } = {}): Promise<TrafficStatus> {
    if (forMs !== undefined && !(forMs > 0 && forMs <= MAX_PAUSE_MS))
      throw fail('EINVAL', 'the duration of a pause must be more than 0 and at most one year')
    return this.#change({
      pause: { untilMs: forMs === undefined ? null : Math.ceil(this.#host.clock.nowMs() + forMs) },
    })
  }

  async resume(): Promise<TrafficStatus> {
    await this.#watch?.known
    return this.#change({ pause: null, isMeteredAllowed: this.#watch?.state === 'metered' })
  }

  async setLimits(limits: Partial<TrafficLimits>): Promise<TrafficStatus> {
    const saved = this.#saved
    const { upBytesPerS = saved.upBytesPerS, downBytesPerS = saved.downBytesPerS } = limits
    const { limitsLan = saved.limitsLan, metered = saved.metered } = limits
    for (const rate of [upBytesPerS, downBytesPerS]) {
      if (rate !== null && !(rate >= MIN_LIMIT_BYTES_PER_S && rate <= MAX_LIMIT_BYTES_PER_S))
        throw fail('EINVAL', `a limit must be between 10K and 2G per second, not ${rate} bytes`)
    }
    const isMeteredAllowed = saved.isMeteredAllowed && limits.metered === undefined
    return this.#change({ upBytesPerS, downBytesPerS, limitsLan, metered, isMeteredAllowed })
  }

  /** May be called twice. */
  close(): void {
    this.#ticker.close()
    this.#hold.close()
    this.#watch?.close()
  }

  async #change(change: Partial<Saved>): Promise<TrafficStatus> {
    const { stopped } = this.commits.to
    if (stopped) throw stopped
    this.#save(change)
    this.#apply()
    await this.commits.to.durable()
    return this.traffic()
  }

  #save(change: Partial<Saved>): void {
    const saved = { ...this.#saved, ...change }
    this.#host.db.setMeta('traffic', JSON.stringify(saved))
    this.commits.to.touched()
    this.#saved = saved
  }

  #meteredChanged(): void {
    if (this.#watch?.state === 'unmetered' && this.#saved.isMeteredAllowed && !this.commits.to.stopped)
      this.#save({ isMeteredAllowed: false })
    this.#apply()
  }

  #apply(): void {
    const { upBytesPerS, downBytesPerS, limitsLan, metered, pause, isMeteredAllowed } = this.#saved
    this.up.bytesPerS = upBytesPerS ?? 0
    this.down.bytesPerS = downBytesPerS ?? 0
    this.up.limitsLan = this.down.limitsLan = limitsLan

    if (metered === 'pause') this.#watch ??= new MeteredWatch(this.#host.timers, () => this.#meteredChanged())
    else {
      this.#watch?.close()
      this.#watch = undefined
    }

    const isByUser = pause !== null && this.#host.clock.nowMs() < (pause.untilMs ?? Infinity)
    if (!isByUser || pause.untilMs === null) this.#ticker.cancel()
    else if (!this.#ticker.isSet) this.#ticker.every(TICK_MS, () => this.#apply())

    // A device that starts on a metered connection must not begin to transfer before it has found that out.
    const mayBeMetered = this.#watch?.state === 'metered' || this.#watch?.state === 'asking'
    this.#pausedBy = isByUser ? 'user' : mayBeMetered && !isMeteredAllowed ? 'metered' : null

    const summary = [this.isPaused, this.holdsDownloads, upBytesPerS, downBytesPerS, limitsLan].join()
    if (summary === this.#announced) return
    this.#announced = summary
    this.changed.emit()
  }
}
