/**
 * What comes in: the gaps of each log, who claims to hold what is missing, what
 * is asked of whom, and what is handed to the host. Part of LogSync, which has
 * the invariants.
 */
import { BoundedMap } from '../../util/bounded-map.js'
import { Asking, REQUEST_BYTES } from './entry-requests.js'
import type { Agreement } from './agreement.js'
import { LogGaps, newClaim, type Claim } from './log-gaps.js'
import { entryHash, headerOf } from '../../log/entry.js'
import { MAX_ENTRY_BYTES, MAX_PEER_LOGS, entryBytes, logKey, type Entries, type EntryPart, type HeldLog, type NoEntries, type Peer, type SignedEntry } from '../messages.js'
import type { LogName } from '../../log/log.js'
import type { SyncEffect, Verdict } from './effects.js'

/** Under way, kept and being judged, of all peers: several entries of the largest kind. */
export const MAX_HELD_BYTES = 20 * 1024 * 1024
/** Of it, entries that others must precede, and what is asked of them: there is always room for what a log needs first. */
const MAX_AHEAD_BYTES = MAX_HELD_BYTES - MAX_ENTRY_BYTES - REQUEST_BYTES
/** Above this the host is slower than the network: nothing more is handed to it or asked for. */
export const MAX_UNDURABLE_BYTES = 16 * 1024 * 1024
/** A peer that did not have what it said is asked again when it says something new, or after this. */
const REFUSED_MS = 10_000
/** Entries that could not be judged: a certificate or a snapshot may have come in by then. */
const RETRY_MS = 5_000
/** An entry that is asked for to be compared comes within this, or it is asked for again. */
const COMPARE_MS = 20_000
/** What a peer has given waits so long for it to show that it was written upon our history; then others are asked. */
const UNSURE_MS = 10_000
/** Liars that are remembered; the host keeps its own record of them. */
const MAX_LIARS = 1024

interface PeerClaims {
  /** Logs of which it has said what it holds. */
  readonly logs: Set<string>
  /** Those of which it can give something that is missing here. */
  readonly useful: Set<string>
  /** Those of which it has another history. While there is one, no entries are taken from it: what they refer to may be something else here. */
  readonly apart: Set<string>
}

export class Intake {
  nowMs = 0
  /** Compares logs and accepts no entries. */
  isQuiet = false
  /** `agrees` was asked, and could not tell. */
  isAwaited = false
  /** Peers that have not shown in time what `agrees` was asked for; whoever looks clears it. */
  readonly unsure = new Set<Peer>()
  readonly #hashOf: (log: LogName, seq: number) => Buffer | undefined
  readonly #emit: (effect: SyncEffect) => void
  readonly #logs = new Map<string, LogGaps>()
  readonly #peers = new Map<Peer, PeerClaims>()
  readonly #asking = new Asking()
  /** Logs with entries that came. */
  readonly #arrived = new Set<LogGaps>()
  readonly #liars = new BoundedMap<Peer, Set<string>>(MAX_LIARS)
  #gotBytes = 0
  #checkingBytes = 0
  #undurableBytes = 0

  constructor(hashOf: (log: LogName, seq: number) => Buffer | undefined, emit: (effect: SyncEffect) => void) {
    this.#hashOf = hashOf
    this.#emit = emit
  }

  // --- peers and what they claim ---

  addPeer(peer: Peer): void {
    this.#peers.set(peer, { logs: new Set(), useful: new Set(), apart: new Set() })
    this.#asking.addPeer(peer)
  }

  dropPeer(peer: Peer): void {
    this.#asking.dropPeer(peer)
    this.forgetClaims(peer)
    this.#peers.delete(peer)
  }

  forgetClaims(peer: Peer): void {
    const { logs, useful, apart } = this.#of(peer)
    for (const key of logs) this.#unclaim(key, peer)
    for (const set of [logs, useful, apart]) set.clear()
  }

