/**
 * The entries of the shared log that membership records name as key changes. A device that has not reached such an entry
 * would otherwise accept a continuation in the old epoch, which a removed device can build and a member that had not
 * heard of the removal can pass on.
 */
import { entryHash } from '../../log/entry.js'
import type { MembershipRecord } from '../../membership/record.js'
import { QUORUM_LOG } from './identity.js'

export class KeyChangeEntries {
  readonly #membership: { readonly records: readonly MembershipRecord[] }
  #records: readonly MembershipRecord[] | undefined
  #entries: { epoch: Buffer; seq: number; hash: Buffer }[] = []

  constructor(membership: { readonly records: readonly MembershipRecord[] }) {
    this.#membership = membership
  }

  /** Whether the records name another entry `seq` of this log. */
  contradict(incarnation: Buffer, seq: number, signed: Buffer): boolean {
    if (this.#records !== this.#membership.records) this.#read()
    const named = this.#entries.find((entry) => entry.seq === seq)
    return named !== undefined && incarnation.equals(QUORUM_LOG) && !named.hash.equals(entryHash(signed))
  }

  #read(): void {
    this.#records = this.#membership.records
    this.#entries = []
    for (const { epoch, ends } of this.#records) {
      const end = ends.find(({ incarnation }) => incarnation.equals(QUORUM_LOG))
      if (!end) continue
      // A forced move can give up a key change, which is then made again.
      this.#entries = this.#entries.filter((earlier) => earlier.seq < end.seq && !earlier.epoch.equals(epoch))
      this.#entries.push({ epoch, seq: end.seq, hash: end.hash })
    }
  }
}
