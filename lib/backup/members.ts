/**
 * The drive's membership records in a target. After a removal, a key opens the sets only through them. They are sealed
 * in the first epoch, so that every key of the drive can read them.
 */
import { fail, isDfsError } from '../errors.js'
import { MAX_MEMBERSHIP_BYTES, MAX_MEMBERSHIP_RECORDS } from '../limits.js'
import type { Membership } from '../membership/membership.js'
import { SEALS_PRIVATELY } from '../membership/membership-status.js'
import { recordId } from '../membership/record.js'
import type { StoredObject } from '../store/backends/backend.js'
import { Reader, Writer } from '../util/codec.js'
import { newMembersName, type Inventory } from './layout.js'
import type { Target } from './target.js'

/**
 * Stores the records unless the target has them. `mayDelete`: the objects that they replace are deleted, and so are the
 * unreadable ones that a check has reported as `damaged`.
 */
export async function writeMembers(
  target: Target,
  { members }: Inventory,
  { digest, records, sealsPrivately }: Membership,
  mayDelete: boolean,
  damaged: ReadonlySet<string>,
): Promise<void> {
  if (!digest) return
  if (sealsPrivately) throw fail('EBUSY', SEALS_PRIVATELY)
  const isCurrent = ({ name }: StoredObject): boolean => name.includes(digest.toString('hex'))
  let stored: StoredObject | undefined
  for (const object of members.filter(isCurrent)) if (await recordsIn(target, object)) stored = object
  if (!stored) {
    const w = new Writer()
    w.uint(records.length)
    for (const { bytes } of records) w.bytes(bytes)
    const name = newMembersName(digest)
    await target.put(name, target.seal(name, w.take(), { isInFirstEpoch: true }))
  }
  if (!mayDelete) return
  const ids = new Set(records.map(({ id }) => id))
  for (const older of members.filter((object) => object !== stored)) {
    const found = await recordsIn(target, older)
    // A record that no longer counts may still be a key's only way to an older set, and a read may fail only once.
    const isUseless = found?.every((bytes) => ids.has(recordId(bytes))) ?? (isCurrent(older) || damaged.has(older.name))
    if (isUseless) await target.remove(older.name)
  }
}

/**
 * Merges the records of a target into those of a new store. Throws KEY_INVALID if they do not know its key: they then
 * lack a removal too, and a removed device could have forged the sets.
 */
export async function readMembers(target: Target, { members }: Inventory, membership: Membership): Promise<void> {
  // The largest comes first: it is the newest, and so decides between members that have removed each other.
  for (const object of [...members].sort((a, b) => b.bytes - a.bytes))
    membership.merge((await recordsIn(target, object)) ?? [])
  if (membership.isAwaited)
    throw fail('KEY_INVALID', `the backup in ${target.shown} has not run since this key was issued; use an older key`)
}

/** Undefined if the object is damaged. */
export async function recordsIn(target: Target, object: StoredObject): Promise<Buffer[] | undefined> {
  const plain = object.bytes <= 2 * MAX_MEMBERSHIP_BYTES ? await target.readRecord(object) : undefined
  if (!plain) return undefined
  try {
    const r = new Reader(plain)
    return Array.from({ length: r.count(MAX_MEMBERSHIP_RECORDS) }, () => r.bytes(MAX_MEMBERSHIP_BYTES))
  } catch (error) {
    if (isDfsError(error)) return undefined
    throw error
  }
}
