/**
 * Log sync: every device ends with every entry of every log. A step machine:
 * events in, effects out; no I/O, clock or thread of its own.
 *
 * - Devices tell each other what they hold durably (`have`), whole at connect
 *   and then what changed. Among many devices, changes are gathered until `announce`.
 * - The author of an entry pushes it to everybody it is connected to. Whoever
 *   sees in a `have` that somebody holds more asks for it, different ranges of
 *   different peers at the same time: so gaps are filled, and so entries
 *   travel on between devices that are not connected.
 * - The host gets the entries of a log in order, without gaps, each once, a
 *   batch at a time, and judges each batch before the next.
 *
 * Invariants, asserted by test/sim:
 * - bytes asked for, kept out of order and being judged: at most MAX_HELD_BYTES;
 * - bytes with the host, judged or not, that are not durable yet: at most MAX_UNDURABLE_BYTES and one batch;
 * - nothing is told or sent that is not durable here.
 */
import { Intake } from './entry-intake.js'
import { EntryServer, type EntryReader } from './entry-server.js'
import { MAX_CERTIFICATES, MAX_CERTIFICATE_BYTES, SENT_ENTRIES, MAX_ENTRIES_BYTES, MAX_FORKED_HEADER_BYTES, entryBytes, logKey, type Forked, type Have, type HeldLog, type Peer, type SignedEntry, type SyncMessage, type WantEntries } from '../messages.js'
import { MAX_HAVE_LOGS } from '../../limits.js'
import type { LogName } from '../../log/log.js'
import type { SyncEffect, Verdict } from './effects.js'
import type { LogHead } from './heads.js'

/** A new entry is pushed unless so much waits in the link: then the peer learns of it and asks when it can. */
const PUSH_QUEUE_BYTES = 2 * 1024 * 1024

/** What sync reads of the host, at once. */
export interface LogStore extends EntryReader {
  /** Everything held durably; read once, in the constructor. */
  held(): Iterable<HeldLog>
  /** Hash of entry `seq` of a log, as held durably; undefined if it is not known (truncated, or not there). */
  hashOf(log: LogName, seq: number): Buffer | undefined
  /** Whether new entries come by another way just now, or cannot be applied: then peers are not asked for them. */
  isSupplied?(): boolean
  /** Asked when so many bytes of a log are ready. If it returns true, they wait until the host calls `deliver`. */
  defers?: (bytes: number) => boolean
  /** As Inbox.wantedBytes. */
  wantedBytes?(): number
  /** All device certificates. */
  certificates(): Buffer[]
  /** All proofs of forks. */
  forks(): Forked[]
}

interface PeerState {
  /** It has told what it holds. */
  isKnown: boolean
  /** Our own log was pushed to it up to here. */
  pushed: number
  /** The logs that have changed since it was last told, by `logKey`. */
  readonly untold: Map<string, HeldLog>
}

export class LogSync {
  readonly #store: LogStore
  readonly #server: EntryServer
  readonly #intake: Intake
  readonly #peers = new Map<Peer, PeerState>()
  #own: string
  readonly #device: Buffer
  /** Peers do not hear of new entries of this device. */
  #isSilent = false
  #out: SyncEffect[] = []

  constructor(store: LogStore, own: LogName) {
    this.#store = store
    this.#server = new EntryServer(store)
    this.#server.refused.on((peer, want) => this.#tellDropped(peer, want))
    this.#intake = new Intake((log, seq) => store.hashOf(log, seq), (effect) => this.#out.push(effect))
    this.#own = logKey(own)
    this.#device = own.device
    for (const held of store.held()) this.#intake.settle(held)
    for (const proof of store.forks()) this.#intake.claims.prove(proof)
  }

  // --- events; each gives what is to be done now, in this order ---

