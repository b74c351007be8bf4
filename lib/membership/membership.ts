/**
 * The membership records of a store, and the epochs that it holds through them. A drive has no records before its first
 * removal, and then everybody with one of its keys is admitted (docs/internals/removal.md).
 *
 * Invariant: a full device that is a member always has an epoch that no removed member knows. When a merge leaves it
 * without one, it signs another record before it returns.
 */
import type { Clock } from '../clock.js'
import { fail } from '../errors.js'
import { readCertificate } from '../keys/certificate.js'
import type { DriveKeys } from '../keys/derive.js'
import { deviceNameIn } from '../keys/device-name.js'
import { Epoch } from '../keys/epochs.js'
import { MAX_MEMBERSHIP_BYTES, MAX_MEMBERSHIP_RECORDS } from '../limits.js'
import type { Database } from '../store/index/database.js'
import { blake3 } from '../util/blake3.js'
import { BoundedMap } from '../util/bounded-map.js'
import { Signal } from '../util/signal.js'
import { carry, grant, openEpochs, reachable, safeEpoch } from './epoch-secrets.js'
import { identitiesOf, issuerOf, originalKeys, signPass, type KeyPair, type OwnDevice } from './identities.js'
import { Isolation } from './isolation.js'
import { loadRecords, saveRecords, type VoidRecord } from './record-table.js'
import { readRecord, recordId, signRecord, type LogEnd, type Member, type MembershipRecord } from './record.js'
import { ancestors, heads, hex, mergeRecords, Standing, withKnown, without } from './standing.js'
import { encodeZ32 } from '../keys/zbase32.js'

/** Devices of another side whose records are remembered, so that the user can follow one. */
const MAX_RIVALS = 16
/** A stolen device could generate a key whose id shares a shorter prefix. */
const MIN_FOLLOWED_CHARS = 12
/** The share of the limits that users' changes may take. The rest is for the records that devices must sign by themselves. */
const USER_SHARE = 0.8

export interface MembershipHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: OwnDevice
  readonly clock: Pick<Clock, 'nowMs'>
}

/** What a new record changes. */
export interface Change {
  added?: Member[]
  /** The members whose keys these have are removed too. */
  removed?: Member[]
  ends?: LogEnd[]
}

/** A device whose records contradict this device's: members have removed each other. */
export interface Rival {
  device: Buffer
  name: string
  records: MembershipRecord[]
}

export class Membership {
  readonly #p: MembershipHost
  #held = new Map<string, Epoch>()
  readonly #rivals = new BoundedMap<string, Rival>(MAX_RIVALS)
  #knownIdentities: KeyPair[] | undefined
  #counting: MembershipRecord[]
  #voided: VoidRecord[]
  #standing!: Standing
  #epoch: Epoch | undefined
  #digest: Buffer | undefined
  /** Emitted in the transaction that stores the change. */
  readonly changed = new Signal()
  readonly isolation: Isolation

  constructor(host: MembershipHost) {
    this.#p = host
    this.isolation = new Isolation(host.db, this, host.keys.canRead)
    const { counting, voided } = loadRecords(host.db, host.keys.driveId)
    this.#counting = counting
    this.#voided = voided
    this.#evaluate()
  }

  get standing(): Standing {
    return this.#standing
  }

  /** The records that count, parents first. */
  get records(): readonly MembershipRecord[] {
    return this.#counting
  }

  get voided(): readonly VoidRecord[] {
    return this.#voided
  }