  /** What it holds of one log now. Gives what it said before; undefined also if it has named too many logs. */
  claim(peer: Peer, held: HeldLog): { log: LogGaps; before: number } | undefined {
    const { logs } = this.#of(peer)
    const key = logKey(held)
    if (!logs.has(key) && logs.size >= MAX_PEER_LOGS) return undefined
    logs.add(key)
    const log = this.log(held)
    const before = log.claims.get(peer)
    log.claims.set(peer, newClaim(held.first, held, before))
    this.#compare(peer, log)
    this.#claimsChanged(log, peer)
    return { log, before: before?.seq ?? 0 }
  }

  log(name: LogName): LogGaps {
    const key = logKey(name)
    let log = this.#logs.get(key)
    if (!log) this.#logs.set(key, log = new LogGaps({ incarnation: name.incarnation, device: name.device }, key, 0))
    return log
  }

  find(name: LogName): LogGaps | undefined {
    return this.#logs.get(logKey(name))
  }

  all(): Iterable<LogGaps> { return this.#logs.values() }

  #unclaim(key: string, peer: Peer): void {
    const log = this.#logs.get(key)
    if (!log) return
    log.claims.delete(peer)
    if (log.isIdle) this.#logs.delete(key)
  }

  /** Who can serve something of a log may be different now. */
  #claimsChanged(log: LogGaps, only?: Peer): void {
    for (const [peer, claim] of log.claims) {
      if (only !== undefined && peer !== only) continue
      const isUseful = log.taken(claim) > log.delivered && claim.refusedUntilMs <= this.nowMs && !this.isLiar(peer, log.name)
      if (isUseful) this.#of(peer).useful.add(log.key)
      else this.#of(peer).useful.delete(log.key)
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
    if (!best || best[1].isReported) return
    best[1].isReported = true
    this.#emit({ type: 'needSnapshot', peer: best[0], log: log.name, from: next })
  }

  /**
   * Logs of which believed peers have more, but none has the next entry; each with the last entry that is here. Devices drop only final entries,
   * which all have had. So a peer that lacks them too was restored from an older state, as this device was.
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

  /** Whether a peer lacks entries that this device and another peer have. */
  lags(peer: Peer): boolean {
    for (const log of this.#logs.values()) {
      const most = Math.max(0, ...[...log.claims.values()].map((claim) => log.taken(claim)))
      if ((log.claims.get(peer)?.seq ?? 0) < Math.min(most, log.durable)) return true
    }
    return false
  }

  #of(peer: Peer): PeerClaims { return this.#peers.get(peer)! }

  // --- what comes ---

  onEntries(peer: Peer, m: Entries): void {
    const r = this.#asking.find(peer, m.request)
    const last = m.from + m.entries.length - 1
    if (!r) {
      if (m.request === 0) this.#announced(peer, m, last)
      // Without a claim it is a late answer about a log that nobody holds now.
      const log = this.#logs.get(logKey(m))
      if (log?.claims.has(peer)) this.#take(peer, log, m.from, m.entries, true)
      return
    }
    this.#asking.close(r, this.nowMs)
    const bytes = m.entries.reduce((n, e) => n + entryBytes(e), 0)
    if (logKey(m) !== r.log.key || m.from !== r.run.from || last > r.run.to || bytes > r.limitBytes) {
      return this.lies(peer, r.log.name, 'it sent other entries than those asked for')
    }
    if (r.isEvidence) this.#onEvidence(peer, r.log, m.from, m.entries[0]!)
    else this.#take(peer, r.log, m.from, m.entries, false)
  }

