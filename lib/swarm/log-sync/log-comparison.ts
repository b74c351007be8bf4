/**
 * Compares each peer's copy of a log with ours. Where their hashes differ, a binary search finds the first entry that
 * differs. Part of LogSync, which states the invariants.
 */
import { entryHash, headerOf } from '../../log/entry.js'
import type { LogName } from '../../log/log.js'
import { Signal } from '../../util/signal.js'
import type { Peer, SignedEntry } from '../messages.js'
import type { Agreement } from './agreement.js'
import type { Claims, PeerClaims } from './claims.js'
import type { SyncEffect } from './effects.js'
import type { Claim, LogGaps } from './log-gaps.js'

/** An entry that was requested for comparison is requested again after this time. */
const COMPARE_MS = 20_000
/** How long a peer's entries wait for it to show that it shares our history. Then other peers are asked. */
const UNSURE_MS = 10_000
/**
 * A peer with another history sends no entries, so a fork in a log of which it has more goes unnoticed. If neither
 * device has yielded after this time, each may be waiting for the other because of a different log.
 */
const STANDOFF_MS = 30_000

interface ComparisonHost {
  readonly nowMs: number
  readonly isQuiet: boolean
  /** Requests one entry for comparison. False if the peer is busy or memory is full. */
  askEvidence(peer: Peer, log: LogGaps, seq: number): boolean
}

export class LogComparison {
  /** A peer turned out to have another history of some log. */
  readonly diverged = new Signal<[peer: Peer]>()
  readonly lied = new Signal<[peer: Peer, log: LogName, why: string]>()
  /** `agrees` was called and could not decide yet. */
  isAwaited = false
  /**
   * Peers that have not shown in time that they have the entry that `agrees` asked about. The reader clears the set.
   */
  readonly unsure = new Set<Peer>()
  readonly #apartSinceMs = new WeakMap<PeerClaims, number>()
  readonly #host: ComparisonHost
  readonly #claims: Claims
  readonly #hashOf: (log: LogName, seq: number) => Buffer | undefined
  readonly #emit: (effect: SyncEffect) => void

  constructor(
    host: ComparisonHost,
    claims: Claims,
    hashOf: (log: LogName, seq: number) => Buffer | undefined,
    emit: (effect: SyncEffect) => void,
  ) {
    this.#host = host
    this.#claims = claims
    this.#hashOf = hashOf
    this.#emit = emit
  }

