/**
 * Decides which links carry the drive's traffic. Two devices sync only if they count the same membership records, both
 * are members, and they have the same protocol number. If their records differ, they exchange them and hang up, and the
 * next connection decides again. So a device has every record, and with it every key, before the first entry that needs
 * it, and a removal also reaches devices with another protocol number.
 */
import type { Timers } from '../clock.js'
import { NO_TAG } from '../membership/isolation.js'
import type { Membership } from '../membership/membership.js'
import type { Rival } from '../membership/rival-table.js'
import { compareVersion, OWN_VERSION, PROTOCOL, type Version } from '../protocol.js'
import type { Hello } from './hello.js'
import type { Message } from './messages.js'
import type { Link } from './net/link.js'
import { decode, encode } from './wire.js'

const EXCHANGE_MS = 10_000

export const MEMBERS_CHANGED = 'the members of the drive have changed'
const NOT_A_MEMBER = 'one of the two devices has been removed from the drive'
const ISOLATED = 'one of the two devices was restored from a backup, and is isolated; see dfs status there'
const NO_SECRET = 'one of the two devices cannot share its current secret; see dfs status there'
const CANNOT_STORE = 'this device cannot store the list of members'

export interface MemberGateHost {
  readonly membership: Membership
  readonly timers: Timers
  /** Resolves when the records are on the disk. */
  durable(): Promise<unknown>
  /** Called for each device that connects and has not been removed, whether it is admitted or not. */
  met(device: Buffer, hello: Hello): void
  /** For a storage device. Nobody reads its status, and it may be all that two sides have in common. */
  readonly passesRivalsOn?: boolean
}

export class MemberGate {
  readonly #p: MemberGateHost
  readonly #admitted = new Set<Link>()
  readonly #exchanging = new Map<Link, () => void>()
  readonly #stops: (() => void)[]

  constructor(host: MemberGateHost) {
    this.#p = host
    this.#stops = [
      host.membership.changed.on(() => this.#recall()),
      host.membership.rivalStored.on((rival) => {
        if (rival) for (const link of this.#admitted) this.#passOn(link, rival)
      }),
    ]
  }

  /**
   * Returns false if the gate has taken the link over or closed it. Otherwise the caller sets its handlers, and calls
   * `left` when it has closed. The gate calls `onClose` when it takes the link back because the records have changed.
   */
  admits(link: Link, hello: Hello): boolean {
    const { membership } = this.#p
    const [ours, theirs] = [membership.digest, hello.standing?.digest]
    const areEqual = ours && theirs ? ours.equals(theirs) : ours === theirs
    const areMembers = !ours || (!membership.isRemoved && membership.admits(link.peer, hello.standing?.pass))
    const { name, kind, view, isolation: tag = NO_TAG } = hello
    const holds = kind === 'storage' ? 'sealed' : view ? 'tree' : 'none'
    if (!membership.isolation.admits({ key: link.peer, name, tag, holds, hasSameRecords: areEqual })) {
      link.close(ISOLATED)
      return false
    }
    if (areEqual ? areMembers : !membership.standing.removalOf(link.peer)) this.#p.met(link.peer, hello)
    if (areEqual) membership.agreesWith(link.peer)
    if (areEqual && areMembers && hello.protocol !== PROTOCOL) {
      link.close(tooOld(hello))
      return false
    }
    if (areEqual && membership.sealsPrivately) {
      link.close(NO_SECRET)
      return false
    }
    if (areEqual && areMembers && !membership.isAwaited) {
      this.#admitted.add(link)
      return true
    }
    if (areEqual) link.close(ours ? NOT_A_MEMBER : 'the other device has not heard of the latest members yet')
    else this.#exchange(link)
    return false
  }

  has(link: Link): boolean {
    return this.#admitted.has(link)
  }

  left(link: Link): void {
    this.#admitted.delete(link)
  }

  /** Call it when a `records` message arrives on an admitted link. */
  received(link: Link, bytes: Buffer): void {
    this.#takeBack(link)
    void link.onMessage(bytes)
  }

  /** Call it once an admitted link is in use. */
  tellRivals(link: Link): void {
    for (const rival of this.#p.membership.rivals) this.#passOn(link, rival)
  }

  /** Call it when a `rival` message arrives on an admitted link. */
  heardOfRival(link: Link, records: readonly Buffer[]): void {
    try {
      this.#p.membership.merge(records)
    } catch {
      link.close(CANNOT_STORE)
    }
  }

  close(): void {
    for (const stop of this.#stops) stop()
    for (const stopTimer of this.#exchanging.values()) stopTimer()
    this.#exchanging.clear()
  }

  /** Only what a rival has sent itself is passed on, so that storage devices do not keep each other's warnings alive. */
  #passOn(link: Link, { offer, isFirstHand }: Rival): void {
    if (this.#p.passesRivalsOn && isFirstHand && this.has(link))
      link.send(encode({ type: 'rival', records: [...offer] }), 'bulk')
  }

  #recall(): void {
    for (const link of [...this.#admitted]) this.#takeBack(link)
  }

  #takeBack(link: Link): void {
    if (!this.#admitted.delete(link)) return
    link.onClose(MEMBERS_CHANGED)
    this.#exchange(link)
  }

  #exchange(link: Link): void {
    const { membership, timers } = this.#p
    link.onLent = undefined
    link.onMessage = link.onDrain = link.onFileError = (): void => {}
    link.onClose = (): void => {
      this.#exchanging.get(link)?.()
      this.#exchanging.delete(link)
    }
    this.#exchanging.set(
      link,
      timers.after(EXCHANGE_MS, () => link.close(MEMBERS_CHANGED)),
    )
    const send = (message: Message): void => link.send(encode(message), 'now')
    const state = { hasOffered: false, hasStored: false, isAnswered: false }
    const endIfDone = (): void => {
      if (state.hasStored && state.isAnswered) link.close(MEMBERS_CHANGED)
    }
    link.onMessage = (bytes): void => {
      const message = this.#exchanging.has(link) ? decoded(bytes) : undefined
      if (message?.type === 'bye') state.isAnswered = true
      if (message?.type !== 'records' || state.hasOffered) return endIfDone()
      state.hasOffered = true
      try {
        if (!membership.merge(message.records, { device: link.peer })) return link.close('protocol')
      } catch {
        return link.close(CANNOT_STORE)
      }
      this.#p.durable().then(
        () => {
          send({ type: 'bye', reason: 'removed' })
          state.hasStored = true
          endIfDone()
        },
        () => link.close(),
      )
    }
    send({ type: 'records', records: membership.records.map(({ bytes }) => bytes) })
  }
}

/** Every release recognizes this refusal by the words "too old" (lib/status/connection-problems.ts). */
function tooOld(other: Version): string {
  const [older, newer] = compareVersion(other) === 'older' ? [other, OWN_VERSION] : [OWN_VERSION, other]
  return `version ${older.release} of dfs is too old to sync with version ${newer.release}; upgrade it`
}

function decoded(bytes: Buffer): Message | undefined {
  try {
    return decode(bytes)
  } catch {
    return undefined
  }
}
