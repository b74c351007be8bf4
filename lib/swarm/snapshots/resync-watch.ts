/**
 * Sees when this device has to take all metadata anew (lib/join/resync.ts), and from
 * whom: its log was ended by others, it has too much of another's, what it
 * lacks is nowhere any more, or it gives way to a device that has another history.
 */
import type { Certificate } from '../../keys/certificate.js'
import type { Hello } from '../hello.js'
import type { SwarmHost } from '../host.js'
import { logKey, type Peer } from '../messages.js'
import type { LogName } from '../../log/log.js'
import type { Link } from '../net/link.js'
import { COMPARED_MS, CrossedForks } from './crossed-forks.js'
import { SnapshotLinks } from './links.js'
import { isWriter, reasonFor, whoServes, type Gap, type OwnFacts, type PeerFacts, type Reason, type Verdict } from './who-serves.js'

/** Nobody gives what comes next of a log for so long: it is nowhere. Two sides are seen for so long: neither is about to hear what the other knows. */
const STUCK_MS = 10_000
/** For so long a peer that is still catching up is not asked for metadata: this device would reapply changes that other peers have. */
const LAGS_MS = 5000

export interface AnewWatchParts {
  drive: SwarmHost
  peers: ReadonlyMap<Peer, { link: Link; hello: Hello; certificate: Certificate | undefined }>
  /** Logs of which nobody who may write has what comes next. */
  stuck(): { log: LogName; seq: number }[]
  /** Whether a storage device has dropped entries that this device lacks. */
  isStuckAtStorage(): boolean
  /** Logs of which a believed peer has another history, and no entry to show for it. */
  incomparable(isBelieved: (peer: Peer) => boolean): { log: LogName; peer: Peer }[]
  /** Whether a peer holds a log up to an entry. */
  holds(peer: Peer, log: LogName, seq: number): boolean
  /** Whether a peer lacks entries that this device and other peers have. */
  lags(peer: Peer): boolean
  /** Stores how far peers have the same logs. Rescue needs it where they have dropped the entries that it would compare. */
  noteShared(): void
  notice(text: string): void
}

/** A resync is due. `lacking` is set if a missing entry is the cause that the text names. */
interface Need { text: string; lacking?: Gap | undefined }

export class AnewWatch {
  readonly #p: AnewWatchParts
  /** Of the logs that are stuck, the last entry that is here, and since when. */
  #stuck = new Map<string, { seq: number; sinceMs: number }>()
  /** Somebody is of another side, of a device that writes nothing. */
  #apartSinceMs: number | undefined
  /** The lineage that this device had when it began to ask for metadata. It may go on as a new one meanwhile, which nobody has ended. */
  #endedAs: readonly number[] | undefined
  /** Devices to which this one gives way, and the logs of which they have another history. */
  readonly #others = new Map<Peer, LogName>()
  readonly #crossed = new CrossedForks()
  /** The peers whose history cannot be compared with ours, and since when. */
  #incomparable = new Map<Peer, number>()
  #reason: Reason | undefined
  /** The peers that ask for a snapshot during this resync, and since when they have waited. */
  readonly #asking = new Map<Peer, number>()
  /** The peers that were accepted or served during this resync: the link of that time, and since when there is another. */
  readonly #partners = new Map<Peer, { link: Link; backSinceMs?: number | undefined }>()
  /** While a snapshot is taken. */
  #taking: SnapshotLinks | null = null
  #sinceMs = 0

  constructor(parts: AnewWatchParts) {
    this.#p = parts
  }

