/**
 * The rules that decide which membership records count, and who is a member according to them. They are pure functions
 * of the records. docs/internals/removal.md gives the reasons.
 */
import { ROLES, type LogEnd, type Member, type MembershipRecord } from './record.js'

export const hex = (key: Buffer): string => key.toString('hex')

/** The members of a drive, as determined by a set of membership records. */
export class Standing {
  readonly #members = new Map<string, Member>()
  readonly #listed = new Map<string, Member>()
  readonly #removals = new Map<string, MembershipRecord>()
  readonly #ends = new Map<string, LogEnd>()
  /** Whether the drive's original full key is still valid. Until it is removed, its certificates make members. */
  readonly isOpen: boolean

  constructor(records: readonly MembershipRecord[], driveId: Buffer) {
    for (const record of records) {
      for (const { box: _box, ...member } of record.grants) {
        const known = this.#listed.get(hex(member.key))
        if (!known || (known.kind === 'certified' && member.kind !== 'certified'))
          this.#listed.set(hex(member.key), member)
      }
      for (const { key } of record.removed) this.#removals.set(hex(key), record)
      for (const end of record.ends) {
        const known = this.endOf(end.incarnation)
        if (!known || (end.seq - known.seq || Buffer.compare(end.hash, known.hash)) > 0)
          this.#ends.set(hex(end.incarnation), end)
      }
    }
    // A stolen device can issue certificates, so only those count that its remover had seen.
    const closing = records.filter(({ removed }) => removed.some(({ key }) => key.equals(driveId)))
    for (const record of closing) {
      const kept = new Set(record.grants.map(({ key }) => hex(key)))
      for (const [key, { kind }] of this.#listed)
        if (kind === 'certified' && !kept.has(key) && !this.#removals.has(key)) this.#removals.set(key, record)
    }
    for (const [key, member] of this.#listed) if (!this.#removals.has(key)) this.#members.set(key, member)
    this.isOpen = closing.length === 0
  }

  /** The members that the records list. While the drive is open, devices with a certificate are members too. */
  get members(): Member[] {
    return [...this.#members.values()]
  }

  member(key: Buffer): Member | undefined {
    return this.#members.get(hex(key))
  }

  /** A present or former member. */
  listed(key: Buffer): Member | undefined {
    return this.#listed.get(hex(key))
  }

  /** The record that has removed a member. */
  removalOf(key: Buffer): MembershipRecord | undefined {
    return this.#removals.get(hex(key))
  }

  /** Whether a certificate of this device counts. */
  includes(key: Buffer): boolean {
    return this.#members.has(hex(key)) || (this.isOpen && !this.#removals.has(hex(key)))
  }

  mayAuthor(key: Buffer): boolean {
    return this.includes(key) && (this.isOpen || this.member(key)!.role === 'full')
  }

  /** The last entry that counts of a log whose device is no longer a member. Undefined if none does. */
  endOf(incarnation: Buffer): LogEnd | undefined {
    return this.#ends.get(hex(incarnation))
  }
}

/**
 * Adds the `offered` records to those that count. Both lists, and the result, have parents before their children.
 *
 * A record is accepted if its parents count and its author is a full member. So of two members that remove each other,
 * the one whose record arrives first stays. An accepted record voids the records that it had not seen and whose authors
 * it removes, and everything that is built on them.
 */
export function mergeRecords(
  counting: readonly MembershipRecord[],
  offered: readonly MembershipRecord[],
  driveId: Buffer,
): MembershipRecord[] {
  let result = [...counting]
  let standing = new Standing(result, driveId)
  let ids = new Set(result.map(({ id }) => id))
  const waiting = new Set(offered.filter(({ id }) => !ids.has(id)))
  // Voiding a record can make the author of another one a member again.
  for (let size = Infinity; waiting.size < size;) {
    size = waiting.size
    for (const record of waiting) {
      const isAccepted = record.parents.every((parent) => ids.has(hex(parent))) && standing.mayAuthor(record.author)
      if (ids.has(record.id) || !isAccepted) continue
      waiting.delete(record)
      result = [...survivors(result, record, driveId), record]
      standing = new Standing(result, driveId)
      ids = new Set(result.map(({ id }) => id))
    }
  }
  return result
}

function survivors(records: MembershipRecord[], record: MembershipRecord, driveId: Buffer): MembershipRecord[] {
  if (record.removed.length === 0) return records
  const seen = new Set(ancestors(records, record))
  return without(records, (other) => {
    if (seen.has(other)) return false
    const known = new Set([...ancestors(records, other), ...seen, record])
    return !new Standing([...known], driveId).mayAuthor(other.author)
  })
}

/** The records on which `record` is built, in their order. */
export function ancestors(records: readonly MembershipRecord[], record: MembershipRecord): MembershipRecord[] {
  const ids = new Set(record.parents.map(hex))
  for (let i = records.length - 1; i >= 0; i--)
    if (ids.has(records[i].id)) for (const parent of records[i].parents) ids.add(hex(parent))
  return records.filter(({ id }) => ids.has(id))
}

/** Drops the records that `isVoid` selects, and those that are built on them. */
export function without(
  records: readonly MembershipRecord[],
  isVoid: (record: MembershipRecord) => boolean,
): MembershipRecord[] {
  const dropped = new Set<string>()
  for (const record of records)
    if (record.parents.some((parent) => dropped.has(hex(parent))) || isVoid(record)) dropped.add(record.id)
  return records.filter(({ id }) => !dropped.has(id))
}

/** The ids of the records that no other is built on. */
export function heads(records: readonly MembershipRecord[]): Buffer[] {
  const parents = new Set(records.flatMap((record) => record.parents.map(hex)))
  return records.filter(({ id }) => !parents.has(id)).map(({ id }) => Buffer.from(id, 'hex'))
}

/**
 * The members that must go with `targets`, starting with those: every member whose secret key one of them has. Each has
 * the original keys up to its role. A device that no invitation has enrolled may have joined with any key of its role.
 */
export function withKnown(
  targets: readonly Member[],
  members: readonly Member[],
  originals: readonly Member[],
): Member[] {
  const removed = new Map(targets.map((target) => [hex(target.key), target]))
  for (const { role, kind, knows } of removed.values()) {
    const isKnown = (member: Member): boolean =>
      knows.some((key) => key.equals(member.key)) ||
      (ROLES.indexOf(member.role) <= ROLES.indexOf(role) &&
        (originals.some(({ key }) => key.equals(member.key)) ||
          (member.kind === 'key' && kind === 'certified' && role !== 'full')))
    for (const member of members)
      if (!removed.has(hex(member.key)) && isKnown(member)) removed.set(hex(member.key), member)
  }
  return [...removed.values()]
}
