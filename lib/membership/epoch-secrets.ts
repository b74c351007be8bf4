/** How the secrets of epochs travel in membership records, and which epoch is safe to use. */
import { Epoch } from '../keys/epochs.js'
import { openRandom, sealRandom } from '../seal/random-nonce.js'
import { openBox, sealBox, type KeyPair } from './identities.js'
import type { CarriedEpoch, Grant, Member, MembershipRecord } from './record.js'
import { hex, type Standing } from './standing.js'

export function grant(member: Member, epoch: Epoch): Grant {
  return { ...member, box: sealBox(member.role === 'storage' ? epoch.storageSecret : epoch.readSecret!, member.key) }
}

/** Seals the secrets of `earlier` so that every holder of `epoch` can open them. */
export function carry(earlier: Epoch, epoch: Epoch): CarriedEpoch {
  return {
    id: earlier.id,
    storageSecret: sealRandom(epoch.key('carriedStorage'), earlier.storageSecret, earlier.id),
    readSecret: sealRandom(epoch.key('carriedRead'), earlier.readSecret!, earlier.id),
  }
}

/** Adds to `held` every epoch whose secret these identities can get from the records. */
export function openEpochs(
  held: Map<string, Epoch>,
  records: readonly MembershipRecord[],
  identities: readonly KeyPair[],
  canRead: boolean,
): void {
  const keep = (id: Buffer, secret: Buffer | undefined, isReadSecret: boolean): void => {
    if (secret?.length !== 32 || (canRead && !isReadSecret)) return
    const epoch = isReadSecret ? Epoch.fromReadSecret(secret) : Epoch.fromStorageSecret(secret)
    if (epoch.id.equals(id)) held.set(hex(id), canRead ? epoch : Epoch.fromStorageSecret(epoch.storageSecret))
  }
  for (const { epoch, grants } of records) {
    for (const { key, role, box } of grants) {
      const identity = held.has(hex(epoch)) ? undefined : identities.find(({ publicKey }) => publicKey.equals(key))
      if (identity) keep(epoch, openBox(box, identity), role !== 'storage')
    }
  }
  // The iteration includes the epochs that it adds.
  for (const epoch of held.values()) {
    for (const carried of records.flatMap((record) => (record.epoch.equals(epoch.id) ? record.carried : [])))
      if (!held.has(hex(carried.id))) keep(carried.id, openCarried(carried, epoch), canRead)
  }
}

function openCarried({ id, storageSecret, readSecret }: CarriedEpoch, epoch: Epoch): Buffer | undefined {
  try {
    return epoch.readSecret
      ? openRandom(epoch.key('carriedRead'), readSecret, id)
      : openRandom(epoch.key('carriedStorage'), storageSecret, id)
  } catch {
    return undefined
  }
}

/** The ids, in hex, of the epochs that a holder of the epochs `from` can open, including those. */
export function reachable(records: readonly MembershipRecord[], from: readonly Buffer[]): Set<string> {
  const carried = new Map<string, string[]>()
  for (const record of records)
    carried.set(hex(record.epoch), [
      ...(carried.get(hex(record.epoch)) ?? []),
      ...record.carried.map(({ id }) => hex(id)),
    ])
  const ids = new Set(from.map(hex))
  for (const id of ids) for (const next of carried.get(id) ?? []) ids.add(next)
  return ids
}

/**
 * The held epoch in which to seal new data: one that no removed member has chosen or been given. Devices prefer the same
 * one of several. After two concurrent removals there is none until a full device begins one.
 */
export function safeEpoch(
  counting: readonly MembershipRecord[],
  standing: Standing,
  held: ReadonlyMap<string, Epoch>,
): Epoch | undefined {
  const leaks = counting.filter(
    ({ author, grants }) => !standing.includes(author) || grants.some(({ key }) => !standing.includes(key)),
  )
  const exposed = reachable(
    counting,
    leaks.map(({ epoch }) => epoch),
  )
  const candidates = [...new Set(counting.map(({ epoch }) => hex(epoch)))]
    .filter((id) => held.has(id) && !exposed.has(id))
    .map((id) => ({ id, reach: reachable(counting, [held.get(id)!.id]).size }))
  const [best] = candidates.sort((a, b) => b.reach - a.reach || (a.id < b.id ? -1 : 1))
  return best && held.get(best.id)
}