  /** Where its messages go. */
  get taking(): SnapshotLinks | null { return this.#taking }

  /** 'waiting': this device needs a resync, and no connected device can serve it. */
  get state(): 'receiving' | 'waiting' | undefined {
    if (this.#taking) return this.isServed ? 'receiving' : 'waiting'
    const { drive } = this.#p
    if (drive.role !== 'reader' || drive.membership.isRemoved || this.hasWriter) return undefined
    return drive.replica.removedLogs.hasRejected || this.#stuck.size > 0 || (!drive.follower && this.#p.isStuckAtStorage()) || this.#keeperWithoutUs() ? 'waiting' : undefined
  }

  get hasWriter(): boolean { return [...this.#p.peers.keys()].some((peer) => this.isWriter(peer)) }

  /** As PeerFacts.hasEndedUs. It is cheap and rarely true, so frequent callers ask it before they gather all facts. */
  #hasEndedUs(peer: Peer): boolean {
    const { log, replica, keys } = this.#p.drive
    const { view } = this.#p.peers.get(peer)!.hello
    if (!view) return false
    if (!keys.canWrite) return replica.roster?.isApartFrom(view) === true
    const own = this.#endedAs ?? replica.localLog?.lineage ?? []
    return view.ended.some((id) => own.includes(log.find(id)))
  }

  #ownFacts(): OwnFacts {
    const { replica, membership, device, keys, role, treeChecks } = this.#p.drive
    const isClone = replica.isAnother === true
    const isEnded = replica.roster?.isEnded === true
    return {
      id: device.publicKey.toString('hex'),
      role: role === 'storage' ? role : keys.canWrite ? 'full' : 'read-only',
      side: replica.roster?.view,
      reason: this.#reason,
      repairSource: this.#repairSource,
      isClone,
      isRejoining: membership.isolation.isRejoining,
      hasRejected: replica.removedLogs.hasRejected,
      isEnded,
      isUnfit: treeChecks?.repairSource !== undefined || (isClone ? isEnded || replica.isPastEnd === true : replica.mustBeginAnew !== undefined),
    }
  }

  #factsOf(peer: Peer): PeerFacts {
    const { replica, kept, timers } = this.#p.drive
    const { link, certificate, hello: { kind, view, standing } } = this.#p.peers.get(peer)!
    const [reason, nowMs] = [this.#reason, timers.nowMs()]
    return {
      id: peer,
      role: certificate?.role,
      isKeeper: kind === 'storage',
      side: view,
      hasRejected: standing?.hasRejected === true,
      hasEndedUs: this.#hasEndedUs(peer),
      isAway: replica.fencing?.isAway(certificate?.role === 'storage' && view ? view.first : link.peer) === true,
      isEnded: replica.roster?.hasEnded(link.peer) === true,
      winsFork: this.#others.has(peer),
      losesFirstFork: this.#crossed.goesFirst(peer),
      isPastGap: reason?.kind === 'lacking' && this.#p.holds(peer, reason.log, reason.seq + 1),
      needsKept: view !== undefined && kept?.side.leavesBehind(link.peer, view) === true,
      isBack: nowMs - (this.#partners.get(peer)?.backSinceMs ?? nowMs) >= COMPARED_MS,
      waitedMs: nowMs - (this.#asking.get(peer) ?? nowMs),
    }
  }

  #allFacts(): PeerFacts[] { return [...this.#p.peers.keys()].map((peer) => this.#factsOf(peer)) }

  #verdict(peer: Peer): Verdict {
    const facts = this.#factsOf(peer)
    return whoServes(this.#ownFacts(), facts, facts.isBack ? this.#allFacts() : [])
  }

  /** Whether this device accepts the snapshot of a peer. */
  accepts(peer: Peer): boolean { return this.#verdict(peer).accepts }

  #goesOnWithoutUs(peer: Peer): boolean { return this.#hasEndedUs(peer) && this.#verdict(peer).goesOnWithoutUs }

  /** A writer knows better. */
  #keeperWithoutUs(): Peer | undefined {
    return this.hasWriter ? undefined : [...this.#p.peers.keys()].find((peer) => this.#hasEndedUs(peer) && this.#verdict(peer).keepsWithoutUs)
  }

  /** Whether a connected peer can give the metadata that replaces ours. */
  get isServed(): boolean { return this.#taking !== null && [...this.#p.peers.keys()].some((peer) => this.accepts(peer)) }

  /**
   * Whether this device is about to take the metadata of a connected peer that has ended its log. Then it takes no
   * entries from anybody: merged into the former index, they would hide which changes were made apart (join/rebase.ts).
   */
  get isImminent(): boolean {
    const { keys, replica, mayBeginResync } = this.#p.drive
    if (!keys.canWrite || replica.isAnother) return false
    if (this.#mustDropRejected() || (this.#keeperWithoutUs() && (this.#taking || mayBeginResync))) return true
    return [...this.#p.peers.keys()].some((peer) => {
      return this.#goesOnWithoutUs(peer) && (this.#taking ? this.accepts(peer) : mayBeginResync === true)
    })
  }

  isWriter(peer: Peer): boolean {
    const { certificate, hello } = this.#p.peers.get(peer) ?? {}
    const hasRejected = hello?.standing?.hasRejected === true
    return isWriter(this.#p.drive.replica.removedLogs, { role: certificate?.role, hasRejected })
  }

  /** Call it when a peer asks for this device's snapshot. Returns whether it gets it. */
  mayGiveOwn(peer: Peer): boolean {
    const { serves } = this.#verdict(peer)
    if (!this.#taking) return serves
    if (!this.#asking.has(peer)) this.#asking.set(peer, this.#p.drive.timers.nowMs())
    if (serves) this.#partners.set(peer, { link: this.#p.peers.get(peer)!.link })
    return serves
  }

  /** A piece of a snapshot has arrived. That of a writer ends the resync, so the peers that ask can wait for that. */
  receiving(peer: Peer): void { if (this.isWriter(peer)) this.#asking.clear() }

  #hasNoRejected(peer: Peer): boolean { return this.isWriter(peer) && !this.#p.peers.get(peer)!.hello.standing?.hasRejected }

  #mustDropRejected(): boolean { return this.#p.drive.replica.removedLogs.hasRejected && [...this.#p.peers.keys()].some((peer) => this.#hasNoRejected(peer)) }

  up(peer: Peer): void {
    if (!this.#taking) return
    const { link } = this.#p.peers.get(peer)!
    const nowMs = this.#p.drive.timers.nowMs()
    const partner = this.#partners.get(peer)
    if (partner && partner.link !== link) partner.backSinceMs ??= nowMs
    if (this.#taking.has(link) || !this.accepts(peer) || (nowMs - this.#sinceMs < LAGS_MS && this.#p.lags(peer))) return
    if (!partner) this.#partners.set(peer, { link })
    // Two devices that ask each other must count their turns from the same moment.
    this.#asking.delete(peer)
    this.#taking.up(link)
  }

  down(link: Link, reason: string): void {
    const peer = link.peer.toString('hex')
    this.#others.delete(peer)
    this.#crossed.down(peer)
    this.#asking.delete(peer)
    if (this.#partners.has(peer)) this.#partners.set(peer, { link })
    this.#taking?.down(link, reason)
  }

  /** A peer has another history of a log, and this device gives way. */
  parted(peer: Peer, log: LogName): void {
    this.#others.set(peer, log)
    this.#crossed.note(peer, log, { yields: true })
    this.up(peer)
  }

  /** Records that a peer has a different history of a log, and must adopt this device's. */
  notePeerYields(peer: Peer, log: LogName): void { this.#crossed.note(peer, log, { yields: false }) }

  tick(): void {
    this.#yieldToIncomparable()
    if (this.#taking) {
      this.#reconsider()
      for (const peer of this.#p.peers.keys()) this.up(peer)
      return
    }
    const { drive } = this.#p
    const need = this.#need()
    if (!need || drive.role !== 'reader') return
    this.#p.notice(`${need.text}; this device is downloading the drive metadata again${this.#p.drive.keys.canWrite ? ', and will then reapply its unsynced changes' : ''}`)
    this.#taking = new SnapshotLinks()
    this.#sinceMs = this.#p.drive.timers.nowMs()
    this.#p.noteShared()
    drive.replica.giveUp()
    // Those who are on this side have to begin anew themselves.
    this.#endedAs = drive.replica.localLog.lineage
    this.#reason = this.#reasonFor(need)
    for (const peer of this.#p.peers.keys()) this.up(peer)
    drive.beginResync(this.#taking, (text) => this.#p.notice(text))
  }

  #reasonFor({ lacking }: Need): Reason {
    return reasonFor(this.#ownFacts(), this.#allFacts(), lacking)
  }

  /**
   * The peer to which this device gave way may be gone, or may have resynced so that the logs can no longer be compared.
   * If the connected peers give another reason for a resync, their metadata will do.
   */
  #reconsider(): void {
    // The peer that ended this device's log may have lost that change in a resync or a restore.
    const by = this.#reason?.kind === 'ended' ? this.#reason.by : undefined
    if (by !== undefined && this.isWriter(by) && !this.isServed) this.#reason = { kind: 'other' }
    // The log with the gap may have been cut off since. No device is past the gap then, and none would ever serve.
    const gap = this.#reason?.kind === 'lacking' ? logKey(this.#reason.log) : undefined
    if (gap && this.hasWriter && !this.isServed && !this.#p.stuck().some(({ log }) => logKey(log) === gap)) this.#reason = { kind: 'other' }
    const need = this.#reason?.kind === 'forked' && !this.#apartFrom() ? this.#need() : undefined
    const reason = need && this.#reasonFor(need)
    if (reason && reason.kind !== 'other') this.#reason = reason
    const isBack = (peer: Peer) => this.isWriter(peer) && !this.#apartFrom()
    if (this.#reason?.kind === 'forked' && this.#crossed.isSettled(isBack, this.#p.drive.timers.nowMs())) this.#reason = { kind: 'other' }
  }

  /** Nothing proves such a peer's history, so this device first waits for one that has the entries. */
  #yieldToIncomparable(): void {
    const { drive } = this.#p
    // A shared log cannot be reapplied.
    const found = drive.follower ? [] : this.#p.incomparable((peer) => this.isWriter(peer))
    const nowMs = drive.timers.nowMs()
    this.#incomparable = new Map(found.map(({ peer }) => [peer, this.#incomparable.get(peer) ?? nowMs]))
    for (const { peer, log } of found) {
      if (nowMs - this.#incomparable.get(peer)! >= STUCK_MS && (this.#taking || drive.mayBeginResync)) this.parted(peer, log)
    }
  }

  /** The connected device whose tree is to replace ours. */
  get #repairSource(): Peer | undefined {
    const source = this.#p.drive.treeChecks?.repairSource
    return source !== undefined && this.isWriter(source) ? source : undefined
  }

  /** Somebody with the other history who can give it. */
  #apartFrom(): [Peer, LogName] | undefined {
    return [...this.#others].find(([peer]) => this.#p.peers.has(peer) && this.#verdict(peer).prevails)
  }

  #need(): Need | undefined {
    const { drive } = this.#p
    if (drive.role !== 'reader') return undefined
    const { replica, timers } = drive
    const nowMs = timers.nowMs()
    const since = new Map<string, { seq: number; sinceMs: number }>()
    let due: { log: LogName; seq: number } | undefined
    for (const { log, seq } of this.#p.stuck()) {
      const before = this.#stuck.get(logKey(log))
      since.set(logKey(log), before?.seq === seq ? before : { seq, sinceMs: nowMs })
      // The entries that depended on it may have been cut off since. No writer is past the gap then, and none would serve.
      const isServed = () => [...this.#p.peers.keys()].some((peer) => this.isWriter(peer) && this.#p.holds(peer, log, seq + 1))
      if (before?.seq === seq && nowMs - before.sinceMs >= STUCK_MS && isServed()) due = { log, seq }
    }
    this.#stuck = since
    const isApart = !drive.keys.canWrite && [...this.#p.peers.keys()].some((peer) => this.#goesOnWithoutUs(peer))
    this.#apartSinceMs = isApart ? this.#apartSinceMs ?? nowMs : undefined
    if (this.#mustDropRejected()) return { text: 'this device has received changes from a removed device after its removal' }
    const must = replica.mustBeginAnew
    if (must !== undefined) return { text: must }
    const source = this.#repairSource
    if (source !== undefined) return { text: `a repair was started on ${this.#p.peers.get(source)!.certificate!.name}` }
    const apart = this.#apartFrom()
    if (apart && replica.mayGiveWay) {
      const [peer, log] = apart
      const author = log.device.equals(drive.device.publicKey) ? 'this device' : drive.members.get(log.device)?.name ?? 'a device'
      return { text: `${this.#p.peers.get(peer)!.certificate!.name} has a different version of the log of ${author}, whose store was copied or restored from a backup` }
    }
    const word = this.#wordOfOthers(due?.log)
    return word !== undefined && drive.mayBeginResync ? { text: word, lacking: due } : undefined
  }

  /** What nothing here proves. `stuck`: a log of which what comes next is nowhere. */
  #wordOfOthers(stuck: LogName | undefined): string | undefined {
    const { replica, members, keys, timers } = this.#p.drive
    if (stuck && this.hasWriter) return `this device was offline for so long that the other devices have discarded changes that it still needs (from ${members.get(stuck.device)?.name ?? 'a device'})`
    if (this.#keeperWithoutUs()) return "the other devices have continued without this device's recent changes"
    for (const [peer, { link, certificate }] of this.#p.peers) {
      if (!this.#goesOnWithoutUs(peer)) continue
      if (!keys.canWrite) {
        if (timers.nowMs() - this.#apartSinceMs! < STUCK_MS) continue
        return `${certificate!.name} has continued without devices whose changes this device has applied`
      }
      // The entry that says so would come, but what is before it may be nowhere any more.
      return replica.roster?.hasEnded(link.peer) ? `this device and ${certificate!.name} were disconnected, and each has continued without the other` : `${certificate!.name} has continued without this device's recent changes, because this device was offline for too long`
    }
    return undefined
  }
}