  get rivals(): Rival[] {
    return [...this.#rivals.values()]
  }

  /** Identifies the records that count. Undefined before the first removal. */
  get digest(): Buffer | undefined {
    return this.#digest
  }

  /** Whether the store was set up with a key from after a removal, and does not have the records yet. */
  get isAwaited(): boolean {
    return this.#lacksAnchor(this.#held)
  }

  /** Whether this device has been removed, or has joined with a key that has been. */
  get isRemoved(): boolean {
    return this.#counting.length > 0 && !this.#actingIdentity()
  }

  /** The record that has removed this device or its key. */
  get ownRemoval(): MembershipRecord | undefined {
    if (!this.isRemoved) return undefined
    return this.#identities.map(({ publicKey }) => this.#standing.removalOf(publicKey)).find((record) => record)
  }

  /** Lets a device that no record lists connect on behalf of a key. */
  get pass(): Buffer | undefined {
    const { keys, device } = this.#p
    const identity = this.#actingIdentity()
    return identity && identity !== device ? signPass(identity, keys.driveId, device.publicKey) : undefined
  }

  /** Whether a device may sync with this one. */
  admits(device: Buffer, pass: Buffer | undefined): boolean {
    const issuer = this.#standing.member(device) ? device : issuerOf(pass, this.#p.keys.driveId, device)
    return issuer !== undefined && this.#standing.member(issuer) !== undefined && !this.#standing.removalOf(device)
  }

  /** All members, including those that no record lists yet. Only a full device knows all the original keys. */
  members(): Member[] {
    const standing = this.#standing
    const unlisted = standing.isOpen ? [...originalKeys(this.#p.keys), ...this.#certified()] : []
    return [...standing.members, ...unlisted.filter(({ key }) => standing.includes(key) && !standing.member(key))]
  }

  /** The members that a removal of `targets` removes, starting with those. */
  goingWith(targets: readonly Member[]): Member[] {
    return targets.length === 0 ? [] : withKnown(targets, this.members(), originalKeys(this.#p.keys))
  }

  /** Takes the records that count on another device. Returns false if one of them is invalid. */
  merge(offer: readonly Buffer[], from?: Omit<Rival, 'records'>): boolean {
    const { driveId, canRead } = this.#p.keys
    const known = new Map(this.#counting.map((record) => [record.id, record]))
    const records = offer.flatMap((bytes) => known.get(recordId(bytes)) ?? readRecord(bytes, driveId) ?? [])
    if (records.length < offer.length) return false
    const merged = mergeRecords(this.#counting, records, driveId)
    if (this.isAwaited) {
      const held = new Map<string, Epoch>()
      openEpochs(held, merged, this.#identities, canRead)
      if (this.#lacksAnchor(held)) return true
    }
    if (fits(merged)) this.#update(() => this.#replace(merged))
    if (from) this.#noteRival({ ...from, records })
    return true
  }

  /** Signs the records that are due. Call it when the store is opened and when a certificate has arrived. */
  reconcile(): void {
    this.#update(() => {})
  }

  /** Signs a record. Throws KEY_KIND unless this device is a full member, and ENOSPC at the limit of records. */
  change(change: Change): void {
    this.#update(() => {
      this.#overrule(change)
      if (!this.#author()) throw fail('KEY_KIND', this.#whyNotAuthor())
      if (!this.#sign(change, USER_SHARE)) throw fail('ENOSPC', 'the drive has reached its limit of membership changes')
      if (this.isRemoved)
        throw fail(
          'EINVAL',
          "that store is a copy of this one and has this device's key; remove both on another device",
        )
    })
  }

  /** Adopts the records of a rival in place of those that contradict them. `id` is the start of its id, as the status shows it. */
  follow(id: string): void {
    const [rival, ...others] = this.rivals.filter(({ device }) => encodeZ32(device).startsWith(id))
    if (!rival || others.length > 0 || id.length < MIN_FOLLOWED_CHARS)
      throw fail(
        'ENOENT',
        'no device with that id has a different list of members; dfs status shows the ids of those that do',
      )
    const theirs = this.#onSideOf(rival)
    const standing = new Standing(theirs, this.#p.keys.driveId)
    if (!this.#actingIdentity(standing))
      throw fail('EINVAL', `${rival.name} counts this device as removed; run dfs invite there to join again`)
    this.#update(() => this.#replace(theirs, 0))
  }

  /** Writes the records to another index, or again after a rollback. */
  saveTo(db: Database): void {
    saveRecords(db, { counting: this.#counting, voided: this.#voided })
  }

  get #identities(): KeyPair[] {
    return (this.#knownIdentities ??= identitiesOf(this.#p.keys, this.#p.device))
  }

  #lacksAnchor(held: ReadonlyMap<string, Epoch>): boolean {
    const { ticket } = this.#p.keys
    return ticket !== undefined && !held.has(hex(ticket.anchor))
  }

  /** The listed member as which this device takes part. */
  #actingIdentity(standing = this.#standing): KeyPair | undefined {
    if (standing.removalOf(this.#p.device.publicKey)) return undefined
    return this.#identities.find(({ publicKey }) => standing.member(publicKey))
  }

  #author(): KeyPair | undefined {
    if (!this.#p.keys.canWrite || this.isAwaited || this.isRemoved) return undefined
    return this.#identities.find(({ publicKey }) => this.#standing.mayAuthor(publicKey))
  }

  #whyNotAuthor(): string {
    return this.isRemoved
      ? 'this device has been removed from the drive'
      : 'changing the members of the drive requires a device with the full key'
  }

  /** The devices with a certificate. The quorum has one too, under a name that starts with NUL. */
  #certified(): Member[] {
    const { db, keys } = this.#p
    return (db.sql.prepare('SELECT certificate FROM device').pluck().all() as Buffer[])
      .flatMap((bytes) => readCertificate(bytes, keys.driveId) ?? [])
      .filter(({ name }) => !name.startsWith('\0'))
      .map(({ device, role, name }) => ({ key: device, role, kind: 'certified', name, knows: [] }))
  }

  #evaluate(): void {
    const { keys } = this.#p
    const all = [...this.#voided.map(({ record }) => record), ...this.#counting]
    this.#standing = new Standing(this.#counting, keys.driveId)
    if (all.length > 0) openEpochs(this.#held, all, this.#identities, keys.canRead)
    this.#epoch = safeEpoch(this.#counting, this.#standing, this.#held)
    const ids = this.#counting.map(({ id }) => id).sort()
    this.#digest = ids.length > 0 ? blake3(Buffer.from(ids.join(''), 'hex')) : undefined
    const others = [...this.#held.values()].filter((epoch) => epoch !== this.#epoch)
    keys.epochs.set(this.#epoch ? [...others, this.#epoch] : others)
  }

  /** Returns false if these are the records that count already. */
  #replace(counting: MembershipRecord[], sinceMs = Math.max(1, Math.floor(this.#p.clock.nowMs()))): boolean {
    const ids = new Set(counting.map(({ id }) => id))
    const dropped = this.#counting.filter(({ id }) => !ids.has(id))
    if (dropped.length === 0 && counting.length === this.#counting.length) return false
    this.#voided = [
      ...this.#voided.filter(({ record }) => !ids.has(record.id)),
      ...dropped.map((record) => ({ record, sinceMs })),
    ]
    this.#counting = counting
    this.#evaluate()
    return true
  }

  /**
   * Makes a change, signs the records that are then due, and stores the result. If that fails, nothing has changed:
   * data must never be sealed in an epoch that the index lacks.
   */
  #update(change: () => void): void {
    const [counting, voided, held] = [this.#counting, this.#voided, this.#held]
    try {
      this.#held = new Map(held)
      change()
      this.#signDue()
      if (this.#counting === counting && this.#voided === voided) return
      this.saveTo(this.#p.db)
    } catch (error) {
      this.#counting = counting
      this.#voided = voided
      this.#held = held
      this.#evaluate()
      throw error
    }
    for (const rival of this.rivals) this.#noteRival(rival)
    this.changed.emit()
  }

  #onSideOf({ records }: Rival): MembershipRecord[] {
    const { driveId } = this.#p.keys
    return mergeRecords(mergeRecords([], records, driveId), this.#counting, driveId)
  }

  #noteRival(rival: Rival): void {
    const ours = new Set(this.#counting.map(({ id }) => id))
    if (this.#onSideOf(rival).every(({ id }) => ours.has(id))) this.#rivals.delete(hex(rival.device))
    else this.#rivals.set(hex(rival.device), rival)
  }

  /**
   * Voids the latest records of the members that a change removes, as far as they prevent it. A stolen device may have
   * removed this one first, or have used up the room for records.
   */
  #overrule(change: Change): void {
    const theirs = this.#counting.filter(({ author }) => change.removed?.some(({ key }) => key.equals(author)))
    for (const record of theirs.reverse()) {
      if (this.#author() && fits([...this.#counting, this.#record(change)], USER_SHARE)) return
      this.#replace(without(this.#counting, (other) => other === record))
    }
  }

  #signDue(): void {
    if (this.#counting.length === 0 || !this.#author()) return
    for (const voided of this.#voided) {
      if (voided.sinceMs === 0 || !voided.record.author.equals(this.#p.device.publicKey)) continue
      this.#voided = this.#voided.map((one) => (one === voided ? { ...one, sinceMs: 0 } : one))
      const change = this.#undoneBy(voided.record)
      if (change.added.length + change.removed.length > 0) this.#sign(change)
    }
    const added = this.#ownEnrollment()
    if (
      added.length > 0 ||
      !this.#epoch ||
      this.#unserved(this.#epoch).length + this.#uncarried(this.#epoch).length > 0
    )
      this.#sign({ added })
  }

  /** The part of a voided record's changes that no other record has made. */
  #undoneBy(record: MembershipRecord): Required<Change> {
    const standing = this.#standing
    const earlier = ancestors([...this.#counting, ...this.#voided.map((voided) => voided.record)], record)
    const before = new Standing(earlier, this.#p.keys.driveId)
    const isNew = (key: Buffer): boolean => !before.listed(key) && !standing.listed(key) && !standing.removalOf(key)
    const removed = this.members().filter((member) => record.removed.some(({ key }) => key.equals(member.key)))
    return {
      added: record.grants.filter(({ key, kind }) => kind !== 'certified' && isNew(key)),
      removed,
      ends: removed.length > 0 ? record.ends : [],
    }
  }

  /** A device that has joined with a later key, or that is the copy of a member, enrolls itself. */
  #ownEnrollment(): Member[] {
    const { db, device } = this.#p
    if (this.#standing.includes(device.publicKey)) return []
    const knows = this.#identities.map(({ publicKey }) => publicKey).filter((key) => this.#standing.member(key))
    return [{ key: device.publicKey, role: 'full', kind: 'added', name: deviceNameIn(db), knows }]
  }

  /** The members that cannot open an epoch. A certified full device can open what the original full key is given. */
  #unserved(epoch: Epoch): Member[] {
    const granted = new Set(
      this.#counting.flatMap((record) =>
        record.epoch.equals(epoch.id) ? record.grants.map(({ key }) => hex(key)) : [],
      ),
    )
    const hasOriginal = granted.has(hex(this.#p.keys.driveId))
    return this.members().filter(
      ({ key, kind, role }) => !granted.has(hex(key)) && !(hasOriginal && kind === 'certified' && role === 'full'),
    )
  }

  /** The fewest held epochs that `epoch` must carry so that it leads to all of them. */
  #uncarried(epoch: Epoch): Epoch[] {
    const missing: Epoch[] = []
    let reached = reachable(this.#counting, [epoch.id])
    for (const other of [...this.#p.keys.epochs.later].reverse()) {
      if (reached.has(hex(other.id))) continue
      missing.push(other)
      reached = reachable(this.#counting, [epoch.id, ...missing.map(({ id }) => id)])
    }
    return missing
  }

  #record({ added = [], removed: targets = [], ends = [] }: Change): MembershipRecord {
    const { keys, clock } = this.#p
    const removed = this.goingWith(targets)
    const author = this.#author()!
    const epoch = (removed.length === 0 && this.#epoch) || Epoch.random()
    const staying = this.#unserved(epoch).filter(({ key }) => !removed.some((member) => member.key.equals(key)))
    const body = {
      parents: heads(this.#counting),
      author: author.publicKey,
      clockMs: Math.max(0, Math.floor(clock.nowMs())),
      epoch: epoch.id,
      grants: [...staying, ...added].map((member) => grant(member, epoch)),
      removed,
      carried: this.#uncarried(epoch).map((other) => carry(other, epoch)),
      ends,
    }
    return signRecord(body, author.secretKey, keys.authoritySecretKey!)
  }

  /** Returns false at the limit of records. */
  #sign(change: Change, share = 1): boolean {
    const counting = [...this.#counting, this.#record(change)]
    return fits(counting, share) && this.#replace(counting)
  }
}

function fits(records: readonly MembershipRecord[], share = 1): boolean {
  const bytes = records.reduce((sum, record) => sum + record.bytes.length, 0)
  return records.length <= MAX_MEMBERSHIP_RECORDS * share && bytes <= MAX_MEMBERSHIP_BYTES * share
}
