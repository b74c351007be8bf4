/**
 * Finds other devices for chunks that somebody waits for, if their holders are absent or silent. Such a copy is a surplus
 * copy, which its device deletes only once the holders have the chunk. chunks/hold-requests.ts is the other side.
 */
import type { Timers } from '../clock.js'
import type { Peer } from './messages.js'

/** After this long without progress, one more device is asked. Each further one follows after twice the time. */
const STALL_MS = 2000
/** A device that has refused is not asked again for this long. */
const REFUSED_MS = 5000

export interface TemporaryHoldersHost {
  readonly timers: Pick<Timers, 'nowMs'>
  /** The connected devices that are not paused, and whose copies count. */
  available(): Peer[]
  /** Whether a device fetches the chunk without being asked. */
  keeps(peer: Peer, id: Buffer): boolean
  /** The number of the chunk's holders that are on, but have no link to this device yet. */
  unlinkedHolders(id: Buffer): number
  askToHold(peer: Peer, ids: Buffer[]): void
}

/** What a wait still lacks. */
export interface Shortfall {
  /** The number of devices that must have each chunk. */
  count: number
  stalledMs: number
  chunks(): Iterable<{ id: Buffer; holders: Peer[] }>
}

/** The circumstances in which devices were last asked for one wait. */
export interface Search {
  /** The holders are asked too, because they would not announce a chunk that came with a call of the quorum. */
  readonly asksKeepers: boolean
  devices?: string
  round?: number
}

export class TemporaryHolders {
  readonly #host: TemporaryHoldersHost
  readonly #refusedMs = new Map<Peer, number>()

  constructor(host: TemporaryHoldersHost) {
    this.#host = host
  }

  /** The devices that may take a copy now. */
  get candidates(): Peer[] {
    const sinceMs = this.#host.timers.nowMs() - REFUSED_MS
    return this.#host.available().filter((peer) => (this.#refusedMs.get(peer) ?? -Infinity) < sinceMs)
  }

  refused(peer: Peer): void {
    this.#refusedMs.set(peer, this.#host.timers.nowMs())
  }

  /** Call it when a wait begins, and regularly after that. */
  ask(search: Search, { count, stalledMs, chunks }: Shortfall): void {
    const { candidates } = this
    const [devices, round] = [candidates.join(), Math.floor(Math.log2(1 + stalledMs / STALL_MS))]
    const isDue = devices !== search.devices || round > (search.round ?? 0)
    Object.assign(search, { devices, round })
    if (!isDue) return
    const requests = new Map(candidates.map((peer) => [peer, [] as Buffer[]]))
    for (const { id, holders } of chunks()) {
      const lacking = candidates.filter((peer) => !holders.includes(peer))
      const keepers = lacking.filter((peer) => this.#host.keeps(peer, id))
      const needed = count - holders.length - keepers.length - this.#host.unlinkedHolders(id)
      const others = rotated(
        lacking.filter((peer) => !keepers.includes(peer)),
        id[2],
      ).slice(0, Math.max(0, needed + round, round))
      for (const peer of search.asksKeepers || round > 0 ? [...keepers, ...others] : others)
        requests.get(peer)!.push(id)
    }
    for (const [peer, ids] of requests) if (ids.length > 0) this.#host.askToHold(peer, ids)
  }
}

/** Spreads the chunks over the devices. */
function rotated<T>(list: T[], by: number): T[] {
  return list.map((_, i) => list[(i + by) % list.length])
}
