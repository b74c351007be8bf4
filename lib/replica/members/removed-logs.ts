/**
 * Where the logs of removed devices end: at the last entry that the removing device had. A device that took more before
 * it heard of the removal has rejected entries. It resyncs when it meets a device that has none.
 */
import type { Log, LogName } from '../../log/log.js'
import type { Membership } from '../../membership/membership.js'
import type { LogEnd } from '../../membership/record.js'
import { KeyChangeEntries } from '../../order/quorum/key-change-entries.js'

export class RemovedLogs {
  /** The shared log does not end, but goes on with these entries. */
  readonly keyChanges: KeyChangeEntries
  readonly #membership: Membership
  readonly #log: Log
  readonly #isExempt: (log: LogName) => boolean

  /** `isExempt` selects the shared log of a drive with strong order, which no member signs. */
  constructor(membership: Membership, log: Log, isExempt: (log: LogName) => boolean) {
    this.keyChanges = new KeyChangeEntries(membership)
    this.#membership = membership
    this.#log = log
    this.#isExempt = isExempt
  }

  /** The last entry that counts. Infinity for the log of a member. */
  endOf(log: LogName): number {
    const { digest, standing } = this.#membership
    if (!digest || standing.includes(log.device) || this.#isExempt(log)) return Infinity
    return standing.endOf(log.incarnation)?.seq ?? 0
  }

  /** As `endOf`, for the local index of a log. */
  endAt(inc: number): number {
    return this.endOf({ incarnation: this.#log.incarnationId(inc), device: this.#log.deviceOf(inc) })
  }

  /** Whether a removal names this device. Others lose their membership by not being listed. */
  isNamed(device: Buffer): boolean {
    return this.#membership.records.some(({ removed }) => removed.some(({ key }) => key.equals(device)))
  }

  /** Whether this device has entries of a removed device that do not count. */
  get hasRejected(): boolean {
    return this.#rejectedLogs().length > 0
  }

  /**
   * Whether to accept entries of a removed device that do not count. Devices with rejected entries go on syncing with each
   * other until they can resync. A remover accepts none of its own target, or no device might be left to resync from.
   */
  mayExceedEnd(device: Buffer): boolean {
    return this.hasRejected && !this.#membership.hasRemoved(device)
  }

  hasRejectedBesides(device: Buffer | undefined): boolean {
    return this.#rejectedLogs().some((inc) => !device?.equals(this.#log.deviceOf(inc)))
  }

  /**
   * Two devices that remove others at the same time may each have taken late entries from the other's target. Neither can
   * then resync from the other, so the one with the smaller key accepts what it has. `hasRejected` tells whether a device
   * is connected and has rejected entries too.
   */
  endDeadlock(self: Buffer, hasRejected: (device: Buffer) => boolean): void {
    const membership = this.#membership
    const removers = this.#rejectedLogs().map((inc) => membership.standing.removalOf(this.#log.deviceOf(inc))?.author)
    if (
      removers.length === 0 ||
      !membership.records.some(({ author, removed }) => removed.length > 0 && author.equals(self))
    )
      return
    if (removers.every((remover) => remover && hasRejected(remover) && Buffer.compare(self, remover) < 0))
      membership.change({ ends: this.heads() })
  }

  #rejectedLogs(): number[] {
    if (!this.#membership.digest) return []
    const isRejected = ([inc, seq]: [number, number]): boolean => {
      const end = this.endAt(inc)
      if (end === 0 || seq !== end) return seq > end
      return !this.#log.head(inc).hash.equals(this.#membership.standing.endOf(this.#log.incarnationId(inc))!.hash)
    }
    return [...this.#log.heads()].filter(isRejected).map(([inc]) => inc)
  }

  /** The ends that a removal on this device states. They cover all logs, because another device may be removing a writer too. */
  heads(): LogEnd[] {
    return [...this.#log.heads()]
      .filter(([, seq]) => seq > 0)
      .map(([inc, seq]) => ({ incarnation: this.#log.incarnationId(inc), seq, hash: this.#log.head(inc).hash }))
  }
}
