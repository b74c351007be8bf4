/**
 * Two histories of one log. A device that was copied, or put back to an older state, writes them, and so does one that lies.
 * The proof is kept and told. And wherever two devices meet that have one each, one of them gives way: it takes the
 * other's metadata, and does again what was written on its side (docs/internals/membership.md).
 */
import { encodeZ32 } from '../../keys/zbase32.js'
import { entryHash, headerIn } from '../../log/entry.js'
import { isForkProof } from './fork-proof.js'
import type { SwarmHost } from '../host.js'
import type { Forked, Peer } from '../messages.js'
import type { LogName } from '../../log/log.js'

export interface ForkWatchParts {
  drive: SwarmHost
  /** Its local index; -1: nothing is here. */
  find(log: LogName): number
  /** A proof that is durable here. */
  proven(proof: Forked): void
  /** Our own log: what is written from here on is another's. */
  ours(): void
  /** A peer has another history than this device. `givesWay`: this device does. */
  parted(peer: Peer, log: LogName, seq: number, givesWay: boolean): void
  lied(peer: Peer, log: LogName, why: string): void
  notice(text: string): void
}

/** The first entry of a log that a peer has and we have otherwise. */
export interface Parting {
  log: LogName
  seq: number
  /** Signed headers. */
  ours: Buffer
  theirs: Buffer
  /** The oldest entry that each side has. */
  ourFirst: number
  theirFirst: number
  /** Devices that only store: they can not do anything again, and nobody can begin with what they have alone. */
  weStore: boolean
  theyStore: boolean
}

export class ForkWatch {
  readonly #p: ForkWatchParts

  constructor(parts: ForkWatchParts) {
    this.#p = parts
  }

  /** An entry has come that does not follow upon entry `seq`, which is here. Who gave it may be honest: it passes on what it has. */
  came(log: LogName, seq: number, signed: Buffer): void {
    const { log: held, replica } = this.#p.drive
    const inc = this.#p.find(log)
    if (inc < 0 || replica.forks.has(log)) return
    const one = [seq, seq + 1].map((s) => held.stored(inc, s, 1)[0]?.signed)
      .find((ours) => ours && isForkProof(log, ours, signed, (header, by) => held.isSignedBy(header, by)))
    if (one) this.#proven(log, { type: 'forked', ...log, one, other: signed })
  }

  /** A peer has shown signed headers of entry `seq`: its own, the first that differs from ours, or two. `first`: the oldest entry that it has. */
  suspected(peer: Peer, log: LogName, seq: number, headers: Buffer[], first: number, theyStore: boolean): void {
    const { log: held, replica, members, device } = this.#p.drive
    const isKnown = replica.forks.has(log)
    // Of whom may not write nothing is taken anyway, and nothing kept.
    if ((headers.length > 1 && isKnown) || !members.author(log.device)) return
    const inc = this.#p.find(log)
    let ours = inc < 0 ? undefined : held.stored(inc, seq, 1)[0]?.signed
    // The peer has dropped the entry that differs. Its next one names another hash than that of ours.
    if (!ours && inc >= 0 && headers.length === 1 && held.head(inc).seq === seq - 1) ours = held.stored(inc, --seq, 1)[0]?.signed
    // A device that began with a snapshot may have only the hash of a log's last entry. The lack of proof is not the peer's fault.
    if (!ours && headers.length === 1) return
    const two = headers.length > 1 ? headers : [ours!, headers[0]!]
    const isSigned = (signed: Buffer, by: Buffer) => held.isSignedBy(signed, by)
    const pair = [two, two.slice().reverse()].find(([one, other]) => one && other && isForkProof(log, one, other, isSigned))
    if (!pair) return this.#p.lied(peer, log, 'it reported a forked log without valid proof')
    if (!isKnown) this.#proven(log, { type: 'forked', ...log, one: pair[0]!, other: pair[1]! })
    if (headers.length > 1 || !ours) return
    // For who does again what was written behind it: others may have dropped their entries by then.
    // If the previous hashes differ too, the histories part at an earlier entry that one side has dropped.
    if (headerIn(ours).previous.equals(headerIn(headers[0]!).previous)) replica.forks.part(log.incarnation, seq)
    this.#p.drive.journal.touched('derived')
    const parting: Parting = { log, seq, ours, theirs: headers[0]!, ourFirst: held.head(inc).first, theirFirst: first, weStore: this.#p.drive.kept !== undefined, theyStore }
    this.#p.parted(peer, log, seq, givesWay(parting, device.publicKey, Buffer.from(peer, 'hex')))
  }

  #proven(log: LogName, proof: Forked): void {
    const { log: held, replica, journal, members } = this.#p.drive
    this.#p.notice(`the device ${members.author(log.device)?.name ?? ''} (${encodeZ32(log.device)}) has written two conflicting versions of its log (entry ${headerIn(proof.other).seq}): its store was copied or restored from a backup, or the device is misbehaving`)
    // Others may have taken something of it and name it, though nothing of it comes here.
    const inc = held.index(log.incarnation, log.device)
    // It outlives this session; and what is told to others is durable here.
    replica.forks.add(proof)
    journal.touched()
    journal.settle().then(() => this.#p.proven(proof), () => { /* stopped; every caller learns from check() */ })
    // Other devices have two histories of this log, so this device continues in a new one.
    if (inc === journal.incarnation) this.#p.ours()
  }
}

/**
 * Whether this device gives way, of two with different histories of a log; the peer comes to the opposite answer.
 *
 *   who reads stays         of two, one of which only stores, unless the other is the author
 *   what is final stays     who has dropped the entry has heard from all devices that they have it
 *   the author gives way    others may have built on what they have of its log; and it knows best what to do again
 *   the earlier one stays   it is mostly what more devices have
 */
export function givesWay(p: Parting, self: Buffer, peer: Buffer): boolean {
  const isAuthor = (device: Buffer) => p.log.device.equals(device)
  if (p.weStore !== p.theyStore) return p.weStore ? !isAuthor(peer) : isAuthor(self)
  const [ours, theirs] = [headerIn(p.ours), headerIn(p.theirs)]
  if (!ours.previous.equals(theirs.previous) && p.ourFirst !== p.theirFirst) return p.ourFirst < p.theirFirst
  if (isAuthor(self)) return true
  if (isAuthor(peer)) return false
  if (ours.clockMs !== theirs.clockMs) return ours.clockMs > theirs.clockMs
  return Buffer.compare(entryHash(p.ours), entryHash(p.theirs)) > 0
}
