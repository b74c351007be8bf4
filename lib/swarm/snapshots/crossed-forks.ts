/**
 * Two devices can differ in two logs, so that each has to yield for one of them. Both then begin a resync, and would wait
 * for each other's snapshot (docs/internals/membership.md, "Who serves a snapshot").
 */
import type { LogName } from '../../log/log.js'
import { logKey, type Peer } from '../messages.js'

/** Time enough to compare the logs of a peer that has reconnected. */
export const COMPARED_MS = 10_000

export class CrossedForks {
  /** For each connected peer and each log in which it differs, whether this device yields. */
  readonly #verdicts = new Map<Peer, Map<string, boolean>>()
  /** The peers that have had to yield for one log and not for another, also if they are no longer connected. */
  readonly #crossed = new Set<Peer>()
  #backSinceMs: number | undefined

  note(peer: Peer, log: LogName, { yields }: { yields: boolean }): void {
    const verdicts = (this.#verdicts.get(peer) ?? new Map<string, boolean>()).set(logKey(log), yields)
    this.#verdicts.set(peer, verdicts)
    if (new Set(verdicts.values()).size > 1) this.#crossed.add(peer)
  }

  down(peer: Peer): void {
    this.#verdicts.delete(peer)
  }

  /** Whether this device gives its snapshot first. The log with the smallest key decides, so the peer comes to the opposite answer. */
  goesFirst(peer: Peer): boolean {
    const verdicts = this.#verdicts.get(peer)
    if (!verdicts || new Set(verdicts.values()).size < 2) return false
    return verdicts.get([...verdicts.keys()].sort()[0]) === false
  }

  /** Whether such a peer has come back without another history. This device then has nobody left to yield to. Call it regularly. */
  isSettled(isBack: (peer: Peer) => boolean, nowMs: number): boolean {
    this.#backSinceMs = [...this.#crossed].some(isBack) ? (this.#backSinceMs ?? nowMs) : undefined
    return this.#backSinceMs !== undefined && nowMs - this.#backSinceMs >= COMPARED_MS
  }
}
