/**
 * Entries that come in: what is asked of which peer, what is kept in memory, and what is handed to the host. Part of
 * LogSync, which has the invariants.
 */
import { Asking, REQUEST_BYTES } from './entry-requests.js'
import { Claims } from './claims.js'
import { LogComparison } from './log-comparison.js'
import { newClaim, type LogGaps } from './log-gaps.js'
import { entryHash } from '../../log/entry.js'
import { MAX_ENTRY_BYTES, entryBytes, logKey, type Entries, type EntryPart, type HeldLog, type NoEntries, type Peer, type SignedEntry } from '../messages.js'
import type { LogName } from '../../log/log.js'
import type { SyncEffect, Verdict } from './effects.js'

/** Under way, kept and being judged, of all peers: several entries of the largest kind. */
export const MAX_HELD_BYTES = 20 * 1024 * 1024
/** Of it, entries that others must precede, and what is asked of them: there is always room for what a log needs first. */
const MAX_AHEAD_BYTES = MAX_HELD_BYTES - MAX_ENTRY_BYTES - REQUEST_BYTES.real
/** Above this the host is slower than the network: nothing more is handed to it or asked for. */
export const MAX_UNDURABLE_BYTES = 16 * 1024 * 1024
/** A peer that did not have what it said is asked again when it says something new, or after this. */
const REFUSED_MS = 10_000
/** Entries that could not be judged: a certificate or a snapshot may have come in by then. */
const RETRY_MS = 5_000

export class Intake {
  nowMs = 0
  /** Compares logs and accepts no entries. */
  isQuiet = false
  readonly claims: Claims
  readonly comparison: LogComparison
  readonly #emit: (effect: SyncEffect) => void
  readonly #asking = new Asking()
  /** Logs with entries that came. */
  readonly #arrived = new Set<LogGaps>()
  /** A request for evidence must be the only one to its peer, so nothing else is requested until it has gone out. */
  readonly #evidenceDue = new Map<Peer, { log: LogGaps; seq: number }>()
  #gotBytes = 0
  #checkingBytes = 0
  #undurableBytes = 0

