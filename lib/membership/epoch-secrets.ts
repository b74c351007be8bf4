/** How the secrets of epochs travel in membership records, and which epoch is safe to use. */
import { Epoch } from '../keys/epochs.js'
import { openRandom, sealRandom } from '../seal/random-nonce.js'
import { openBox, sealBox, type KeyPair } from '../keys/key-pairs.js'
import { NO_BYTES, type CarriedEpoch, type Grant, type Member, type MembershipRecord } from './record.js'
import { hex, type Standing } from './standing.js'

/** `binding` is that of the record which will have the grant. */
export function grant(member: Member, epoch: Epoch, binding = NO_BYTES): Grant {
  const secret = member.role === 'storage' ? epoch.storageSecret : epoch.readSecret!
  const plain = Buffer.alloc(secret.length + binding.length, secret)
  binding.copy(plain, secret.length)
  return { ...member, box: sealBox(plain, member.key) }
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
  for (const { epoch, grants, binding } of records) {
    for (const { key, role, box } of grants) {
      const identity = held.has(hex(epoch)) ? undefined : identities.find(({ publicKey }) => publicKey.equals(key))
      if (identity) keep(epoch, openBox(box, identity, binding), role !== 'storage')
    }
  }
  const carries = carriesIn(records)
  // The iteration includes the epochs that it adds.
  for (const epoch of held.values()) {
    for (const carried of carries.get(hex(epoch.id)) ?? [])
      if (!held.has(hex(carried.id))) keep(carried.id, openCarried(carried, epoch, canRead), canRead)
  }
}

function openCarried(
  { id, storageSecret, readSecret }: CarriedEpoch,
  epoch: Epoch,
  isReadSecret: boolean,
): Buffer | undefined {
  try {
    return isReadSecret
      ? openRandom(epoch.key('carriedRead'), readSecret, id)
      : openRandom(epoch.key('carriedStorage'), storageSecret, id)
  } catch {
    return undefined
  }
}

/** The epochs that each epoch carries, by its id in hex. */
type Carries = ReadonlyMap<string, readonly CarriedEpoch[]>

function carriesIn(records: readonly MembershipRecord[]): Carries {
  const carries = new Map<string, CarriedEpoch[]>()
  for (const { epoch, carried } of records)
    if (carried.length > 0) carries.set(hex(epoch), carried.concat(carries.get(hex(epoch)) ?? []))
  return carries
}

/** The ids of the epochs that the records claim a holder of the epochs `from` can open, including those. */
function claimedReach(carries: Carries, from: readonly string[]): Set<string> {
  const ids = new Set(from)
  for (const id of ids) for (const next of carries.get(id) ?? []) ids.add(hex(next.id))
  return ids
}

/** Tells a full device which of its epochs the holder of some others can open. It verifies what the records carry. */
export class Reach {
  readonly #carries: Carries
  readonly #held: ReadonlyMap<string, Epoch>
  readonly #ids = new Set<string>()

  constructor(counting: readonly MembershipRecord[], held: ReadonlyMap<string, Epoch>) {
    this.#carries = carriesIn(counting)
    this.#held = held
  }

  has(id: Buffer): boolean {
    return this.#ids.has(hex(id))
  }

  add(start: Epoch): this {
    const found = new Set([start])
    for (const epoch of found) {
      this.#ids.add(hex(epoch.id))
      for (const carried of this.#carries.get(hex(epoch.id)) ?? []) {
        const next = this.has(carried.id) ? undefined : this.#held.get(hex(carried.id))
        const isTrue =
          next &&
          openCarried(carried, epoch, true)?.equals(next.readSecret!) &&
          openCarried(carried, epoch, false)?.equals(next.storageSecret)
        if (isTrue) found.add(next)
      }
    }
    return this
  }
}

/** The ids of the epochs in which no new data may be sealed: rule 5 of docs/internals/removal.md. */
export function unsafeEpochs(
  counting: readonly MembershipRecord[],
  voided: readonly MembershipRecord[],
  standing: Standing,
): Set<string> {
  const all = [...counting, ...voided]
  const isUpgraded = all.some(({ version }) => version > 1)
  const leaks = all.filter(
    ({ author, grants, version }) =>
      (isUpgraded && version === 1) || !standing.includes(author) || grants.some(({ key }) => !standing.includes(key)),
  )
  const ids = [...leaks, ...missingRemovals(counting)].map(({ epoch }) => hex(epoch))
  return claimedReach(carriesIn(all), ids)
}

/** The records that have not seen all removals. */
function missingRemovals(records: readonly MembershipRecord[]): MembershipRecord[] {
  // Each removal has one bit. Copies of a record share it.
  const bits = new Map<string, bigint>()
  const seen = new Map<string, bigint>()
  for (const { id, fieldsHash, parents, removed } of records) {
    if (removed.length > 0 && !bits.has(fieldsHash)) bits.set(fieldsHash, 1n << BigInt(bits.size))
    seen.set(
      id,
      parents.reduce((mask, parent) => mask | seen.get(hex(parent))!, bits.get(fieldsHash) ?? 0n),
    )
  }
  return records.filter(({ id }) => seen.get(id) !== (1n << BigInt(bits.size)) - 1n)
}

/** Of the `epochs` that the records name, the one that leads to the most others. All devices prefer the same one. */
export function preferredEpoch(counting: readonly MembershipRecord[], epochs: readonly Epoch[]): Epoch | undefined {
  const carries = carriesIn(counting)
  const named = new Set(counting.map(({ epoch }) => hex(epoch)))
  return epochs
    .filter(({ id }) => named.has(hex(id)))
    .map((epoch) => ({ epoch, reach: claimedReach(carries, [hex(epoch.id)]).size }))
    .sort((a, b) => b.reach - a.reach || Buffer.compare(a.epoch.id, b.epoch.id))
    .at(0)?.epoch
}

/** An epoch that `device` has begun in a void record, and has given to nobody else. */
export function privateEpoch(
  counting: readonly MembershipRecord[],
  voided: readonly MembershipRecord[],
  held: readonly Epoch[],
  device: Buffer,
): Epoch | undefined {
  const isOwn = ({ author, grants }: MembershipRecord): boolean =>
    author.equals(device) && grants.every(({ key }) => key.equals(device))
  const shared = [...counting, ...voided.filter((record) => !isOwn(record))].map(({ epoch }) => hex(epoch))
  const reached = claimedReach(carriesIn([...counting, ...voided]), shared)
  return held.find(({ id }) => !reached.has(hex(id)))
}
