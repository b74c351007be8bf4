/** Works out what changes when the user takes the side of a rival. */
import { withoutFutureGenerations } from './checkpoint.js'
import { fits, mergeRecords } from './merge-records.js'
import { readRecord, type Member, type MembershipRecord } from './record.js'
import { keysOf, membersIn, type Situation } from './removal-plan.js'
import type { Rival } from './rival-table.js'
import { hex, Standing } from './standing.js'

export interface Following {
  device: Buffer
  /** The records that count afterwards. */
  records: readonly MembershipRecord[]
  standing: Standing
  /** Whether one of this device's records is given up. A removal by a member that has nothing against the rival is repeated. */
  isOverruled: (record: MembershipRecord) => boolean
  leaving: Member[]
  /** The members afterwards that are none now. */
  entering: Member[]
}

/** `share` is how much of the limits the records of both sides may take together. */
export function planFollowing(
  { driveId, counting, originals, certified }: Situation,
  { device, offer }: Rival,
  { nowMs, share, canRepeat }: { nowMs: number; share: number; canRepeat: boolean },
): Following {
  const before = new Standing(counting, driveId)
  const genuine = offer.flatMap((bytes) => readRecord(bytes, driveId) ?? [])
  const theirs = mergeRecords([], withoutFutureGenerations(genuine, nowMs), driveId)
  // A later checkpoint of this side would take the place of all that the user wants to follow.
  const isNewer = before.generation > new Standing(theirs, driveId).generation
  const both = mergeRecords(theirs, isNewer ? [] : counting, driveId)
  const records = fits(both, share) ? both : theirs
  const standing = new Standing(records, driveId)
  const opponent = before.removalOf(device)?.author
  const isOverruled = ({ author, removed }: MembershipRecord): boolean =>
    removed.length === 0 ||
    keysOf(removed).has(hex(device)) ||
    !standing.mayAuthor(author) ||
    opponent?.equals(author) === true
  const repeated = counting.filter((record) => canRepeat && !standing.has(record.id) && !isOverruled(record))
  const stillRemoved = keysOf(repeated.flatMap(({ removed }) => removed))
  const [present, later] = [before, standing].map((one) => membersIn(one, () => [...originals, ...certified]))
  const [presentKeys, laterKeys] = [keysOf(present), keysOf(later)]
  return {
    device,
    records,
    standing,
    isOverruled,
    leaving: present.filter(({ key }) => !laterKeys.has(hex(key))),
    entering: later.filter(({ key }) => !presentKeys.has(hex(key)) && !stillRemoved.has(hex(key))),
  }
}