  /** A link is up. `isQuiet`: from here on this device compares its logs with those of all peers, tells them nothing, and accepts no entries. */
  peerUp(nowMs: number, peer: Peer, isQuiet = false): SyncEffect[] {
    this.#intake.nowMs = nowMs
    if (this.#peers.has(peer)) throw new Error(`invariant: ${peer} is connected already`)
    this.#peers.set(peer, { isKnown: false, pushed: 0, untold: new Map() })
    this.#intake.addPeer(peer)
    this.#intake.isQuiet = isQuiet
    if (isQuiet) return this.#end()
    this.#sendCertificates(peer, this.#store.certificates())
    this.#sendHave(peer, [...this.#store.held()].filter((held) => !this.#isSilent || logKey(held) !== this.#own), true)
    for (const proof of this.#store.forks()) this.#sendFork(peer, proof)
    return this.#end()
  }

  peerDown(nowMs: number, peer: Peer): SyncEffect[] {
    this.#intake.nowMs = nowMs
    if (!this.#peers.delete(peer)) return this.#end()
    this.#intake.dropPeer(peer)
    this.#server.drop(peer)
    return this.#end()
  }

  message(nowMs: number, peer: Peer, m: SyncMessage): SyncEffect[] {
    this.#intake.nowMs = nowMs
    if (!this.#peers.has(peer)) return this.#end()
    switch (m.type) {
      case 'have': this.#onHave(peer, m); break
      case 'wantEntries': this.#server.want(peer, m, (answer) => this.#send(peer, answer)); break
      case 'entries': this.#intake.onEntries(peer, m); break
      case 'entryPart': this.#intake.onPart(peer, m); break
      case 'noEntries': this.#intake.onNoEntries(peer, m); break
      case 'certificates': this.#out.push({ type: 'certificates', peer, certificates: m.certificates }); break
      case 'forked': this.#onForked(peer, m); break
    }
    return this.#end()
  }

  /** Our own entries from.. became durable; `held` is our log after them. Pushed to everybody. */
  localEntries(nowMs: number, held: HeldLog, from: number, entries: SignedEntry[]): SyncEffect[] {
    this.#intake.nowMs = nowMs
    const log = this.#intake.settle(held)
    if (this.#intake.isQuiet || this.#isSilent) return this.#end()
    for (const [peer, state] of this.#peers) {
      // It accepts the entries only when it knows that we have what they have seen.
      this.#tell(peer)
      const has = Math.max(state.pushed, log.claims.get(peer)?.seq ?? 0)
      const fresh = has >= from ? entries.slice(has + 1 - from) : entries
      const canPush = state.isKnown && has >= from - 1 && fresh.length <= SENT_ENTRIES.value
        && fresh.reduce((n, e) => n + entryBytes(e), 0) <= MAX_ENTRIES_BYTES && this.#store.queuedBytes(peer) < PUSH_QUEUE_BYTES
      // The peer may have these entries, which were lost here, and must hear that they are back.
      if (!canPush || fresh.length === 0) this.#sendHave(peer, [held], false)
      else {
        this.#send(peer, { type: 'entries', request: 0, ...log.name, from: held.seq - fresh.length + 1, entries: fresh })
        state.pushed = held.seq
      }
    }
    return this.#end()
  }

  /** Hands on the entries that were deferred. */
  deliver(nowMs: number): SyncEffect[] {
    this.#intake.nowMs = nowMs
    this.#intake.proceed(false)
    return this.#end()
  }

  /** What the host made of the last `deliver` of a log. */
  verdict(nowMs: number, name: LogName, verdict: Verdict): SyncEffect[] {
    this.#intake.nowMs = nowMs
    this.#intake.judged(name, verdict)
    return this.#end()
  }

  /** Entries of others that were accepted became durable, or old ones were dropped: what is held of these logs now. Everybody is told. */
  durable(nowMs: number, logs: HeldLog[]): SyncEffect[] {
    this.#note(nowMs, logs)
    return this.announce(nowMs)
  }

  /** As `durable`, but only the authors of the logs are told, because they may be waiting for the receipt. The others are told by `announce`. */
  gather(nowMs: number, logs: HeldLog[], authorOf: (log: LogName) => Peer): SyncEffect[] {
    this.#note(nowMs, logs)
    for (const held of logs) if (this.#peers.get(authorOf(held))?.untold.delete(logKey(held))) this.#sendHave(authorOf(held), [held], false)
    return this.#end()
  }

  /** Tells one peer, or all, what was gathered. */
  announce(nowMs: number, only?: Peer): SyncEffect[] {
    this.#intake.nowMs = nowMs
    for (const peer of only === undefined ? this.#peers.keys() : [only]) this.#tell(peer)
    return this.#end()
  }

  #note(nowMs: number, logs: HeldLog[]): void {
    this.#intake.nowMs = nowMs
    for (const held of logs) {
      const { key } = this.#intake.settle(held)
      if (!this.#intake.isQuiet) for (const { untold } of this.#peers.values()) untold.set(key, held)
    }
  }

  #tell(peer: Peer): void {
    const untold = this.#peers.get(peer)?.untold
    if (!untold?.size) return
    this.#sendHave(peer, [...untold.values()], false)
    untold.clear()
  }

  /** Logs are shorter than they were, for others have another history: everybody is told, and the rest is asked for again. */
  cutBack(nowMs: number, logs: { name: LogName; seq: number }[], held: HeldLog[]): SyncEffect[] {
    this.#intake.nowMs = nowMs
    for (const { name, seq } of logs) this.#intake.cutBack(name, seq)
    return this.durable(nowMs, held)
  }

  /** Certificates that are new here: passed on, and entries that waited for them are tried again. `from`: who sent them. */
  certified(nowMs: number, certificates: Buffer[], from?: Peer): SyncEffect[] {
    this.#intake.nowMs = nowMs
    for (const peer of this.#peers.keys()) if (peer !== from) this.#sendCertificates(peer, certificates)
    this.#intake.retry()
    return this.#end()
  }

  /** A verified proof of a fork: everybody is told. */
  forked(nowMs: number, proof: Forked): SyncEffect[] {
    this.#intake.nowMs = nowMs
    this.#intake.claims.prove(proof)
    for (const peer of this.#peers.keys()) this.#sendFork(peer, proof)
    return this.#end()
  }

  /** The host found that a peer lies about a log (a suspicion that was false). */
  lied(nowMs: number, peer: Peer, name: LogName, why: string): SyncEffect[] {
    this.#intake.nowMs = nowMs
    this.#intake.lies(peer, name, why)
    return this.#end()
  }

  /** Whether peers hear of new entries of this device. They must not while it downloads metadata, after which it reapplies those. */
  setSilent(nowMs: number, isSilent: boolean): SyncEffect[] {
    this.#intake.nowMs = nowMs
    if (isSilent === this.#isSilent) return this.#end()
    this.#isSilent = isSilent
    const own = isSilent ? undefined : [...this.#store.held()].find((held) => logKey(held) === this.#own)
    if (own && !this.#intake.isQuiet) for (const peer of this.#peers.keys()) this.#sendHave(peer, [own], false)
    return this.#end()
  }

  /** We go on as another incarnation. */
  setOwn(own: LogName): void {
    this.#own = logKey(own)
    for (const state of this.#peers.values()) state.pushed = 0
  }

  /** Others have ended a log: of what comes behind `seq` nothing is asked for or taken. */
  end(nowMs: number, name: LogName, seq: number): SyncEffect[] {
    this.#intake.nowMs = nowMs
    this.#intake.claims.end(name, seq)
    return this.#end()
  }

  /** Whether it is being found out from where on a peer has another history, or no peer has said yet what it has. */
  get isComparing(): boolean {
    if (![...this.#peers.keys()].some((peer) => this.#intake.claims.hasClaims(peer))) return true
    for (const log of this.#intake.claims.all()) for (const { agreed } of log.claims.values()) if (agreed.search ? !agreed.isApart : agreed.wanted > agreed.upTo) return true
    return false
  }

  /** As LogComparison.sharedUpTo. */
  sharedUpTo(name: LogName): number { return this.#intake.comparison.sharedUpTo(name) }

  /** As Claims.lags. */
  lags(peer: Peer): boolean { return this.#intake.claims.lags(peer) }

  /** As LogComparison.agrees. */
  agrees(peer: Peer, name: LogName, seq: number): boolean { return this.#intake.comparison.agrees(peer, name, seq) }

  /** Whether somebody waits for `agrees` since the last call, and may ask again. */
  isAwaited(): boolean {
    const { isAwaited } = this.#intake.comparison
    this.#intake.comparison.isAwaited = false
    return isAwaited
  }

  /** As LogComparison.unsure. */
  get unsure(): Set<Peer> { return this.#intake.comparison.unsure }

  /** As LogComparison.took. */
  took(peer: Peer, name: LogName, seq: number): void { this.#intake.comparison.took(peer, name, seq) }

  /** Whether a peer has said that it holds a log up to `seq`. */
  holds(peer: Peer, name: LogName, seq: number): boolean { return (this.#intake.claims.find(name)?.claims.get(peer)?.seq ?? 0) >= seq }

  /** The entries that some peers say they can send, including those after the end of a log. */
  offers(isAsked: (peer: Peer) => boolean): { peer: Peer; log: LogName; from: number; to: number }[] {
    return [...this.#intake.claims.all()].flatMap(({ name, claims }) => [...claims].flatMap(([peer, { first, seq }]) => (isAsked(peer) ? { peer, log: name, from: first, to: seq } : [])))
  }

  /** Connected peers that hold each of these logs durably up to there. */
  haveAll(heads: readonly LogHead[]): Peer[] { return [...this.#peers.keys()].filter((peer) => heads.every((head) => this.holds(peer, head, head.seq))) }

  /** As Claims.stuck. */
  stuck(isBelieved: (peer: Peer) => boolean): { log: LogName; seq: number }[] { return this.#intake.claims.stuck(isBelieved) }

  /** See Claims.incomparable. */
  incomparable(isBelieved: (peer: Peer) => boolean): { log: LogName; peer: Peer }[] { return this.#intake.claims.incomparable(isBelieved) }

  /** A link has room again. */
  drained(nowMs: number, peer: Peer): SyncEffect[] {
    this.#intake.nowMs = nowMs
    return this.#end(peer)
  }

  /** Every 200 ms while something happens, else every 2 s. */
  tick(nowMs: number): SyncEffect[] {
    this.#intake.nowMs = nowMs
    for (const peer of this.#peers.keys()) this.#server.serve(peer, (m) => this.#send(peer, m))
    this.#intake.tick()
    return this.#end()
  }

  // --- what can be asked ---

  /** Bytes in memory or on their way, for assertions and `dfs status`. */
  get bytes(): { asked: number; kept: number; judged: number; undurable: number } {
    return this.#intake.bytes
  }

  /** Entries that the peer lacks of what is held here, and that we lack of what it holds, as far as it said. */
  owed(peer: Peer): { toPeer: number; fromPeer: number } {
    let toPeer = 0, fromPeer = 0
    for (const log of this.#intake.claims.all()) {
      const seq = log.claims.get(peer)?.seq ?? 0
      const taken = Math.min(seq, log.endSeq)
      if (taken > log.durable) fromPeer += taken - log.durable
      else toPeer += Math.max(0, log.durable - seq)
    }
    return { toPeer, fromPeer }
  }

  /** Whether everything is here that peers have, as far as they said and it is taken; false while none has. */
  get hasCaughtUp(): boolean {
    return [...this.#peers.values()].some((state) => state.isKnown) && ![...this.#intake.claims.all()].some((log) => (log.isBehind || log.checking) && log.retryAtMs <= this.#intake.nowMs)
  }

  /** Whether peers, but for some, say that they hold more of a log of this device than is applied here. */
  isBehindOwn(but: ReadonlySet<Peer>): boolean {
    for (const log of this.#intake.claims.all()) {
      if (!log.name.device.equals(this.#device)) continue
      for (const [peer, claim] of log.claims) if (!but.has(peer) && log.taken(claim) > Math.max(log.durable, log.accepted)) return true
    }
    return false
  }

  // --- messages ---

  #onHave(peer: Peer, m: Have): void {
    if (m.isFull) {
      this.#intake.claims.forgetClaims(peer)
      this.#peers.get(peer)!.isKnown = true
    }
    for (const held of m.logs) {
      const claimed = this.#intake.claim(peer, held)
      if (!claimed || !held.device.equals(this.#device)) continue
      if (claimed.log.taken(held) > claimed.log.durable) this.#out.push({ type: 'ownAhead', peer, log: claimed.log.name, seq: held.seq })
      else if (claimed.log.key === this.#own && held.seq > claimed.before && !this.#intake.claims.isApart(peer)) this.#out.push({ type: 'receipt', peer, log: claimed.log.name, seq: held.seq })
    }
  }

  /** Dropping old entries is not announced. A peer that requests them has to learn of it, or it would never look for a snapshot. */
  #tellDropped(peer: Peer, want: WantEntries): void {
    const key = logKey(want)
    if (this.#intake.isQuiet || (this.#isSilent && key === this.#own)) return
    const held = [...this.#store.held()].find((one) => logKey(one) === key)
    if (held && want.from < held.first) this.#sendHave(peer, [held], false)
  }

  #onForked(peer: Peer, m: Forked): void {
    const name = { incarnation: m.incarnation, device: m.device }
    if (this.#intake.claims.find(name)?.isForked || this.#intake.claims.isLiar(peer, name)) return
    this.#out.push({ type: 'suspect', peer, log: name, seq: 0, headers: [m.one, m.other], first: 0 })
  }

  // --- sending ---

  #send(peer: Peer, message: SyncMessage): void {
    // Names go before content: what a log says is waited for by somebody who looks at a folder.
    this.#out.push({ type: 'send', peer, message, priority: 'now' })
  }

  #sendHave(peer: Peer, logs: HeldLog[], isFull: boolean): void {
    for (let at = 0; at < logs.length || (isFull && at === 0); at += MAX_HAVE_LOGS) {
      this.#send(peer, { type: 'have', isFull: isFull && at === 0, logs: logs.slice(at, at + MAX_HAVE_LOGS) })
    }
  }

  #sendCertificates(peer: Peer, certificates: Buffer[]): void {
    const fit = certificates.filter((c) => c.length <= MAX_CERTIFICATE_BYTES)
    for (let at = 0; at < fit.length; at += MAX_CERTIFICATES) this.#send(peer, { type: 'certificates', certificates: fit.slice(at, at + MAX_CERTIFICATES) })
  }

  #sendFork(peer: Peer, proof: Forked): void {
    if (Math.max(proof.one.length, proof.other.length) <= MAX_FORKED_HEADER_BYTES) this.#send(peer, proof)
  }

  #end(drained?: Peer): SyncEffect[] {
    if (drained !== undefined && this.#peers.has(drained)) this.#server.serve(drained, (m) => this.#send(drained, m))
    this.#intake.proceed(this.#store.isSupplied?.() !== true, this.#store.defers, this.#store.wantedBytes?.())
    const out = this.#out
    this.#out = []
    return out
  }
}