  constructor(hashOf: (log: LogName, seq: number) => Buffer | undefined, emit: (effect: SyncEffect) => void) {
    this.#emit = emit
    this.claims = new Claims(this, emit)
    this.comparison = new LogComparison(this, this.claims, hashOf, emit)
    this.comparison.diverged.on((peer) => this.#dropAllOf(peer))
    this.comparison.lied.on((peer, log, why) => this.lies(peer, log, why))
  }

  // --- peers and what they claim ---

  addPeer(peer: Peer): void {
    this.claims.addPeer(peer)
    this.#asking.addPeer(peer)
  }

  dropPeer(peer: Peer): void {
    // It may return with another history, and would then seem to vouch for the entries that it sent before.
    for (const log of this.#arrived) this.#gotBytes -= log.drop(peer)
    this.#asking.dropPeer(peer)
    this.#evidenceDue.delete(peer)
    this.claims.dropPeer(peer)
  }

  /** What it holds of one log now. Gives what it said before; undefined also if it has named too many logs. */
  claim(peer: Peer, held: HeldLog): { log: LogGaps; before: number } | undefined {
    const log = this.claims.named(peer, held)
    if (!log) return undefined
    const before = log.claims.get(peer)
    log.claims.set(peer, newClaim(held.first, held, before))
    this.comparison.compare(peer, log)
    this.claims.changed(log, peer)
    return { log, before: before?.seq ?? 0 }
  }

  // --- what comes ---

  onEntries(peer: Peer, m: Entries): void {
    const r = this.#asking.find(peer, m.request)
    const last = m.from + m.entries.length - 1
    if (!r) {
      if (m.request === 0) this.#announced(peer, m, last)
      // Without a claim it is a late answer about a log that nobody holds now.
      const log = this.claims.find(m)
      if (log?.claims.has(peer)) this.#take(peer, log, m.from, m.entries, true)
      return
    }
    this.#asking.close(r, this.nowMs)
    const bytes = m.entries.reduce((n, e) => n + entryBytes(e), 0)
    if (logKey(m) !== r.log.key || m.from !== r.run.from || last > r.run.to || bytes > r.limitBytes) {
      return this.lies(peer, r.log.name, 'it sent log entries that were not requested')
    }
    if (r.isEvidence) this.comparison.onEvidence(peer, r.log, m.from, m.entries[0]!)
    else this.#take(peer, r.log, m.from, m.entries, false)
  }

  onPart(peer: Peer, m: EntryPart): void {
    const r = this.#asking.find(peer, m.request)
    if (!r) return
    const total = m.signedBytes + m.sealedBytes
    if (m.offset !== r.partBytes || total > r.limitBytes) {
      this.#asking.close(r, this.nowMs)
      return this.lies(peer, r.log.name, 'it sent parts of a log entry that do not fit together')
    }
    r.parts.push(m.part)
    r.partBytes += m.part.length
    r.progressMs = this.nowMs
    if (r.partBytes < total) return
    this.#asking.close(r, this.nowMs)
    const whole = Buffer.concat(r.parts)
    const entry = { signed: whole.subarray(0, m.signedBytes), sealed: whole.subarray(m.signedBytes) }
    if (r.partBytes !== total || entry.sealed.length !== m.sealedBytes) return this.lies(peer, r.log.name, 'it sent parts of a log entry that do not fit together')
    if (r.isEvidence) this.comparison.onEvidence(peer, r.log, r.run.from, entry)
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
      this.claims.of(peer).useful.delete(r.log.key)
    }
  }

  /** A push says what the author holds, too. */
  #announced(peer: Peer, m: Entries, last: number): void {
    const log = this.claims.named(peer, m)
    if (!log) return
    const before = log.claims.get(peer)
    if (before && before.seq >= last) return
    log.claims.set(peer, newClaim(before?.first ?? m.from, { seq: last, hash: entryHash(m.entries.at(-1)!.signed) }, before))
    this.claims.changed(log, peer)
  }

  /** Entries came: asked for, or not (pushed, or too late). */
  #take(peer: Peer, log: LogGaps, from: number, entries: SignedEntry[], isUnasked: boolean): void {
    if (this.claims.isLiar(peer, log.name) || this.claims.of(peer).apart.size > 0) return
    entries = entries.slice(0, Math.max(0, log.endSeq - from + 1))
    if (entries.length === 0) return
    const last = from + entries.length - 1
    // The newest of those that we have: the chain vouches for the ones before it.
    const known = Math.min(last, log.durable)
    if (known >= from) this.comparison.look(peer, log, known, entries[known - from]!)
    if (last <= log.delivered || this.claims.of(peer).apart.size > 0) return
    const bytes = entries.reduce((n, e) => n + entryBytes(e), 0)
    // What does not fit is asked for later: its author is known to hold it.
    if (isUnasked && this.#heldBytes + bytes > MAX_AHEAD_BYTES) return
    this.#gotBytes += log.insert(peer, from, entries)
    this.#arrived.add(log)
  }

  // --- what the host has done ---

  /** It has judged the batch of a log. */
  judged(name: LogName, verdict: Verdict): void {
    const log = this.claims.find(name)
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
    if (verdict.then === 'invalid') this.lies(batch.peer, log.name, `it sent an invalid log entry (number ${verdict.accepted + 1})`)
    else if (verdict.then === 'forked') this.comparison.parted(batch.peer, log, verdict.accepted, batch.entries[verdict.accepted - batch.from + 1]!)
    else if (verdict.then === 'apart') this.#refuse(batch.peer, log)
    else {
      this.#gotBytes -= log.drop()
      log.retryAtMs = this.nowMs + RETRY_MS
    }
    this.claims.changed(log)
  }

