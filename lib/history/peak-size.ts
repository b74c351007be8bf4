/** Remembers the largest size of the drive on this device within a period, with one figure for each day. */
import type { Database } from '../store/index/database.js'
import type { RetentionTime } from '../store/retention-clock.js'

const DAY_MS = 86_400_000
/** Sizes are rounded up by this factor, so that a growing drive rarely causes a write. */
const ROUNDING = 1.01

export class PeakSize {
  readonly #db: Database
  readonly #days: number
  #peaks: [day: number, bytes: number][]

  constructor(db: Database, periodMs: number) {
    this.#db = db
    this.#days = periodMs / DAY_MS
    this.#peaks = JSON.parse(db.getMeta('history_peaks') ?? '[]') as [number, number][]
  }

  get bytes(): number {
    return Math.max(0, ...this.#peaks.map(([, bytes]) => bytes))
  }

  /** Records the current size. Returns whether that has changed the index. */
  note(bytes: number, { trustedMs, recordedMs }: RetentionTime): boolean {
    const today = Math.floor(recordedMs / DAY_MS)
    if (bytes <= (this.#peaks.find(([day]) => day === today)?.[1] ?? -1)) return false
    const oldest = Math.floor(trustedMs / DAY_MS) - this.#days
    this.#peaks = this.#peaks.filter(([day]) => day !== today && day >= oldest && day <= today + this.#days)
    this.#peaks.push([today, Math.ceil(Math.max(0, bytes) * ROUNDING)])
    this.#db.setMeta('history_peaks', JSON.stringify(this.#peaks))
    return true
  }
}
