/**
 * How soon a member considers its leader dead. etcd recommends the same values on all members: a heartbeat interval of
 * about one round-trip time, and an election timeout of ten times that. So the pace adapts to the links between the
 * voters.
 *
 * A new pace requires a restart. So members restart only if the difference is significant, and one at a time.
 */
export interface Pace {
  'heartbeat-interval': number
  'election-timeout': number
}

/**
 * The shortest election timeout. Failover takes under two seconds, and a voter may still be busy for a few hundred
 * milliseconds.
 */
const SHORTEST_MS = 700
const HEARTBEAT_MS = 100
/** A longer round trip is treated as a temporary problem: waiting ten times as long would not help. */
const FARTHEST_MS = 500
const STEP_MS = 50
/** The number of samples kept, which cover the last minute. */
const KEPT = 12
/** Voters take turns of this length, and may restart only in their own turn. */
const TURN_MS = 60_000

export function paceFor(rttMs: number): Pace {
  const farMs = Math.min(FARTHEST_MS, Math.ceil(rttMs / STEP_MS) * STEP_MS)
  return { 'heartbeat-interval': Math.max(HEARTBEAT_MS, farMs), 'election-timeout': Math.max(SHORTEST_MS, farMs * 10) }
}

/** The median round-trip time to the farthest voter. */
export class RoundTrips {
  readonly #seenMs: number[] = []

  /** `typicalMs` starts as the last saved value. */
  constructor(public typicalMs: number) {}

  /** Adds a sample. `rttsMs` has the round-trip time to each other voter. */
  see(rttsMs: number[]): void {
    if (rttsMs.length === 0) return
    this.#seenMs.push(Math.max(...rttsMs))
    if (this.#seenMs.length > KEPT) this.#seenMs.shift()
    if (!this.isSure && this.typicalMs > 0) return
    this.typicalMs = [...this.#seenMs].sort((a, b) => a - b)[this.#seenMs.length >> 1]
  }

  /** Whether there is a full minute of samples. */
  get isSure(): boolean {
    return this.#seenMs.length === KEPT
  }
}

/** Whether a member should restart now: its pace is far off, and it is the turn of voter `index` of `count`. */
export function isOutOfPace(running: Pace, rttMs: number, index: number, count: number, nowMs: number): boolean {
  const [is, wanted] = [running['election-timeout'], paceFor(rttMs)['election-timeout']]
  return (wanted >= 1.5 * is || wanted <= is / 2) && Math.floor(nowMs / TURN_MS) % count === index
}
