/**
 * Decides which membership records count: rules 1 and 2 of docs/internals/removal.md. All lists of records have parents
 * before their children.
 */
import { MAX_MEMBERSHIP_BYTES, MAX_MEMBERSHIP_RECORDS } from '../limits.js'
import type { MembershipRecord } from './record.js'
import { hex, Standing } from './standing.js'

type Records = readonly MembershipRecord[]

/** Adds the `offered` records to those that count. `isGenuine` is asked only about records that would be accepted. */
export function mergeRecords(
  counting: Records,
  offered: Records,
  driveId: Buffer,
  isGenuine: (record: MembershipRecord) => boolean = () => true,
): MembershipRecord[] {
  let result = [...counting]
  let standing = new Standing(result, driveId)
  const waiting = new Set(offered.filter(({ id }) => !standing.has(id)))
  // Voiding a record can make the author of another one a member again.
  for (let size = Infinity; waiting.size < size;) {
    size = waiting.size
    for (const record of waiting) {
      if (standing.has(record.id) || !standing.accepts(record)) continue
      waiting.delete(record)
      if (!isGenuine(record)) continue
      const seen = record.removed.length > 0 ? ancestors(result, [record]) : result
      if (seen.length === result.length) standing.add(record)
      else {
        standing = new Standing([...seen, record], driveId)
        for (const other of result) if (!standing.has(other.id) && standing.accepts(other)) standing.add(other)
        result = result.filter(({ id }) => standing.has(id))
      }
      result.push(record)
    }
  }
  return result
}

/** The records on which `children` are built. */
export function ancestors(records: Records, children: Records): MembershipRecord[] {
  const ids = parentsOf(children)
  for (let i = records.length - 1; i >= 0; i--)
    if (ids.has(records[i].id)) for (const parent of records[i].parents) ids.add(hex(parent))
  return records.filter(({ id }) => ids.has(id))
}

/** Like `ancestors`, for records in any order. Undefined if one is missing. */
export function lineage(records: Records, children: Records): MembershipRecord[] | undefined {
  const byId = new Map(records.map((record) => [record.id, record]))
  const ids = parentsOf(children)
  for (const id of ids) for (const parent of byId.get(id)?.parents ?? []) ids.add(hex(parent))
  return [...ids].every((id) => byId.has(id)) ? records.filter(({ id }) => ids.has(id)) : undefined
}

/** The records that no other is built on. */
export function heads(records: Records): MembershipRecord[] {
  const parents = parentsOf(records)
  return records.filter(({ id }) => !parents.has(id))
}

/**
 * Drops the offered records that differ from another record only in their signatures, unless a record that `isByMember`
 * selects is built on them. Every removed full device can make such copies of version 1.
 */
export function withoutNewCopies(
  counting: Records,
  offered: Records,
  isByMember: (record: MembershipRecord) => boolean,
): Records {
  const ids = new Set(counting.map(({ id }) => id))
  const fresh = offered.filter(({ id }) => !ids.has(id))
  const known = new Set(counting.map(({ fieldsHash }) => fieldsHash))
  const originals = fresh.filter(({ fieldsHash }) => !known.has(fieldsHash) && known.add(fieldsHash))
  if (originals.length === fresh.length) return fresh
  const kept = new Set([...originals, ...ancestors(fresh, originals.filter(isByMember))])
  return fresh.filter((record) => kept.has(record))
}

/** Drops the counting copies on which nothing else is built. Of equal records, one always stays. */
export function withoutUnusedCopies(records: Records): Records {
  const latest = heads(records).sort((a, b) => (a.id < b.id ? -1 : 1))
  const known = new Set(ancestors(records, latest).map(({ fieldsHash }) => fieldsHash))
  const copies = new Set(latest.filter(({ fieldsHash }) => known.has(fieldsHash) || !known.add(fieldsHash)))
  return records.filter((record) => !copies.has(record))
}

/** Whether the records take at most this share of the limits. */
export function fits(records: readonly { bytes: Buffer }[], share = 1): boolean {
  const bytes = records.reduce((sum, record) => sum + record.bytes.length, 0)
  return records.length <= MAX_MEMBERSHIP_RECORDS * share && bytes <= MAX_MEMBERSHIP_BYTES * share
}

function parentsOf(records: Records): Set<string> {
  return new Set(records.flatMap(({ parents }) => parents.map(hex)))
}