  onPart(peer: Peer, m: EntryPart): void {
    const r = this.#asking.find(peer, m.request)
    if (!r) return
    const total = m.signedBytes + m.sealedBytes
    if (m.offset !== r.partBytes || total > r.limitBytes) {
      this.#asking.close(r, this.nowMs)
      return this.lies(peer, r.log.name, 'parts that do not fit together')
    }
    r.parts.push(m.part)
    r.partBytes += m.part.length
    r.progressMs = this.nowMs
    if (r.partBytes < total) return
    this.#asking.close(r, this.nowMs)
    const whole = Buffer.concat(r.parts)
    const entry = { signed: whole.subarray(0, m.signedBytes), sealed: whole.subarray(m.signedBytes) }
    if (r.partBytes !== total || entry.sealed.length !== m.sealedBytes) return this.lies(peer, r.log.name, 'parts that do not fit together')
    if (r.isEvidence) this.#onEvidence(peer, r.log, r.run.from, entry)
    else this.#take(peer, r.log, r.run.from, [entry], false)
  }

  onNoEntries(peer: Peer, m: NoEntries): void {
    const r = this.#asking.find(peer, m.request)
    if (!r) return
    this.#asking.close(r, this.nowMs)
    const claim = r.log.claims.get(peer)
    if (!claim) return
    if (r.isEvidence) return void (claim.agreed.askedMs = 0)
    if (m.needBytes > r.limitBytes) claim.large = { seq: r.run.from, bytes: m.needBytes }
    else {
      claim.refusedUntilMs = this.nowMs + REFUSED_MS
      this.#of(peer).useful.delete(r.log.key)
    }
  }