  /** It holds a log durably, so far. */
  settle(held: HeldLog): LogGaps {
    const log = this.claims.log(held)
    log.durable = held.seq
    log.first = held.first
    this.#undurableBytes -= log.settle(held.seq)
    if (log.delivered < held.seq) {
      log.delivered = held.seq
      this.#gotBytes -= log.trim()
    }
    this.comparison.compareAll(log)
    return log
  }

  /** What could not be judged may be judged now. */
  retry(): void {
    for (const log of this.claims.all()) log.retryAtMs = 0
  }

  tick(): void {
    this.#asking.tick(this.nowMs)
    for (const log of this.claims.all()) {
      // Nobody has what must precede it any more.
      if (log.got.length > 0 && !log.isUnderWay(log.delivered + 1) && !this.claims.isServed(log)) this.#gotBytes -= log.drop()
      if (log.claims.size === 0) continue
      this.comparison.tick(log)
      if (log.isBehind) this.claims.changed(log)
    }
  }

  /** Hands on what can be, and asks for what is missing if it `mayAsk`. `defers` is asked when entries are ready: whether they are to wait. `wantedBytes`: see Inbox. */
  proceed(mayAsk: boolean, defers?: (bytes: number) => boolean, wantedBytes = 0): void {
    for (const [peer, { log, seq }] of this.#evidenceDue) {
      if (this.#asking.askedOf(peer) > 0) continue
      this.#evidenceDue.delete(peer)
      const agreed = log.claims.get(peer)?.agreed
      if (agreed && seq > agreed.upTo && this.askEvidence(peer, log, seq)) agreed.askedMs = Math.max(1, this.nowMs)
    }
    if (this.isQuiet) return
    this.#deliver(defers, wantedBytes)
    if (mayAsk) this.#fill()
  }

  get bytes(): { asked: number; kept: number; judged: number; undurable: number } {
    return { asked: this.#asking.bytes, kept: this.#gotBytes, judged: this.#checkingBytes, undurable: this.#undurableBytes }
  }

  // --- other histories ---

  /** The peer has another history: nothing that it has sent or was asked for is used. */
  #dropAllOf(peer: Peer): void {
    for (const key of this.claims.of(peer).logs) {
      const other = this.claims.byKey(key)
      if (other) this.#gotBytes -= other.drop(peer)
    }
    this.#asking.drop((r) => r.peer === peer && !r.isEvidence)
  }

  askEvidence(peer: Peer, log: LogGaps, seq: number): boolean {
    if (this.#asking.askedOf(peer) > 0) this.#evidenceDue.set(peer, { log, seq })
    else this.#evidenceDue.delete(peer)
    if (!this.#asking.mayAsk(peer, MAX_ENTRY_BYTES, this.nowMs) || this.#heldBytes + MAX_ENTRY_BYTES > MAX_HELD_BYTES) return false
    this.#ask(peer, log, { from: seq, to: seq }, MAX_ENTRY_BYTES, true)
    return true
  }

  /** We have taken back what is behind `seq`: it comes again, of another history. */
  cutBack(name: LogName, seq: number): void {
    const log = this.claims.log(name)
    log.durable = log.delivered = log.accepted = seq
    this.#gotBytes -= log.drop()
    for (const [peer, { agreed }] of log.claims) {
      Object.assign(agreed, { upTo: Math.min(agreed.upTo, seq), search: null, isApart: false, wanted: 0 })
      this.claims.of(peer).apart.delete(log.key)
    }
    this.claims.changed(log)
  }

  /** It does not give what it has: others are asked for a while. */
  #refuse(peer: Peer, log: LogGaps): void {
    const claim = log.claims.get(peer)
    if (claim) claim.refusedUntilMs = this.nowMs + REFUSED_MS
    this.#gotBytes -= log.drop(peer)
  }

  lies(peer: Peer, name: LogName, why: string): void {
    const key = logKey(name)
    this.claims.noteLiar(peer, key)
    this.#asking.drop((r) => r.peer === peer && r.log.key === key)
    const log = this.claims.byKey(key)
    if (log) this.#gotBytes -= log.drop(peer)
    this.#emit({ type: 'lying', peer, log: { incarnation: name.incarnation, device: name.device }, why })
  }

  // --- filling gaps ---

  get #heldBytes(): number { return this.#asking.bytes + this.#gotBytes + this.#checkingBytes }

  /** Asks the peer that has least to do for the first thing that it can give, until nobody can or memory is full. */
  #fill(): void {
    if (this.#undurableBytes >= MAX_UNDURABLE_BYTES) return
    const idle = new Set<Peer>()
    for (const [peer, state] of this.claims.peers) if (state.useful.size > 0) idle.add(peer)
    while (idle.size > 0) {
      let least: Peer | undefined
      for (const peer of idle) if (least === undefined || this.#asking.askedOf(peer) < this.#asking.askedOf(least)) least = peer
      if (!this.#askNext(least!)) idle.delete(least!)
    }
  }

  #askNext(peer: Peer): boolean {
    const { useful, apart } = this.claims.of(peer)
    if (apart.size > 0 || this.#evidenceDue.has(peer) || !this.#asking.mayAsk(peer, REQUEST_BYTES.value, this.nowMs)) return false
    for (const key of useful) {
      const log = this.claims.byKey(key)
      const claim = log?.claims.get(peer)
      if (!log || !claim || log.taken(claim) <= log.delivered) {
        useful.delete(key)
        continue
      }
      const run = log.retryAtMs > this.nowMs ? undefined : log.missing(claim.first, log.taken(claim))
      if (!run) continue
      const isFirst = run.from === log.delivered + 1
      // What others must precede is of no use while nobody has those.
      if (!isFirst && !log.isUnderWay(log.delivered + 1) && !this.claims.isServed(log)) continue
      const limitBytes = claim.large?.seq === run.from ? claim.large.bytes : REQUEST_BYTES.value
      // A large entry goes alone: until the others are answered nothing more is asked of this peer.
      if (limitBytes > REQUEST_BYTES.value && !this.#asking.mayAsk(peer, limitBytes, this.nowMs)) return false
      if (this.#heldBytes + limitBytes > (isFirst ? MAX_HELD_BYTES : MAX_AHEAD_BYTES)) continue
      this.#ask(peer, log, { from: run.from, to: Math.min(run.to, run.from + log.guessCount(limitBytes) - 1) }, limitBytes, false)
      // The next log comes first another time: none waits for the end of a long one.
      useful.delete(key)
      useful.add(key)
      return true
    }
    return false
  }

  #ask(peer: Peer, log: LogGaps, run: { from: number; to: number }, limitBytes: number, isEvidence: boolean): void {
    const r = this.#asking.open(peer, log, run, limitBytes, isEvidence, this.nowMs)
    this.#emit({ type: 'send', peer, priority: 'now', message: { type: 'wantEntries', request: r.id, ...log.name, from: run.from, to: run.to, limitBytes: r.limitBytes } })
  }

  #deliver(defers: ((bytes: number) => boolean) | undefined, wantedBytes: number): void {
    for (const log of this.#arrived) {
      if (this.#undurableBytes + this.#checkingBytes >= MAX_UNDURABLE_BYTES) return
      if (log.got.length === 0) {
        this.#arrived.delete(log)
        continue
      }
      if (log.checking || log.retryAtMs > this.nowMs) continue
      if (log.got[0]!.from === log.delivered + 1 && defers?.(log.gotBytes)) continue
      if (wantedBytes > 0 && log.isMoreToCome && log.gotBytes < Math.min(wantedBytes, MAX_AHEAD_BYTES / 2)) continue
      const batch = log.takeNext(wantedBytes)
      if (!batch) continue
      log.checking = batch
      log.delivered = batch.to
      this.#gotBytes -= batch.bytes
      this.#checkingBytes += batch.bytes
      this.#emit({ type: 'deliver', peer: batch.peer, log: log.name, from: batch.from, entries: batch.entries })
    }
  }
}
