/**
 * The logs that are known here, what each peer claims to hold of them, and which peers have lied. Part of LogSync,
 * which states the invariants.
 */
import { BoundedMap } from '../../util/bounded-map.js'
import type { LogName } from '../../log/log.js'
import { MAX_PEER_LOGS, logKey, type Peer } from '../messages.js'
import type { SyncEffect } from './effects.js'
import { LogGaps, type Claim } from './log-gaps.js'

/** Maximum number of liars that are remembered. The host keeps its own record of them. */
const MAX_LIARS = 1024

export interface PeerClaims {
  /** Logs for which the peer has made a claim. */
  readonly logs: Set<string>
  /** Logs for which the peer can send entries that are missing here. */
  readonly useful: Set<string>
  /**
   * Logs in which the peer has another history. While there is one, the peer's entries are refused, because their
   * references may mean something else.
   */
  readonly apart: Set<string>
}

export class Claims {
  readonly #clock: { readonly nowMs: number }
  readonly #emit: (effect: SyncEffect) => void
  readonly #logs = new Map<string, LogGaps>()
  readonly #peers = new Map<Peer, PeerClaims>()
  readonly #liars = new BoundedMap<Peer, Set<string>>(MAX_LIARS)

  constructor(clock: { readonly nowMs: number }, emit: (effect: SyncEffect) => void) {
    this.#clock = clock
    this.#emit = emit
  }

  addPeer(peer: Peer): void {
    this.#peers.set(peer, { logs: new Set(), useful: new Set(), apart: new Set() })
  }

  dropPeer(peer: Peer): void {
    this.forgetClaims(peer)
    this.#peers.delete(peer)
  }

  forgetClaims(peer: Peer): void {
    const { logs, useful, apart } = this.of(peer)
    for (const key of logs) this.#unclaim(key, peer)
    for (const set of [logs, useful, apart]) set.clear()
  }

  /** Notes that a peer has named a log, and returns the log. Undefined if the peer has named too many. */
  named(peer: Peer, name: LogName): LogGaps | undefined {
    const { logs } = this.of(peer)
    const key = logKey(name)
    if (!logs.has(key) && logs.size >= MAX_PEER_LOGS) return undefined
    logs.add(key)
    return this.log(name)
  }

  log(name: LogName): LogGaps {
    const key = logKey(name)
    let log = this.#logs.get(key)
    if (!log) this.#logs.set(key, (log = new LogGaps({ incarnation: name.incarnation, device: name.device }, key, 0)))
    return log
  }

  find(name: LogName): LogGaps | undefined {
    return this.#logs.get(logKey(name))
  }

  byKey(key: string): LogGaps | undefined {
    return this.#logs.get(key)
  }

  all(): Iterable<LogGaps> {
    return this.#logs.values()
  }

  #unclaim(key: string, peer: Peer): void {
    const log = this.#logs.get(key)
    if (!log) return
    log.claims.delete(peer)
    if (log.isIdle) this.#logs.delete(key)
  }

  /** Recomputes which peers can serve entries of a log, and whether a snapshot is needed instead. */
  changed(log: LogGaps, only?: Peer): void {
    for (const [peer, claim] of log.claims) {
      if (only !== undefined && peer !== only) continue
      const isUseful =
        log.taken(claim) > log.delivered && claim.refusedUntilMs <= this.#clock.nowMs && !this.isLiar(peer, log.name)
      if (isUseful) this.of(peer).useful.add(log.key)
      else this.of(peer).useful.delete(log.key)
    }
    this.#checkSnapshot(log)
  }

  #checkSnapshot(log: LogGaps): void {
    const next = log.delivered + 1
    let best: [Peer, Claim] | undefined
    for (const [peer, claim] of log.claims) {
      if (this.isLiar(peer, log.name) || log.taken(claim) < next) continue
      if (claim.first <= next) return
      if (!best || claim.seq > best[1].seq) best = [peer, claim]
    }
    if (!best || best[1].reportedFrom === next) return
    best[1].reportedFrom = next
    this.#emit({ type: 'needSnapshot', peer: best[0], log: log.name, from: next })
  }

  /**
   * The logs of which trusted peers have more entries, but none has the next one, each with the last entry that is
   * here. Devices drop only final entries, which all devices once had. So a peer that lacks them too was restored from
   * an older state, like this device.
   */
  stuck(isBelieved: (peer: Peer) => boolean): { log: LogName; seq: number }[] {
    const believed = [...this.#peers.keys()].filter(isBelieved)
    if (!believed.every((peer) => this.hasClaims(peer))) return []
    const stuck: { log: LogName; seq: number }[] = []
    for (const log of this.#logs.values()) {
      const next = log.durable + 1
      const more = believed.flatMap((peer) => log.claims.get(peer) ?? []).filter((claim) => log.taken(claim) >= next)
      if (more.length > 0 && more.every((claim) => claim.first > next)) stuck.push({ log: log.name, seq: log.durable })
    }
    return stuck
  }

  /**
   * The logs of which a believed peer has another history, but no entry, because it began with a snapshot. The two
   * devices cannot compare entries, so the one that still has entries yields.
   */
  incomparable(isBelieved: (peer: Peer) => boolean): { log: LogName; peer: Peer }[] {
    return [...this.#peers].flatMap(([peer, { apart }]) =>
      [...apart].flatMap((key) => {
        const log = this.byKey(key)
        const claim = log?.claims.get(peer)
        const yields = log && claim && claim.first > claim.seq && log.first <= log.durable && isBelieved(peer)
        return yields ? { log: log.name, peer } : []
      }),
    )
  }

  /** Whether a peer lacks entries that this device and another peer have. */
  lags(peer: Peer): boolean {
    for (const log of this.#logs.values()) {
      const most = Math.max(0, ...[...log.claims.values()].map((claim) => log.taken(claim)))
      if ((log.claims.get(peer)?.seq ?? 0) < Math.min(most, log.durable)) return true
    }
    return false
  }

  /** The connected peers. */
  get peers(): ReadonlyMap<Peer, PeerClaims> {
    return this.#peers
  }

  of(peer: Peer): PeerClaims {
    return this.#peers.get(peer)!
  }

  hasClaims(peer: Peer): boolean {
    return (this.#peers.get(peer)?.logs.size ?? 0) > 0
  }

  isApart(peer: Peer): boolean {
    return (this.#peers.get(peer)?.apart.size ?? 0) > 0
  }

  /** Whether some peer is ready to send the next entry of this log. */
  isServed(log: LogGaps): boolean {
    for (const [peer, claim] of log.claims) {
      if (claim.first <= log.delivered + 1 && this.of(peer).useful.has(log.key)) return true
    }
    return false
  }

  noteLiar(peer: Peer, key: string): void {
    let logs = this.#liars.get(peer)
    if (!logs) this.#liars.set(peer, (logs = new Set()))
    if (logs.size < MAX_PEER_LOGS) logs.add(key)
    this.#peers.get(peer)?.useful.delete(key)
  }

  isLiar(peer: Peer, name: LogName): boolean {
    return this.#liars.get(peer)?.has(logKey(name)) ?? false
  }

  /** Other devices have ended the log, so no entry after `seq` is accepted. Ignored for an unknown log. */
  end(name: LogName, seq: number): void {
    const log = this.#logs.get(logKey(name))
    if (!log || log.endSeq === seq) return
    log.endSeq = seq
    this.changed(log)
  }

  /** Notes that the device of this log is proven to have written two histories. */
  prove(name: LogName): void {
    this.log(name).isForked = true
  }
}
