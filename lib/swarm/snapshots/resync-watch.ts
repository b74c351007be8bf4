/**
 * Sees when this device has to take all metadata anew (lib/join/resync.ts), and from
 * whom: its log was ended by others, it has too much of another's, what it
 * lacks is nowhere any more, or it gives way to a device that has another history.
 */
import type { Certificate } from '../../keys/certificate.js'
import { isOfMore } from '../../replica/members/fencing.js'
import type { Hello } from '../hello.js'
import type { SwarmHost } from '../host.js'
import { logKey, type Peer } from '../messages.js'
import type { LogName } from '../../log/log.js'
import type { Link } from '../net/link.js'
import { CrossedForks } from './crossed-forks.js'
import { SnapshotLinks } from './links.js'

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

/**
 * The reason for a resync, which decides whose metadata is accepted. Several may hold at once; the first in this order counts.
 *
 *   rejected   this device has entries of a removed device that do not count: a writer without any
 *   clone      its store was copied, and nobody counts on what it has said: any writer, or a storage device
 *   repair     the user has told it to take the tree of a device: that one, or any writer once it is gone
 *   forked     it gives way to another history of a log: a writer with that history
 *   ended      others have ended its log: one of those
 *   lacking    no peer has the entry after `seq`: a writer that is past it
 *   other      any writer
 *
 * An enrolled storage device whose snapshot ends this device's log will do for every reason. Its word alone gives the
 * reason 'other', so that a lie does not keep this device from the writers.
 */
type Reason = { kind: 'rejected' | 'clone' | 'repair' | 'forked' | 'other' } | { kind: 'ended'; by: Peer } | { kind: 'lacking'; log: LogName; seq: number }

