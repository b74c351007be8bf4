/** A thief with the keys of a stolen full device, who signs any record and reuses any bytes that it has heard. */
import { createHash, randomBytes } from 'node:crypto'
import { ed25519 } from '@noble/curves/ed25519.js'
import type { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice, type Device } from '../../lib/keys/device.js'
import { Epoch } from '../../lib/keys/epochs.js'
import { carry, grant, openEpochs } from '../../lib/membership/epoch-secrets.js'
import { type KeyPair } from '../../lib/keys/key-pairs.js'
import { identitiesOf, originalKeys } from '../../lib/membership/identities.js'
import type { Membership } from '../../lib/membership/membership.js'
import { heads } from '../../lib/membership/merge-records.js'
import { generationMark, NO_BYTES, parseRecord, ROLES, signRecord } from '../../lib/membership/record.js'
import type { Grant, Member, MembershipRecord, RecordBody } from '../../lib/membership/record.js'

export type Victim = Pick<Membership, 'merge' | 'records' | 'members'>

export function listing(key: Buffer, more: Partial<Grant> = {}): Grant {
  return { key, role: 'full', kind: 'added', name: 'puppet', knows: [], box: NO_BYTES, ...more }
}

export class Thief {
  readonly identities: KeyPair[]
  readonly #heard = new Map<string, MembershipRecord>()
  readonly #held = new Map<string, Epoch>()
  readonly #keys: DriveKeys
  readonly #random: () => number

  constructor(keys: DriveKeys, device: Device, random = Math.random) {
    this.#keys = keys
    this.#random = random
    this.identities = identitiesOf(keys, device)
  }

  get key(): Buffer {
    return this.identities[0].publicKey
  }