  /** Continues the open comparisons of a log, and gives up those that take too long. */
  tick(log: LogGaps): void {
    this.compareAll(log)
    for (const [peer, claim] of log.claims) {
      const { agreed } = claim
      const isWanted = agreed.wanted > agreed.upTo
      if (agreed.search || isWanted) this.#pursue(peer, log, claim)
      if (!isWanted || this.#host.nowMs - agreed.wantedMs < UNSURE_MS) continue
      agreed.wanted = 0
      this.unsure.add(peer)
    }
  }

  compareAll(log: LogGaps): void {
    for (const peer of log.claims.keys()) this.compare(peer, log)
  }

  /** Compares the hashes that a peer has named with those of our entries. */
  compare(peer: Peer, log: LogGaps): void {
    const agreed = log.claims.get(peer)?.agreed
    if (!agreed || this.#claims.isLiar(peer, log.name)) return
    for (const point of agreed.points) {
      if (point.seq <= agreed.upTo) continue
      const ours = this.#hashOf(log.name, point.seq)
      // This device has dropped the entry, or does not have it yet.
      if (!ours) continue
      if (ours.equals(point.hash)) agreed.agree(point.seq)
      else if (!agreed.search || point.seq < agreed.search.hi) this.#differs(peer, log, point.seq)
    }
    if (agreed.search) return
    this.#claims.of(peer).apart.delete(log.key)
    // The hash of a later entry does not show whether the peer has our last entry, so request that one.
    const { first, seq } = log.claims.get(peer)!
    const getsNoEntries = this.#host.isQuiet || this.#isStandoff(peer)
    if (getsNoEntries && log.durable > agreed.upTo && seq > log.durable && first <= log.durable + 1)
      agreed.want(log.durable, this.#host.nowMs)
  }

  #isStandoff(peer: Peer): boolean {
    const sinceMs = this.#claims.isApart(peer) ? this.#apartSinceMs.get(this.#claims.of(peer)) : undefined
    return sinceMs !== undefined && this.#host.nowMs - sinceMs >= STANDOFF_MS
  }

  /** The last entry of a log that some peer is known to share. */
  sharedUpTo(name: LogName): number {
    const log = this.#claims.find(name)
    return log ? Math.max(0, ...[...log.claims.values()].map(({ agreed }) => Math.min(agreed.upTo, log.durable))) : 0
  }

  /** Handles an entry `next` from the peer that does not chain onto our entry `seq`. */
  parted(peer: Peer, log: LogGaps, seq: number, next: SignedEntry): void {
    if (!this.#claims.peers.has(peer)) return
    if (this.#hashOf(log.name, seq + 1)) this.look(peer, log, seq + 1, next)
    else if (seq === 0) this.lied.emit(peer, log.name, 'it sent an invalid log entry (number 1)')
    else this.#differs(peer, log, seq)
  }

  /** Notes that the peer's entry `seq` differs from ours. */
  #differs(peer: Peer, log: LogGaps, seq: number, theirs?: Buffer): void {
    const claim = log.claims.get(peer)
    if (!claim) return
    claim.agreed.differ(seq, theirs)
    if (!this.#claims.isApart(peer)) this.#apartSinceMs.set(this.#claims.of(peer), this.#host.nowMs)
    this.#claims.of(peer).apart.add(log.key)
    this.diverged.emit(peer)
    this.#pursue(peer, log, claim)
  }

  /** Requests the entry that narrows the search most. */
  #pursue(peer: Peer, log: LogGaps, claim: Claim): void {
    const { agreed } = claim
    if (agreed.isApart || (agreed.askedMs > 0 && this.#host.nowMs - agreed.askedMs < COMPARE_MS)) return
    const { search } = agreed
    let at = Math.max(agreed.wanted, claim.first, log.first - 1)
    if (search) {
      search.lo = Math.max(search.lo, agreed.upTo, claim.first - 1, log.first - 1)
      // One side has dropped that entry meanwhile. The entries after it differ, too.
      if (search.hi <= search.lo) Object.assign(search, { hi: search.lo + 1, theirs: undefined })
      if (search.hi === search.lo + 1 && search.theirs) {
        agreed.isApart = true
        return void this.#emit({
          type: 'suspect',
          peer,
          log: log.name,
          seq: search.hi,
          headers: [search.theirs],
          first: claim.first,
        })
      }
      at = search.hi === search.lo + 1 ? search.hi : Math.floor((search.lo + search.hi) / 2)
    }
    // The next entry will do as well: it names the hash of our last one, which the peer may have dropped.
    if (at > Math.min(log.durable + 1, claim.seq)) return
    if (this.#host.askEvidence(peer, log, at)) agreed.askedMs = Math.max(1, this.#host.nowMs)
  }

  /** Compares an entry that the peer has sent with ours. */
  look(peer: Peer, log: LogGaps, seq: number, entry: SignedEntry): void {
    const ours = this.#hashOf(log.name, seq)
    const agreed = log.claims.get(peer)?.agreed
    if (!agreed) return
    if (!ours) return this.#lookBehind(peer, log, agreed, seq, entry)
    if (ours.equals(entryHash(entry.signed))) {
      agreed.agree(seq)
      if (agreed.search) agreed.search.lo = Math.max(agreed.search.lo, seq)
      return
    }
    // Usually this is the first entry that differs.
    const previous = headerOf(entry.signed)?.previous
    const before = seq > 1 ? this.#hashOf(log.name, seq - 1) : undefined
    if (previous && before?.equals(previous)) agreed.agree(seq - 1)
    this.#differs(peer, log, seq, entry.signed)
  }

  /** Compares our last entry with the previous hash in the peer's next entry. */
  #lookBehind(peer: Peer, log: LogGaps, agreed: Agreement, seq: number, entry: SignedEntry): void {
    const last = seq === log.durable + 1 ? this.#hashOf(log.name, seq - 1) : undefined
    const previous = headerOf(entry.signed)?.previous
    if (!last || !previous) return
    if (!previous.equals(last)) this.#differs(peer, log, seq, entry.signed)
    else if (agreed.search) this.lied.emit(peer, log.name, 'it reported a hash that does not match its own log entry')
    else agreed.agree(seq - 1)
  }

  onEvidence(peer: Peer, log: LogGaps, seq: number, entry: SignedEntry): void {
    const claim = log.claims.get(peer)
    if (!claim || this.#claims.isLiar(peer, log.name)) return
    claim.agreed.askedMs = 0
    const { search } = claim.agreed
    const isOurs = this.#hashOf(log.name, seq)?.equals(entryHash(entry.signed)) ?? false
    if (search && isOurs && seq >= search.hi)
      return this.lied.emit(peer, log.name, 'it reported a hash that does not match its own log entry')
    this.look(peer, log, seq, entry)
    if (claim.agreed.search) this.#pursue(peer, log, claim)
  }

  /**
   * Whether a peer is known to have the same entry `seq` of a log as we do. Until then, entries that depend on that one
   * are not accepted from the peer.
   */
  agrees(peer: Peer, name: LogName, seq: number): boolean {
    if (this.#claims.isApart(peer)) return false
    const log = this.#claims.find(name)
    const agreed = log?.claims.get(peer)?.agreed
    if (!log || !agreed || seq <= agreed.upTo) return true
    this.compare(peer, log)
    if (seq <= agreed.upTo || (!agreed.search && this.#vouches(log, agreed, seq))) return true
    this.isAwaited = true
    if (agreed.search) return false
    for (const { agreed: other } of log.claims.values()) {
      if (other === agreed || other.upTo < seq || !other.shares(agreed, seq)) continue
      agreed.agree(seq)
      return true
    }
    agreed.want(seq, this.#host.nowMs)
    return false
  }

  /**
   * Whether a hash that the peer has announced leads back to our entry `seq` through entries that are still waiting
   * here. Without this, logs that were fetched from different peers would wait for each other.
   */
  #vouches(log: LogGaps, agreed: Agreement, seq: number): boolean {
    const batch = log.checking
    if (batch && agreed.traced?.batch === batch && seq <= agreed.traced.upTo) return true
    const point = agreed.points.find((one) => one.seq >= seq)
    const waiting = point && log.waitingUpTo(point.seq)
    if (!point || !waiting) return false
    let { seq: at, hash } = point
    for (const entry of waiting.reverse()) {
      const link = chainLinkOf(entry)
      if (!link?.hash.equals(hash)) return false
      hash = link.previous
      at--
    }
    if (!this.#hashOf(log.name, at)?.equals(hash) && at > 0) return false
    agreed.agree(at)
    // The host asks only about entries that it has applied or is applying, and those are in its batch.
    if (batch) agreed.traced = { batch, upTo: Math.min(point.seq, batch.to) }
    return seq <= (batch ? agreed.traced!.upTo : at)
  }

  /** Notes that entry `seq` of a log came from this peer, and chains onto ours. */
  took(peer: Peer, name: LogName, seq: number): void {
    this.#claims.find(name)?.claims.get(peer)?.agreed.agree(seq)
  }
}

const chainLinks = new WeakMap<SignedEntry, { hash: Buffer; previous: Buffer } | undefined>()

/** The hashes of an entry and of the one before it. Undefined if the header is malformed. */
function chainLinkOf(entry: SignedEntry): { hash: Buffer; previous: Buffer } | undefined {
  if (!chainLinks.has(entry)) {
    const previous = headerOf(entry.signed)?.previous
    chainLinks.set(entry, previous && { hash: entryHash(entry.signed), previous })
  }
  return chainLinks.get(entry)
}