  /** A push says what the author holds, too. */
  #announced(peer: Peer, m: Entries, last: number): void {
    const state = this.#of(peer)
    const key = logKey(m)
    if (!state.logs.has(key) && state.logs.size >= MAX_PEER_LOGS) return
    state.logs.add(key)
    const log = this.log(m)
    const before = log.claims.get(peer)
    if (before && before.seq >= last) return
    log.claims.set(peer, newClaim(before?.first ?? m.from, { seq: last, hash: entryHash(m.entries.at(-1)!.signed) }, before))
    this.#claimsChanged(log, peer)
  }

  /** Entries came: asked for, or not (pushed, or too late). */
  #take(peer: Peer, log: LogGaps, from: number, entries: SignedEntry[], isUnasked: boolean): void {
    if (this.isLiar(peer, log.name) || this.#of(peer).apart.size > 0) return
    entries = entries.slice(0, Math.max(0, log.endSeq - from + 1))
    if (entries.length === 0) return
    const last = from + entries.length - 1
    // The newest of those that we have: the chain vouches for the ones before it.
    const known = Math.min(last, log.durable)
    if (known >= from) this.#look(peer, log, known, entries[known - from]!)
    if (last <= log.delivered || this.#of(peer).apart.size > 0) return
    const bytes = entries.reduce((n, e) => n + entryBytes(e), 0)
    // What does not fit is asked for later: its author is known to hold it.
    if (isUnasked && this.#heldBytes + bytes > MAX_AHEAD_BYTES) return
    this.#gotBytes += log.insert(peer, from, entries)
    this.#arrived.add(log)
  }

  // --- what the host has done ---

  /** It has judged the batch of a log. */
  judged(name: LogName, verdict: Verdict): void {
    const log = this.#logs.get(logKey(name))
    const batch = log?.checking
    if (!log || !batch) throw new Error('invariant: a verdict without a batch')
    if (verdict.accepted < batch.from - 1 || verdict.accepted > batch.to) throw new Error('invariant: a verdict on other entries')
    log.checking = undefined
    log.accepted = Math.max(log.accepted, verdict.accepted)
    this.#checkingBytes -= batch.bytes
    const good = batch.entries.slice(0, verdict.accepted - batch.from + 1)
    const bytes = good.reduce((n, e) => n + entryBytes(e), 0)
    if (verdict.accepted > log.durable && bytes > 0) {
      log.undurable.push({ seq: verdict.accepted, bytes })
      this.#undurableBytes += bytes
    }
    if (verdict.then === undefined) return
    log.delivered = Math.max(log.durable, verdict.accepted)
    if (verdict.then === 'invalid') this.lies(batch.peer, log.name, `entry ${verdict.accepted + 1} is not valid`)
    else if (verdict.then === 'forked') this.#parted(batch.peer, log, verdict.accepted, batch.entries[verdict.accepted - batch.from + 1]!)
    else if (verdict.then === 'apart') this.#refuse(batch.peer, log)
    else {
      this.#gotBytes -= log.drop()
      log.retryAtMs = this.nowMs + RETRY_MS
    }
    this.#claimsChanged(log)
  }

  /** It holds a log durably, so far. */
  settle(held: HeldLog): LogGaps {
    const log = this.log(held)
    log.durable = held.seq
    log.first = held.first
    this.#undurableBytes -= log.settle(held.seq)
    if (log.delivered < held.seq) {
      log.delivered = held.seq
      this.#gotBytes -= log.trim()
    }
    this.compareAll(log)
    return log
  }

  /** What could not be judged may be judged now. */
  retry(): void {
    for (const log of this.#logs.values()) log.retryAtMs = 0
  }

  tick(): void {
    this.#asking.tick(this.nowMs)
    for (const log of this.#logs.values()) {
      // Nobody has what must precede it any more.
      if (log.got.length > 0 && !log.isUnderWay(log.delivered + 1) && !this.#isServed(log)) this.#gotBytes -= log.drop()
      if (log.claims.size === 0) continue
      this.compareAll(log)
      for (const [peer, claim] of log.claims) {
        const { agreed } = claim
        const isWanted = agreed.wanted > agreed.upTo
        if (agreed.search || isWanted) this.#pursue(peer, log, claim)
        if (!isWanted || this.nowMs - agreed.wantedMs < UNSURE_MS) continue
        agreed.wanted = 0
        this.unsure.add(peer)
      }
      if (log.isBehind) this.#claimsChanged(log)
    }
  }

  /** Hands on what can be, and asks for what is missing if it `mayAsk`. */
  proceed(mayAsk: boolean): void {
    if (this.isQuiet) return
    this.#deliver()
    if (mayAsk) this.#fill()
  }

  get bytes(): { asked: number; kept: number; judged: number; undurable: number } {
    return { asked: this.#asking.bytes, kept: this.#gotBytes, judged: this.#checkingBytes, undurable: this.#undurableBytes }
  }

  // --- other histories ---

  compareAll(log: LogGaps): void {
    for (const peer of log.claims.keys()) this.#compare(peer, log)
  }

  /** What a peer has said of its copy against ours, as far as we have it. */
  #compare(peer: Peer, log: LogGaps): void {
    const agreed = log.claims.get(peer)?.agreed
    if (!agreed || this.isLiar(peer, log.name)) return
    for (const point of agreed.points) {
      if (point.seq <= agreed.upTo) continue
      const ours = this.#hashOf(log.name, point.seq)
      // This device has dropped the entry, or does not have it yet.
      if (!ours) continue
      if (ours.equals(point.hash)) agreed.agree(point.seq)
      else if (!agreed.search || point.seq < agreed.search.hi) this.#differs(peer, log, point.seq)
    }
    if (agreed.search) return
    this.#of(peer).apart.delete(log.key)
    // The hash of a later entry does not tell whether the peer has our last one. That one has to be asked for.
    const { first, seq } = log.claims.get(peer)!
    if (this.isQuiet && log.durable > agreed.upTo && seq > log.durable && first <= log.durable + 1) agreed.want(log.durable, this.nowMs)
  }

  /** The last entry of a log that some peer is known to share. */
  sharedUpTo(name: LogName): number {
    const log = this.#logs.get(logKey(name))
    return log ? Math.max(0, ...[...log.claims.values()].map(({ agreed }) => Math.min(agreed.upTo, log.durable))) : 0
  }

  /** What the peer has behind entry `seq` does not follow upon ours. */
  #parted(peer: Peer, log: LogGaps, seq: number, next: SignedEntry): void {
    if (!this.#peers.has(peer)) return
    if (seq === 0) return this.lies(peer, log.name, 'entry 1 is not valid')
    if (this.#hashOf(log.name, seq + 1)) this.#look(peer, log, seq + 1, next)
    else this.#differs(peer, log, seq)
  }

  /** The peer has another entry `seq`. */
  #differs(peer: Peer, log: LogGaps, seq: number, theirs?: Buffer): void {
    const claim = log.claims.get(peer)
    if (!claim) return
    claim.agreed.differ(seq, theirs)
    const state = this.#of(peer)
    state.apart.add(log.key)
    for (const key of state.logs) {
      const other = this.#logs.get(key)
      if (other) this.#gotBytes -= other.drop(peer)
    }
    this.#asking.drop((r) => r.peer === peer && !r.isEvidence)
    this.#pursue(peer, log, claim)
  }

  /** Asks for the entry that tells most. */
  #pursue(peer: Peer, log: LogGaps, claim: Claim): void {
    const { agreed } = claim
    if (agreed.isApart || (agreed.askedMs > 0 && this.nowMs - agreed.askedMs < COMPARE_MS)) return
    const { search } = agreed
    let at = Math.max(agreed.wanted, claim.first, log.first - 1)
    if (search) {
      search.lo = Math.max(search.lo, agreed.upTo, claim.first - 1, log.first - 1)
      // Meanwhile one side has dropped it: what comes after it differs, too.
      if (search.hi <= search.lo) Object.assign(search, { hi: search.lo + 1, theirs: undefined })
      if (search.hi === search.lo + 1 && search.theirs) {
        agreed.isApart = true
        return void this.#emit({ type: 'suspect', peer, log: log.name, seq: search.hi, headers: [search.theirs], first: claim.first })
      }
      at = search.hi === search.lo + 1 ? search.hi : Math.floor((search.lo + search.hi) / 2)
    }
    // The next entry will do as well: it names the hash of our last one, which the peer may have dropped.
    if (at > Math.min(log.durable + 1, claim.seq) || !this.#asking.mayAsk(peer, MAX_ENTRY_BYTES, this.nowMs) || this.#heldBytes + MAX_ENTRY_BYTES > MAX_HELD_BYTES) return
    agreed.askedMs = Math.max(1, this.nowMs)
    this.#ask(peer, log, { from: at, to: at }, MAX_ENTRY_BYTES, true)
  }

  #look(peer: Peer, log: LogGaps, seq: number, entry: SignedEntry): void {
    const ours = this.#hashOf(log.name, seq)
    const agreed = log.claims.get(peer)?.agreed
    if (!agreed) return
    if (!ours) return this.#lookBehind(peer, log, agreed, seq, entry)
    if (ours.equals(entryHash(entry.signed))) {
      agreed.agree(seq)
      if (agreed.search) agreed.search.lo = Math.max(agreed.search.lo, seq)
      return
    }
    // Mostly the two go apart right here.
    const previous = headerOf(entry.signed)?.previous
    const before = seq > 1 ? this.#hashOf(log.name, seq - 1) : undefined
    if (previous && before?.equals(previous)) agreed.agree(seq - 1)
    this.#differs(peer, log, seq, entry.signed)
  }

  /** Compares our last entry with the hash that the peer's next one names. */
  #lookBehind(peer: Peer, log: LogGaps, agreed: Agreement, seq: number, entry: SignedEntry): void {
    const last = seq === log.durable + 1 ? this.#hashOf(log.name, seq - 1) : undefined
    const previous = headerOf(entry.signed)?.previous
    if (!last || !previous) return
    if (!previous.equals(last)) this.#differs(peer, log, seq, entry.signed)
    else if (agreed.search) this.lies(peer, log.name, 'it named a hash that its own entry does not have')
    else agreed.agree(seq - 1)
  }

  #onEvidence(peer: Peer, log: LogGaps, seq: number, entry: SignedEntry): void {
    const claim = log.claims.get(peer)
    if (!claim || this.isLiar(peer, log.name)) return
    claim.agreed.askedMs = 0
    const { search } = claim.agreed
    const isOurs = this.#hashOf(log.name, seq)?.equals(entryHash(entry.signed)) ?? false
    if (search && isOurs && seq >= search.hi) return this.lies(peer, log.name, 'it named a hash that its own entry does not have')
    this.#look(peer, log, seq, entry)
    if (claim.agreed.search) this.#pursue(peer, log, claim)
  }

  /** We have taken back what is behind `seq`: it comes again, of another history. */
  cutBack(name: LogName, seq: number): void {
    const log = this.log(name)
    log.durable = log.delivered = log.accepted = seq
    this.#gotBytes -= log.drop()
    for (const [peer, { agreed }] of log.claims) {
      Object.assign(agreed, { upTo: Math.min(agreed.upTo, seq), search: null, isApart: false, wanted: 0 })
      this.#of(peer).apart.delete(log.key)
    }
    this.#claimsChanged(log)
  }

  /** It does not give what it has: others are asked for a while. */
  #refuse(peer: Peer, log: LogGaps): void {
    const claim = log.claims.get(peer)
    if (claim) claim.refusedUntilMs = this.nowMs + REFUSED_MS
    this.#gotBytes -= log.drop(peer)
  }

  /**
   * Whether a peer has the same entry `seq` of a log as we do. False: it is not known yet, or it has another. Entries that
   * were written upon that one are not taken from it before.
   */
  agrees(peer: Peer, name: LogName, seq: number): boolean {
    if (this.isApart(peer)) return false
    const log = this.#logs.get(logKey(name))
    const agreed = log?.claims.get(peer)?.agreed
    if (!log || !agreed || seq <= agreed.upTo) return true
    this.#compare(peer, log)
    if (seq <= agreed.upTo) return true
    this.isAwaited = true
    if (agreed.search) return false
    for (const { agreed: other } of log.claims.values()) {
      if (other === agreed || other.upTo < seq || !other.shares(agreed, seq)) continue
      agreed.agree(seq)
      return true
    }
    agreed.want(seq, this.nowMs)
    return false
  }

  hasClaims(peer: Peer): boolean { return (this.#peers.get(peer)?.logs.size ?? 0) > 0 }

  isApart(peer: Peer): boolean { return (this.#peers.get(peer)?.apart.size ?? 0) > 0 }

  /** Entry `seq` of a log came from this peer, and follows upon ours. */
  took(peer: Peer, name: LogName, seq: number): void {
    this.#logs.get(logKey(name))?.claims.get(peer)?.agreed.agree(seq)
  }

  // --- lies ---

  lies(peer: Peer, name: LogName, why: string): void {
    const key = logKey(name)
    let logs = this.#liars.get(peer)
    if (!logs) this.#liars.set(peer, logs = new Set())
    if (logs.size < MAX_PEER_LOGS) logs.add(key)
    this.#asking.drop((r) => r.peer === peer && r.log.key === key)
    this.#peers.get(peer)?.useful.delete(key)
    const log = this.#logs.get(key)
    if (log) this.#gotBytes -= log.drop(peer)
    this.#emit({ type: 'lying', peer, log: { incarnation: name.incarnation, device: name.device }, why })
  }

  isLiar(peer: Peer, name: LogName): boolean {
    return this.#liars.get(peer)?.has(logKey(name)) ?? false
  }

  /** Others have ended the log: nothing behind `seq` is taken. Of what is known only. */
  end(name: LogName, seq: number): void {
    const log = this.#logs.get(logKey(name))
    if (!log || log.endSeq === seq) return
    log.endSeq = seq
    this.#claimsChanged(log)
  }

  /** Its device has written two histories: that is known. */
  prove(name: LogName): void { this.log(name).isForked = true }

  // --- filling gaps ---

  get #heldBytes(): number { return this.#asking.bytes + this.#gotBytes + this.#checkingBytes }

  /** Asks the peer that has least to do for the first thing that it can give, until nobody can or memory is full. */
  #fill(): void {
    if (this.#undurableBytes >= MAX_UNDURABLE_BYTES) return
    const idle = new Set<Peer>()
    for (const [peer, state] of this.#peers) if (state.useful.size > 0) idle.add(peer)
    while (idle.size > 0) {
      let least: Peer | undefined
      for (const peer of idle) if (least === undefined || this.#asking.askedOf(peer) < this.#asking.askedOf(least)) least = peer
      if (!this.#askNext(least!)) idle.delete(least!)
    }
  }

  #askNext(peer: Peer): boolean {
    const { useful, apart } = this.#of(peer)
    if (apart.size > 0 || !this.#asking.mayAsk(peer, REQUEST_BYTES, this.nowMs)) return false
    for (const key of useful) {
      const log = this.#logs.get(key)
      const claim = log?.claims.get(peer)
      if (!log || !claim || log.taken(claim) <= log.delivered) {
        useful.delete(key)
        continue
      }
      const run = log.retryAtMs > this.nowMs ? undefined : log.missing(claim.first, log.taken(claim))
      if (!run) continue
      const isFirst = run.from === log.delivered + 1
      // What others must precede is of no use while nobody has those.
      if (!isFirst && !log.isUnderWay(log.delivered + 1) && !this.#isServed(log)) continue
      const limitBytes = claim.large?.seq === run.from ? claim.large.bytes : REQUEST_BYTES
      // A large entry goes alone: until the others are answered nothing more is asked of this peer.
      if (limitBytes > REQUEST_BYTES && !this.#asking.mayAsk(peer, limitBytes, this.nowMs)) return false
      if (this.#heldBytes + limitBytes > (isFirst ? MAX_HELD_BYTES : MAX_AHEAD_BYTES)) continue
      this.#ask(peer, log, { from: run.from, to: Math.min(run.to, run.from + log.guessCount(limitBytes) - 1) }, limitBytes, false)
      // The next log comes first another time: none waits for the end of a long one.
      useful.delete(key)
      useful.add(key)
      return true
    }
    return false
  }

  /** Somebody is ready to give what this log needs first. */
  #isServed(log: LogGaps): boolean {
    for (const [peer, claim] of log.claims) {
      if (claim.first <= log.delivered + 1 && this.#of(peer).useful.has(log.key)) return true
    }
    return false
  }

  #ask(peer: Peer, log: LogGaps, run: { from: number; to: number }, limitBytes: number, isEvidence: boolean): void {
    const r = this.#asking.open(peer, log, run, limitBytes, isEvidence, this.nowMs)
    this.#emit({ type: 'send', peer, priority: 'now', message: { type: 'wantEntries', request: r.id, ...log.name, from: run.from, to: run.to, limitBytes: r.limitBytes } })
  }

  #deliver(): void {
    for (const log of this.#arrived) {
      if (this.#undurableBytes + this.#checkingBytes >= MAX_UNDURABLE_BYTES) return
      if (log.got.length === 0) {
        this.#arrived.delete(log)
        continue
      }
      if (log.checking || log.retryAtMs > this.nowMs) continue
      const batch = log.takeNext()
      if (!batch) continue
      log.checking = batch
      log.delivered = batch.to
      this.#gotBytes -= batch.bytes
      this.#checkingBytes += batch.bytes
      this.#emit({ type: 'deliver', peer: batch.peer, log: log.name, from: batch.from, entries: batch.entries })
    }
  }
}