/** A resync is due. `lacking` is set if a missing entry is the cause that the text names. */
interface Need { text: string; lacking?: { log: LogName; seq: number } | undefined }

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
  #reason: Reason = { kind: 'other' }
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

  /** Whether this device's log, or one that it continues, is among these. */
  #isAmong(ended: readonly Buffer[]): boolean {
    const { log, replica } = this.#p.drive
    const own = this.#endedAs ?? replica.localLog?.lineage ?? []
    return ended.some((id) => own.includes(log.find(id)))
  }

  /** As `#goesOnWithoutUs`, for the maker of a storage device's snapshot. */
  #keepsWithoutUs(peer: Peer): boolean {
    const { replica, keys } = this.#p.drive
    const { certificate, hello: { view } } = this.#p.peers.get(peer)!
    if (certificate?.role !== 'storage' || !keys.canWrite || !view || !this.#isAmong(view.ended)) return false
    const own = replica.roster?.view
    return !own || !replica.fencing?.isAway(view.first) || replica.roster.isEnded || isOfMore(own, view) !== true
  }

  /** A writer knows better. */
  #keeperWithoutUs(): Peer | undefined {
    return this.hasWriter ? undefined : [...this.#p.peers.keys()].find((peer) => this.#keepsWithoutUs(peer))
  }

  /** Whether a connected peer can give the metadata that replaces ours. */
  get isServed(): boolean { return this.#taking !== null && [...this.#p.peers.keys()].some((peer) => this.#mayGive(peer)) }

  /**
   * Whether this device is about to take the metadata of a connected peer that has ended its log. Then it takes no
   * entries from anybody: merged into the former index, they would hide which changes were made apart (join/rebase.ts).
   */
  get isImminent(): boolean {
    const { keys, replica, mayBeginResync } = this.#p.drive
    if (!keys.canWrite || replica.isAnother) return false
    if (this.#mustDropRejected() || (this.#keeperWithoutUs() && (this.#taking || mayBeginResync))) return true
    return [...this.#p.peers.keys()].some((peer) => {
      return this.#goesOnWithoutUs(peer) && (this.#taking ? this.#mayGive(peer) : mayBeginResync === true)
    })
  }

  /**
   * Whether a peer is a full device whose word counts. One that has rejected entries may be repeating what the removed
   * device has told it, so only devices like itself believe it.
   */
  isWriter(peer: Peer): boolean {
    const { certificate, hello } = this.#p.peers.get(peer) ?? {}
    return certificate?.role === 'full' && (!hello!.standing?.hasRejected || this.#p.drive.replica.removedLogs.hasRejected)
  }

  /**
   * Whether a peer that asks gets this device's metadata. A device that resyncs refuses, unless it is a clone for which
   * the peer would wait forever: the peer has been set aside here, or is also a clone and has the greater key. Of two
   * devices that yield to each other, one also gives its metadata (crossed-forks.ts).
   */
  mayGiveOwn(peer: Peer): boolean {
    const { replica, membership, device } = this.#p.drive
    if (membership.isolation.isRejoining) return false
    if (!replica.isAnother) return !this.#taking || (this.#reason.kind === 'forked' && this.#crossed.goesFirst(peer))
    const { link, hello } = this.#p.peers.get(peer)!
    // It would replace a snapshot from which this device can resync by one from which it cannot.
    if (hello.kind === 'storage' && hello.view) return false
    if (!this.#taking || this.#isLeftBehind(peer)) return true
    return !this.#goesOnWithoutUs(peer) && Buffer.compare(device.publicKey, link.peer) < 0
  }

  #hasNoRejected(peer: Peer): boolean { return this.isWriter(peer) && !this.#p.peers.get(peer)!.hello.standing?.hasRejected }

  #mustDropRejected(): boolean { return this.#p.drive.replica.removedLogs.hasRejected && [...this.#p.peers.keys()].some((peer) => this.#hasNoRejected(peer)) }

  up(peer: Peer): void {
    const isEarly = this.#p.drive.timers.nowMs() - this.#sinceMs < LAGS_MS
    if (this.#taking && this.#mayGive(peer) && !(isEarly && this.#p.lags(peer))) this.#taking.up(this.#p.peers.get(peer)!.link)
  }

  down(link: Link, reason: string): void {
    this.#others.delete(link.peer.toString('hex'))
    this.#crossed.down(link.peer.toString('hex'))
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
    if (this.#mustDropRejected()) return { kind: 'rejected' }
    if (this.#p.drive.replica.isAnother) return { kind: 'clone' }
    if (this.#repairSource !== undefined) return { kind: 'repair' }
    if (this.#apartFrom()) return { kind: 'forked' }
    const by = [...this.#p.peers.keys()].find((peer) => this.#goesOnWithoutUs(peer))
    if (by !== undefined) return { kind: 'ended', by }
    return lacking ? { kind: 'lacking', ...lacking } : { kind: 'other' }
  }

  /**
   * The peer to which this device gave way may be gone, or may have resynced so that the logs can no longer be compared.
   * If the connected peers give another reason for a resync, their metadata will do.
   */
  #reconsider(): void {
    // The peer that ended this device's log may have lost that change in a resync or a restore.
    const by = this.#reason.kind === 'ended' ? this.#reason.by : undefined
    if (by !== undefined && this.isWriter(by) && !this.isServed) this.#reason = { kind: 'other' }
    const need = this.#reason.kind === 'forked' && !this.#apartFrom() ? this.#need() : undefined
    const reason = need && this.#reasonFor(need)
    if (reason && reason.kind !== 'other') this.#reason = reason
    const isBack = (peer: Peer) => this.isWriter(peer) && !this.#apartFrom()
    if (this.#reason.kind === 'forked' && this.#crossed.isSettled(isBack, this.#p.drive.timers.nowMs())) this.#reason = { kind: 'other' }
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

  /** Whose metadata is taken in place of ours. What was kept from before does not say that this device begins anew. */
  #mayGive(peer: Peer): boolean {
    const reason = this.#reason
    if (this.#keepsWithoutUs(peer)) return true
    switch (reason.kind) {
      case 'rejected': return this.#hasNoRejected(peer)
      case 'clone': return this.isWriter(peer) || this.#p.peers.get(peer)!.hello.kind === 'storage'
      case 'repair': return this.isWriter(peer) && (this.#repairSource ?? peer) === peer
      case 'forked': return this.isWriter(peer) && this.#others.has(peer)
      case 'ended': return this.#goesOnWithoutUs(peer)
      case 'lacking': return this.isWriter(peer) && this.#p.holds(peer, reason.log, reason.seq + 1)
      case 'other': return this.isWriter(peer)
    }
  }

  /**
   * Whether a device that may write has ended the log of this one, and is not to begin anew itself: of two sides that have set each other aside, the one of
   * fewer does. A device without a log is of the side whose entries it has.
   */
  #goesOnWithoutUs(peer: Peer): boolean {
    const { replica, keys, device } = this.#p.drive
    const { link, hello: { view } } = this.#p.peers.get(peer)!
    if (!this.isWriter(peer) || !view) return false
    if (keys.canWrite ? !this.#isAmong(view.ended) : !replica.roster?.isApartFrom(view)) return false
    const own = replica.roster?.view
    if (!keys.canWrite) return !own || isOfMore(view, own) === true
    if (!own || !replica.roster?.hasEnded(link.peer)) return true
    return isOfMore(view, own) ?? Buffer.compare(link.peer, device.publicKey) < 0
  }

  /** The connected device whose tree is to replace ours. */
  get #repairSource(): Peer | undefined {
    const source = this.#p.drive.treeChecks?.repairSource
    return source !== undefined && this.isWriter(source) ? source : undefined
  }

  /** Somebody with the other history who can give it. */
  #apartFrom(): [Peer, LogName] | undefined {
    return [...this.#others].find(([peer]) => this.isWriter(peer) && !this.#isLeftBehind(peer))
  }

  /** Whether a peer must resync because this device has set it aside. Yielding to it would make each wait for the other. */
  #isLeftBehind(peer: Peer): boolean {
    return this.#p.drive.replica.fencing?.isAway(this.#p.peers.get(peer)!.link.peer) === true && !this.#goesOnWithoutUs(peer)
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
      if (before?.seq === seq && nowMs - before.sinceMs >= STUCK_MS) due = { log, seq }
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