  get heard(): MembershipRecord[] {
    return [...this.#heard.values()]
  }

  hear(records: readonly { bytes: Buffer }[]): void {
    for (const record of records.map(({ bytes }) => parseRecord(bytes)!)) this.#heard.set(record.id, record)
  }

  /** Exchanges records, as on a link. */
  offer(victim: Victim, records: readonly { bytes: Buffer }[]): void {
    victim.merge(
      records.map(({ bytes }) => bytes),
      { device: this.key },
    )
    this.hear(victim.records)
  }

  /** Whether it can decrypt data that is sealed in this epoch. */
  opens({ id }: Pick<Epoch, 'id'>): boolean {
    openEpochs(this.#held, this.heard, this.identities, true)
    return id.equals(this.#keys.epochs.first.id) || this.#held.has(id.toString('hex'))
  }

  newPuppet(): KeyPair {
    this.identities.push(createDevice())
    return this.identities.at(-1)!
  }

  /** Grants without a box get the secret of `epoch`. */
  sign(
    body: Partial<RecordBody>,
    after: readonly MembershipRecord[] = [],
    author = this.identities[0],
    epoch = Epoch.random(),
  ): MembershipRecord {
    this.#held.set(epoch.id.toString('hex'), epoch)
    const parents = heads(after).map(({ id }) => Buffer.from(id, 'hex'))
    const empty = { version: 2 as const, clockMs: 0, grants: [], removed: [], carried: [], ends: [] }
    const whole = { ...empty, parents, author: author.publicKey, epoch: epoch.id, ...body }
    return signRecord(whole, author.secretKey, this.#keys.authoritySecretKey!, (one, binding) =>
      one.box.length > 0 ? one.box : grant(one, epoch, binding).box,
    )
  }

  /** Records that list the thief, and repeat the boxes of `source` without its removals. */
  repeating(source: MembershipRecord, version: 1 | 2, after: readonly MembershipRecord[] = []): MembershipRecord[] {
    const first = this.sign({ version, grants: [listing(this.key)] }, after)
    return [first, this.sign({ version, epoch: source.epoch, grants: source.grants, carried: source.carried }, [first])]
  }

  /** The same record with another valid signature of the drive's authority (RFC 8032, with a random r). */
  resigned({ bytes }: MembershipRecord, nonce = randomBytes(64)): MembershipRecord {
    const { driveId, authoritySecretKey } = this.#keys
    const { Point, utils } = ed25519
    const numberOf = (little: Buffer): bigint => BigInt(`0x${Buffer.from(little).reverse().toString('hex')}`)
    const { scalar } = utils.getExtendedPublicKey(authoritySecretKey!.subarray(0, 32))
    const r = numberOf(nonce) % Point.Fn.ORDER
    const point = Point.BASE.multiply(r).toBytes()
    const hashed = [point, driveId, Buffer.from('dfs membership record 1\0'), driveId, bytes.subarray(0, -128)]
    const s = (r + numberOf(createHash('sha512').update(Buffer.concat(hashed)).digest()) * scalar) % Point.Fn.ORDER
    return parseRecord(
      Buffer.concat([bytes.subarray(0, -64), point, Buffer.from(s.toString(16).padStart(64, '0'), 'hex').reverse()]),
    )!
  }

  /** Offers random records. `mayRemove` selects the members that they may remove. */
  attack(victim: Victim, mayRemove: (member: Member) => boolean, versions: readonly (1 | 2)[] = [1, 2]): void {
    this.hear(victim.records)
    const version = this.#pick(versions)
    const after = victim.records.slice(
      0,
      this.#chance(0.7) ? undefined : Math.floor(this.#random() * victim.records.length),
    )
    const source = this.#heard.size > 0 ? this.#pick(this.heard.slice(this.#chance(0.5) ? -3 : 0)) : undefined
    const kind = source ? this.#pick(['repeat', 'repeat', 'replay', 'resign', 'forge', 'forge']) : 'forge'
    if (kind === 'repeat') this.offer(victim, this.repeating(source!, version, after))
    if (kind === 'replay') this.offer(victim, this.#some(this.heard, 0.7))
    if (kind === 'resign') this.offer(victim, [this.resigned(source!, Buffer.alloc(64, String(this.#random())))])
    if (kind === 'forge') this.offer(victim, [this.#forged(victim.members(), mayRemove, version, after)])
  }

  #forged(
    members: Member[],
    mayRemove: (member: Member) => boolean,
    version: 1 | 2,
    after: MembershipRecord[],
  ): MembershipRecord {
    const epoch = Epoch.random()
    const author = this.#chance(0.6) ? this.identities[0] : this.#pick(this.identities)
    const lie = (): Partial<Grant> => ({
      role: this.#pick(ROLES),
      kind: this.#pick(['certified', 'added', 'key'] as const),
      knows: this.#some(members, 0.3).map(({ key }) => key),
    })
    const puppet = listing(this.newPuppet().publicKey, this.#chance(0.5) ? lie() : {})
    const listed = this.#some([...members, ...originalKeys(this.#keys)], 0.8)
    const grants = [puppet, ...listed.map((one) => ({ ...one, box: NO_BYTES, ...(this.#chance(0.15) && lie()) }))]
    const carried = this.#some([...this.#held.values()].slice(-4), 0.5).map((other) =>
      carry(other, this.#chance(0.5) ? epoch : other),
    )
    const removed = this.#chance(0.3) ? this.#some(members.filter(mayRemove), 0.4) : []
    // Members repeat a superseded removal by another key of the thief, and the user cannot overrule that.
    const isByOther = (record: MembershipRecord): boolean =>
      !record.author.equals(author.publicKey) &&
      this.identities.some(({ publicKey }) => publicKey.equals(record.author))
    if (version === 2 && this.#chance(0.2) && !this.heard.some((one) => one.removed.length > 0 && isByOther(one))) {
      const mark = listing(generationMark(this.#pick([1, 2, 3, 2 ** 48])))
      const all = [puppet, ...members.map((one) => ({ ...one, box: NO_BYTES }))]
      return this.sign({ grants: all, carried, removed: [mark, ...removed] }, [], author, epoch)
    }
    return this.sign({ version, grants, carried, removed }, after, author, epoch)
  }

  #chance(share: number): boolean {
    return this.#random() < share
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)]
  }

  #some<T>(items: readonly T[], share: number): T[] {
    return items.filter(() => this.#chance(share))
  }
}
