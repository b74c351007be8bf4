/**
 * The time by which history expires. A clock that has jumped may be wrong, and expiry cannot be undone, so a jump counts
 * only after the new time has held for a while. A device that was off for days cannot tell that from a jump.
 */
import type { Database } from './index/database.js'

const DAY_MS = 86_400_000
/** Smaller steps are believed at once. */
const JUMP_MS = DAY_MS
/** The longest that a jump is doubted. A shorter retention ends the doubt sooner, because nothing outlives it anyway. */
const DOUBT_MS = 7 * DAY_MS
/** The last reading is stored this often, so that a jump is noticed across a restart. */
const SAVE_MS = JUMP_MS / 4

interface State {
  seenMs: number
  /** The jumps that are still doubted, oldest first. */
  jumps: { byMs: number; toMs: number }[]
}

export interface RetentionClockHost {
  readonly db: Pick<Database, 'getMeta' | 'setMeta'>
  nowMs(): number
  retentionMs(): number
  /** The index has changed. */
  touched(): void
}

export interface RetentionTime {
  /** Ages are measured up to this time, which leaves out the doubted jumps. */
  trustedMs: number
  /** The time to record for a change. It is late enough whether the doubted jumps turn out to be right or wrong. */
  recordedMs: number
}

export class RetentionClock {
  readonly #host: RetentionClockHost
  readonly #state: State
  #savedMs: number

  constructor(host: RetentionClockHost) {
    this.#host = host
    const saved = host.db.getMeta('history_clock')
    this.#state = saved ? (JSON.parse(saved) as State) : { seenMs: host.nowMs(), jumps: [] }
    this.#savedMs = saved ? this.#state.seenMs : -Infinity
  }

  /** May change the index. */
  read(): RetentionTime {
    const { db, touched } = this.#host
    const state = this.#state
    const nowMs = Math.floor(this.#host.nowMs())
    const hasJumped = Math.abs(nowMs - state.seenMs) > JUMP_MS
    if (hasJumped) this.#noteJump(nowMs - state.seenMs, nowMs)
    state.seenMs = nowMs
    const doubtMs = Math.min(DOUBT_MS, this.#host.retentionMs())
    while (state.jumps.length > 0 && nowMs - state.jumps[0].toMs >= doubtMs) state.jumps.shift()
    if (hasJumped || Math.abs(nowMs - this.#savedMs) >= SAVE_MS) {
      this.#savedMs = nowMs
      db.setMeta('history_clock', JSON.stringify(state))
      touched()
    }
    const trustedMs = state.jumps.reduce((timeMs, { byMs }) => timeMs - byMs, nowMs)
    return { trustedMs, recordedMs: Math.max(nowMs, trustedMs) }
  }

  /** A jump in the opposite direction corrects earlier ones, and only the difference stays in doubt. */
  #noteJump(byMs: number, toMs: number): void {
    const { jumps } = this.#state
    while (Math.abs(byMs) > JUMP_MS && (jumps.at(-1)?.byMs ?? 0) * byMs < 0) byMs += jumps.pop()!.byMs
    if (Math.abs(byMs) > JUMP_MS) jumps.push({ byMs, toMs })
  }
}
