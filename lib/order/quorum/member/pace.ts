/**
 * How soon a member takes its leader for dead. etcd wants the same of all members: signs of life about as often as a
 * message takes there and back, and ten times that until an election. So it follows the links between those who vote.
 *
 * A member has to start again to take another pace. So it does only if that makes a difference, one member at a time.
 */
export interface Pace {
  'heartbeat-interval': number
  'election-timeout': number
}

/** Others go on within two seconds, and a voter that is busy for some hundred milliseconds is not given up. */
const SHORTEST_MS = 700
const HEARTBEAT_MS = 100
/** Links that take longer have bad days: to wait for ten of those would help nobody. */
const FARTHEST_MS = 500
const STEP_MS = 50
/** Of the last minute. */
const KEPT = 12
/** Each voter has its own minute in which it may start again. */
const TURN_MS = 60_000

export function paceFor(rttMs: number): Pace {
  const farMs = Math.min(FARTHEST_MS, Math.ceil(rttMs / STEP_MS) * STEP_MS)
  return { 'heartbeat-interval': Math.max(HEARTBEAT_MS, farMs), 'election-timeout': Math.max(SHORTEST_MS, farMs * 10) }
}

/** The round trip to the farthest voter, as it mostly is. */
export class RoundTrips {
  readonly #seenMs: number[] = []

  /** `knownMs`: from before. */
  constructor(public typicalMs: number) {}

  /** Each of `rttsMs` is that to another voter. */
  see(rttsMs: number[]): void {
    if (rttsMs.length === 0) return
    this.#seenMs.push(Math.max(...rttsMs))
    if (this.#seenMs.length > KEPT) this.#seenMs.shift()
    if (!this.isSure && this.typicalMs > 0) return
    this.typicalMs = [...this.#seenMs].sort((a, b) => a - b)[this.#seenMs.length >> 1]
  }

  /** Seen for a minute. */
  get isSure(): boolean {
    return this.#seenMs.length === KEPT
  }
}

/** Whether a member with this pace is to start again now: it is the turn of voter `index` of `count`. */
export function isOutOfPace(running: Pace, rttMs: number, index: number, count: number, nowMs: number): boolean {
  const [is, wanted] = [running['election-timeout'], paceFor(rttMs)['election-timeout']]
  return (wanted >= 1.5 * is || wanted <= is / 2) && Math.floor(nowMs / TURN_MS) % count === index
}
