/** Keeps out peers that have sent something false. The ban is temporary, because a fault may have been the cause. */
import { Backoff } from '../util/backoff.js'
import { BoundedMap } from '../util/bounded-map.js'
import type { Peer } from './messages.js'

/** Each ban of a peer lasts twice as long as its previous one. */
const FIRST_BAN_MS = 2000
const MAX_BAN_MS = 3_600_000
const MAX_REMEMBERED_PEERS = 1024

export class CutOff {
  readonly #bans = new BoundedMap<Peer, { times: number; untilMs: number }>(MAX_REMEMBERED_PEERS)

  add(peer: Peer, nowMs: number): void {
    const times = this.#bans.touch(peer)?.times ?? 0
    this.#bans.set(peer, { times: times + 1, untilMs: nowMs + Backoff.delayMs(FIRST_BAN_MS, MAX_BAN_MS, times) })
  }

  has(peer: Peer, nowMs: number): boolean {
    return (this.#bans.get(peer)?.untilMs ?? 0) > nowMs
  }
}
