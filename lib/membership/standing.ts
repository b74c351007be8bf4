/** Who is a member according to a set of membership records. docs/internals/removal.md gives the reasons. */
import { ROLES, type LogEnd, type Member, type MembershipRecord } from './record.js'

export const hex = (key: Buffer): string => key.toString('hex')

interface Listing {
  member: Member
  /** Of several listings of a key, the one with the highest rank counts, and then the weakest. */
  rank: number
}

/** More than the length of any chain of records. */
const RANK_STEP = 1e6

/** The result does not depend on the order of concurrent records. */
export class Standing {
  readonly #driveId: Buffer
  readonly #records: MembershipRecord[] = []
  readonly #depths = new Map<string, number>()
  readonly #listings = new Map<string, Listing>()
  readonly #removals = new Map<string, MembershipRecord>()
  /** The records that have removed the original full key, and whom they list. */
  readonly #closings: { record: MembershipRecord; kept: Set<string> }[] = []
  #ends: Map<string, LogEnd> | undefined
  #generation = 0

  constructor(records: readonly MembershipRecord[], driveId: Buffer) {
    this.#driveId = driveId
    for (const record of records) this.add(record)
  }

  /** Its parents must have been added. */
  add(record: MembershipRecord): void {
    const { id, parents, grants, removed, version } = record
    const depth = 1 + parents.reduce((most, parent) => Math.max(most, this.#depths.get(hex(parent)) ?? 0), 0)
    this.#records.push(record)
    this.#depths.set(id, depth)
    this.#ends = undefined
    this.#generation = Math.max(this.#generation, record.generation)
    const isConfirmed = version > 1 && removed.length > 0
    for (const member of grants) {
      // The latest list that a user has confirmed counts, or else the first enrollment.
      const rank = isConfirmed ? depth : -depth - (member.kind === 'certified' ? RANK_STEP : 0)
      const known = this.#listings.get(hex(member.key))
      if (!known || rank > known.rank || (rank === known.rank && isWeaker(member, known.member)))
        this.#listings.set(hex(member.key), { member, rank })
    }
    for (const { key } of removed)
      if (version >= (this.#removals.get(hex(key))?.version ?? 0)) this.#removals.set(hex(key), record)
    if (removed.some(({ key }) => key.equals(this.#driveId)))
      this.#closings[version > 1 ? 'unshift' : 'push']({ record, kept: new Set(grants.map(({ key }) => hex(key))) })
  }

  has(id: string): boolean {
    return this.#depths.has(id)
  }

  /** That of the latest checkpoint, or 0. */
  get generation(): number {
    return this.#generation
  }

  /** Whether the parents of a record count, its author is a full member, and no checkpoint has taken its place. */
  accepts({ parents, author, generation }: MembershipRecord): boolean {
    if (parents.length === 0 && generation < this.#generation) return false
    return this.mayAuthor(author) && parents.every((parent) => this.has(hex(parent)))
  }

  /** Whether the drive's original full key is still valid. Until it is removed, its certificates make members. */
  get isOpen(): boolean {
    return this.#closings.length === 0
  }

  /** The members that the records list. While the drive is open, devices with a certificate are members too. */
  get members(): Member[] {
    return [...this.#listings.values()].map(({ member }) => member).filter(({ key }) => !this.removalOf(key))
  }

  member(key: Buffer): Member | undefined {
    return this.removalOf(key) ? undefined : this.listed(key)
  }

  /** A present or former member. */
  listed(key: Buffer): Member | undefined {
    return this.#listings.get(hex(key))?.member
  }

  /** The record that has removed a member. */
  removalOf(key: Buffer): MembershipRecord | undefined {
    const id = hex(key)
    const removal = this.#removals.get(id)
    if (removal || this.#listings.get(id)?.member.kind !== 'certified') return removal
    // A stolen device can issue certificates, so only those count that its remover had seen.
    return this.#closings.find(({ kept }) => !kept.has(id))?.record
  }

  /** Whether a certificate of this device counts. */
  includes(key: Buffer): boolean {
    return !this.removalOf(key) && (this.isOpen || this.#listings.has(hex(key)))
  }

  mayAuthor(key: Buffer): boolean {
    return this.includes(key) && (this.isOpen || this.listed(key)!.role === 'full')
  }

  /** The last entry that counts of a log whose device is no longer a member. Undefined if none does. */
  endOf(incarnation: Buffer): LogEnd | undefined {
    return (this.#ends ??= this.#statedEnds()).get(hex(incarnation))
  }

  get ends(): LogEnd[] {
    return [...(this.#ends ??= this.#statedEnds()).values()]
  }

  #statedEnds(): Map<string, LogEnd> {
    const ends = new Map<string, LogEnd>()
    for (const { author, ends: stated } of this.#records) {
      // A thief could state an end far in the future of its own log.
      if (!this.includes(author) && (this.removalOf(author) ?? this.#closings[0].record).version > 1) continue
      for (const end of stated) {
        const known = ends.get(hex(end.incarnation))
        if (!known || (end.seq - known.seq || Buffer.compare(end.hash, known.hash)) > 0)
          ends.set(hex(end.incarnation), end)
      }
    }
    return ends
  }
}

function isWeaker(a: Member, b: Member): boolean {
  return a.role === b.role ? a.kind < b.kind : ROLES.indexOf(a.role) < ROLES.indexOf(b.role)
}
