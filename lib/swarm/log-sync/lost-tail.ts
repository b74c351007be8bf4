/**
 * Entries of this device that are lost here (a power cut, an old backup) and that others hold: nothing is written until they
 * are back, which proves that it was so; then this device goes on as a new incarnation. Who says so falsely keeps it
 * waiting once.
 *
 * All logs of this device count, not only the one that it writes: what any of them has stated to have, others may call final.
 */
import { Backoff } from '../../util/backoff.js'
import type { SwarmHost } from '../host.js'
import type { Peer, SignedEntry } from '../messages.js'
import type { LogName } from '../../log/log.js'

/** Entries of our own that others hold come within this, one after the other, or the word of them was false. */
const TAKE_BACK_MS = 10_000
/** After the false word of a peer without a certificate: twice as long each time, at most MAX_SILENCED_MS. */
const GUESTS_SILENCED_MS = 60_000
const MAX_SILENCED_MS = 3_600_000

export interface LostTailParts {
  drive: SwarmHost
  /** Whether a peer has no certificate. */
  isGuest(peer: Peer): boolean
  /** The log that this device writes. */
  isOwn(log: LogName): boolean
  /** Nobody has what comes next of our log. */
  isStuck(): boolean
  /** Whether peers say that they hold more of a log of this device than is here. `but`: who is not believed. */
  isBehind(but: ReadonlySet<Peer>): boolean
  notice(text: string): void
}

export class LostTail {
  readonly #p: LostTailParts
  /** Entries are on their way back; so many had come at the last look. */
  #lost: { came: number; stop: () => void } | null = null
  /** Peers whose word did not come true. */
  readonly #mistaken = new Set<Peer>()
  /** The same of those without a certificate, who can come as another each time: none of them is believed until then. */
  readonly #guests = { silence: new Backoff(GUESTS_SILENCED_MS, MAX_SILENCED_MS), believedFromMs: 0 }

  constructor(parts: LostTailParts) {
    this.#p = parts
  }

  close(): void { this.#lost?.stop() }

  /** A peer says that it holds a log of this device up to `seq`, which is more than we do. */
  ahead(peer: Peer, log: LogName, seq: number): void {
    if (this.#isMistaken(peer) || this.#isOver(log)) return
    if (!this.#p.isGuest(peer) && this.#p.isOwn(log)) this.#p.drive.replica.lostTail?.()
    if (!this.#lost) this.#takeBack(seq, peer)
  }

  /** Entries of a log come, signed by its device: ours, perhaps, and not known to be lost, since whoever said so was not believed. */
  coming(peer: Peer, name: LogName, from: number, entries: SignedEntry[]): void {
    if (this.#lost || !this.#p.isOwn(name)) return
    const { log, journal, device } = this.#p.drive
    const last = from + entries.length - 1
    if (last > log.head(journal.incarnation).seq && log.isSignedBy(entries.at(-1)!.signed, device.publicKey)) this.#takeBack(last, peer)
  }

  /** Entries of a log were judged: perhaps all that were lost are here. */
  came(name: LogName): void {
    if (!this.#lost || !name.device.equals(this.#p.drive.device.publicKey)) return
    if (!this.#p.isBehind(this.#mistaken)) this.renew()
  }

  /** Goes on as a new incarnation, whatever came. */
  renew(): void {
    this.#lost?.stop()
    this.#lost = null
    const incarnation = this.#p.drive.replica.localLog?.renew()
    if (!incarnation) return
    this.#p.notice('this device is starting a new log')
  }

  /** Whether the others have ended a former log of this device, and all of it that counts is here. */
  #isOver(name: LogName): boolean {
    const { log, replica: { fencing } } = this.#p.drive
    const inc = log.find(name.incarnation)
    return !this.#p.isOwn(name) && fencing?.isEnded(inc) === true && fencing.cap(inc) <= log.head(inc).seq
  }

  #isMistaken(peer: Peer): boolean {
    return this.#mistaken.has(peer) || (this.#p.isGuest(peer) && this.#p.drive.timers.nowMs() < this.#guests.believedFromMs)
  }

  /** Entries of this device that are here. */
  #count(): number {
    const { log, device } = this.#p.drive
    let count = 0
    for (const [inc, seq] of log.heads()) if (log.deviceOf(inc).equals(device.publicKey)) count += seq
    return count
  }

  /** Nothing is written until our entries are here, of which `peer` has said that it holds them. */
  #takeBack(seq: number, peer: Peer): void {
    const { replica, timers } = this.#p.drive
    this.#p.notice(`another device has log entries that this device wrote and then lost (up to entry ${seq}); recovering them first`)
    replica.localLog?.hold()
    const before = this.#count()
    const isGuest = this.#p.isGuest(peer)
    const end = () => {
      const came = this.#count()
      // Nobody has them any more: this device begins anew, and makes no entries before. Or there are many.
      if (this.#p.isStuck() || came > this.#lost!.came) {
        this.#lost = { came, stop: timers.after(TAKE_BACK_MS, end) }
        return
      }
      this.#mistaken.add(peer)
      // Some came, or a device of the drive has them: their numbers are taken.
      if (came > before || !isGuest) return this.renew()
      this.#lost = null
      if (isGuest) this.#guests.believedFromMs = timers.nowMs() + this.#guests.silence.next()
      this.#p.notice('the lost log entries did not arrive; continuing without them')
      replica.localLog?.resume()
    }
    this.#lost = { came: before, stop: timers.after(TAKE_BACK_MS, end) }
  }
}
