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
import type { Database } from '../store/index/database.js'
import { blake3 } from '../util/blake3.js'
import { Signal } from '../util/signal.js'
import { checkpointDraft, withoutFutureGenerations } from './checkpoint.js'
import { openEpochs, preferredEpoch, privateEpoch, Reach, unsafeEpochs } from './epoch-secrets.js'
import { planFollowing, type Following } from './following.js'
import { type KeyPair } from '../keys/key-pairs.js'
import { identitiesOf, issuerOf, originalKeys, signPass, type OwnDevice } from './identities.js'
import { Isolation } from './isolation.js'
import {
  ancestors,
  fits,
  heads,
  lineage,
  mergeRecords,
  withoutNewCopies,
  withoutUnusedCopies,
} from './merge-records.js'
import { newRecord, uncarried, type Draft } from './new-record.js'
import { loadRecords, saveRecords, type VoidRecord } from './record-table.js'
import {
  isSigned,
  isUnconfirmed,
  parseRecord,
  recordId,
  type LogEnd,
  type Member,
  type MembershipRecord,
} from './record.js'
import { keysOf, membersIn, planRemoval, type Plan, type Removal, type Situation } from './removal-plan.js'
import type { Rival } from './rival-table.js'
import { Rivals } from './rivals.js'
import { hex, Standing } from './standing.js'

/** Void records can take this multiple of the limits. After that, only the user can void more. */
const VOIDED_SHARE = 4
/** The share of the limits that users' changes may take. The rest is for the records that devices must sign by themselves. */
const USER_SHARE = 0.8
/** A removal that would take more is a checkpoint, so that there is room for the new key and device that follow it. */
const REMOVAL_SHARE = 0.75
/** The same for a removal that dfs repeats by itself. */
const LAST_REMOVAL_SHARE = 0.95
/** A checkpoint has to list them all. */
const MAX_MEMBERS = 2048

export interface MembershipHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: OwnDevice
  readonly clock: Pick<Clock, 'nowMs'>
}

/** What a new record changes. */
export interface Change extends Partial<Removal> {
  /** Not together with a removal. */
  added?: Member[]
  ends?: LogEnd[]
  /** For a removal that dfs repeats by itself: it leaves the version of the records, and checkpoints, to the user's changes. */
  isRepeated?: boolean
}

export class Membership {
  readonly #p: MembershipHost
  #held = new Map<string, Epoch>()
  readonly #rivals: Rivals
  #knownIdentities: KeyPair[] | undefined
  #counting: readonly MembershipRecord[]
  #voided: VoidRecord[]
  #standing!: Standing
  /** The safe epoch that the members share. */
  #epoch: Epoch | undefined
  /** Without one, a full device seals in an epoch that only a void record of its own has. */
  #privateEpoch: Epoch | undefined
  #digest: Buffer | undefined
  /** Emitted in the transaction that stores the change. */
  readonly changed = new Signal()
  readonly isolation: Isolation

  constructor(host: MembershipHost) {
    this.#p = host
    this.#rivals = new Rivals(host.db, host.clock)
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
    return this.#rivals.all.filter(({ refused }) => refused.some((id) => !this.#standing.has(id)))
  }

  get rivalStored(): Rivals['stored'] {
    return this.#rivals.stored
  }

  /** Identifies the records that count. Undefined before the first removal. */
  get digest(): Buffer | undefined {
    return this.#digest
  }

  /** Whether this device has had a record of version 2, and so signs no other. */
  get isUpgraded(): boolean {
    return [...this.#counting, ...this.#voidedRecords].some(({ version }) => version > 1)
  }

  /** The records whose place a checkpoint has taken, oldest first. */
  get superseded(): MembershipRecord[] {
    return this.#voided.filter(({ isSuperseded }) => isSuperseded).map(({ record }) => record)
  }

  /** Whether no other member can open what this device seals now. It must not sync or back up then. */
  get sealsPrivately(): boolean {
    return this.#privateEpoch !== undefined && this.#p.db.getMeta('joining') !== 1
  }

  /** Whether the store was set up with a key from after a removal, and does not have the records yet. */
  get isAwaited(): boolean {
    return this.#lacksAnchor(this.#held)
  }

  /** Throws KEY_KIND if this device has been removed. `action` completes "so it cannot". */
  refuseIfRemoved(action: string): void {
    if (this.isRemoved)
      throw fail('KEY_KIND', `this device has been removed from the drive, so it cannot ${action}; see dfs status`)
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

  /** Whether this device has signed the removal of another. */
  hasRemoved(device: Buffer): boolean {
    return this.#standing.removalOf(device)?.author.equals(this.#p.device.publicKey) ?? false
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
    return membersIn(this.#standing, () => [...originalKeys(this.#p.keys), ...this.#certified()])
  }

  /** The name with which a present or former member has joined. Unlike its present name, a thief cannot change it. */
  knownName(key: Buffer): string | undefined {
    const records = [...this.superseded, ...this.#counting]
    const named = [
      ...this.#certified(),
      ...originalKeys(this.#p.keys),
      ...records.flatMap(({ grants, removed }) => [...grants, ...removed]),
    ]
    return named.find((one) => one.key.equals(key))?.name
  }

  stateOf(key: Buffer): 'member' | 'removed' | 'unknown' {
    if (this.members().some((member) => member.key.equals(key))) return 'member'
    return this.knownName(key) === undefined ? 'unknown' : 'removed'
  }

  /** The full devices that other devices have removed, as their certificates describe them. */
  formerDevices(): Member[] {
    const isRemovedElsewhere = (key: Buffer): boolean =>
      this.#standing.removalOf(key)?.author.equals(this.#p.device.publicKey) === false
    return this.#certified().filter(({ key, role }) => role === 'full' && isRemovedElsewhere(key))
  }

  /** What a removal would do. Throws like `change`. */
  plan(change: Change & Removal): Plan {
    const plan = planRemoval(this.#situation(), change, (one) => this.#removalRecord(one, change) !== undefined)
    if (!plan) throw this.#refusal()
    if (plan.removed.some(({ key }) => key.equals(this.#p.device.publicKey)))
      throw fail('EINVAL', "that store is a copy of this one and has this device's key; remove both on another device")
    return plan
  }

  /**
   * Takes the records that count on another device, by whatever path they have come, and notes a rival if a removal among
   * them is refused. `from` is the device that has vouched for the offer, if any. Returns false if a record is invalid.
   */
  merge(offer: readonly Buffer[], from?: Pick<Rival, 'device'>): boolean {
    const { keys, db, clock } = this.#p
    if (!fits(offer.map((bytes) => ({ bytes })))) return false
    const unknown = offer.filter((bytes) => !this.#standing.has(recordId(bytes)))
    const parsed = unknown.flatMap((bytes) => parseRecord(bytes) ?? [])
    let isValid = parsed.length === unknown.length
    const isGenuine = (record: MembershipRecord): boolean => (isValid &&= isSigned(record, keys.driveId))
    const isByMember = (record: MembershipRecord): boolean =>
      this.#standing.mayAuthor(record.author) && isGenuine(record)
    // Records of version 1 may include copies, and members must arrive at the same digest.
    const takesCopies = !this.isUpgraded && (!from || this.#standing.includes(from.device))
    const offered = takesCopies ? parsed : withoutNewCopies(this.#counting, parsed, isByMember)
    const all = mergeRecords(this.#counting, withoutFutureGenerations(offered, clock.nowMs()), keys.driveId, isGenuine)
    if (!isValid) return false
    const merged = all.some(({ version }) => version > 1) ? withoutUnusedCopies(all) : all
    if (this.isAwaited) {
      if (this.#lacksAnchor(this.#opened(merged))) return true
      db.setMeta('anchor_unproven', 1)
    }
    const dropped = this.#droppedBy(merged)
    const hasRoom = fits(merged) && (dropped.length === 0 || fits([...this.#voidedRecords, ...dropped], VOIDED_SHARE))
    if (hasRoom && merged.some(({ id }) => !this.#standing.has(id))) this.#update(() => this.#replace(merged))
    const superseded = new Set(this.superseded.map(({ id }) => id))
    const refused = offered.filter(
      ({ id, removed }) => !this.#standing.has(id) && !superseded.has(id) && (removed.length > 0 || !hasRoom),
    )
    const device = from?.device ?? refused.find(({ author }) => !author.equals(this.#p.device.publicKey))?.author
    if (
      !device ||
      // A mailbox still has the records that this device counted before it followed another.
      device.equals(this.#p.device.publicKey) ||
      (!from &&
        !isSigned(
          refused.find(({ author }) => author.equals(device))!,
          keys.driveId,
        ))
    )
      return true
    const rival = { device, offer, refused: refused.map(({ id }) => id), isFirstHand: from !== undefined }
    this.#rivals.note(rival, refused.length > 0 && this.knownName(device) !== undefined)
    return true
  }

  /** Call it when a device turns out to count the same records. */
  agreesWith(device: Buffer): void {
    this.#rivals.forget(device)
  }

  /** Signs the records that are due. Call it when the store is opened and when a certificate has arrived. */
  reconcile(): void {
    this.#update(() => {})
  }

  /** Signs a record. Throws KEY_KIND unless this device is a full member, and ENOSPC at the limit of records. */
  change(change: Change): void {
    this.#update(() => {
      const { removed = [] } = change
      if (removed.length > 0) this.#remove(this.plan({ ...change, removed }), change)
      else if (!this.#author() || !this.#sign(change, USER_SHARE)) throw this.#refusal()
    })
  }

  /** Moves the records to version 2, if this device can. */
  upgrade(): void {
    if (this.#author() && !this.#isUnproven) this.#update(() => this.#sign({}, 1, 2))
  }

  /** What `follow` would do. `id` is the start of the rival's id, as the status shows it. Throws ENOENT and EINVAL. */
  planFollow(id: string): Following {
    const limits = { nowMs: this.#p.clock.nowMs(), share: USER_SHARE, canRepeat: this.#p.keys.canWrite }
    const following = planFollowing(this.#situation(), this.#rivals.find(id), limits)
    if (!this.#actingIdentity(following.standing))
      throw fail('EINVAL', 'that device counts this device as removed; run dfs invite there to join again')
    return following
  }

  /** Adopts the records of a rival in place of those that contradict them. Users reach this through follow-plan.ts. */
  follow(id: string): void {
    const { records, isOverruled, device } = this.planFollow(id)
    this.#update(() => this.#replace(records, isOverruled))
    this.#rivals.forget(device)
  }

  /** Writes the records to another index, or again after a rollback. */
  saveTo(db: Database): void {
    saveRecords(db, { counting: this.#counting, voided: this.#voided })
    this.#rivals.saveTo(db)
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

  get #voidedRecords(): MembershipRecord[] {
    return this.#voided.map(({ record }) => record)
  }

  #opened(records: readonly MembershipRecord[]): Map<string, Epoch> {
    const held = new Map<string, Epoch>()
    openEpochs(held, records, this.#identities, this.#p.keys.canRead)
    return held
  }

  /**
   * Whether only boxes of version 1 have led this device to the secret that its key names. A thief may have copied those
   * into a membership of its own, so this device passes no secret on by itself.
   */
  get #isUnproven(): boolean {
    if (!this.#p.keys.canWrite || this.#p.db.getMeta('anchor_unproven') !== 1) return false
    const isProof = ({ version, author, removed }: MembershipRecord): boolean =>
      removed.length > 0 && author.equals(this.#p.device.publicKey)
        ? true
        : version > 1 && !this.#identities.some(({ publicKey }) => publicKey.equals(author))
    if (this.#lacksAnchor(this.#opened(this.#counting.map((one) => (isProof(one) ? one : { ...one, grants: [] })))))
      return true
    this.#p.db.setMeta('anchor_unproven', 0)
    return false
  }

  #author(standing = this.#standing, hasRecords = this.#counting.length > 0): KeyPair | undefined {
    if (!this.#p.keys.canWrite || this.isAwaited || (hasRecords && !this.#actingIdentity(standing))) return undefined
    return this.#identities.find(({ publicKey }) => standing.mayAuthor(publicKey))
  }

  #refusal(): Error {
    if (this.isRemoved) return fail('KEY_KIND', 'this device has been removed from the drive')
    if (this.#author())
      return fail(
        'ENOSPC',
        'the drive has reached its limit of members or membership changes. To make room, ' +
          'remove a device or key that you no longer need; dfs devices --keys lists the keys',
      )
    return fail('KEY_KIND', 'changing the members of the drive requires a device with the full key')
  }

  #situation(): Situation {
    const { keys, db, device } = this.#p
    return {
      driveId: keys.driveId,
      counting: this.#counting,
      voided: this.#voided.filter((one) => one.sinceMs > 0 && !one.isSuperseded).map(({ record }) => record),
      superseded: this.superseded,
      originals: originalKeys(keys),
      certified: this.#certified(),
      self: { key: device.publicKey, role: 'full', kind: 'certified', name: deviceNameIn(db), knows: [] },
    }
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
    const { keys, device } = this.#p
    const [counting, voided] = [this.#counting, this.#voidedRecords]
    this.#standing = new Standing(counting, keys.driveId)
    if (counting.length + voided.length > 0)
      openEpochs(this.#held, [...voided, ...counting], this.#identities, keys.canRead)
    const held = [...this.#held.values()]
    const unsafe = unsafeEpochs(counting, voided, this.#standing)
    const safe = held.filter(({ id }) => !unsafe.has(hex(id)))
    this.#epoch = preferredEpoch(counting, safe)
    if (this.#epoch && this.#isUnproven && !new Reach(counting, this.#held).add(this.#epoch).has(keys.ticket!.anchor))
      this.#epoch = undefined
    this.#privateEpoch = this.#epoch ? undefined : privateEpoch(counting, voided, held, device.publicKey)
    const ids = counting.map(({ id }) => id).sort()
    this.#digest = ids.length > 0 ? blake3(Buffer.from(ids.join(''), 'hex')) : undefined
    // The last of these is for devices that seal nothing for others.
    const current = this.#epoch ?? this.#privateEpoch ?? this.#held.get(counting.at(-1)?.epoch.toString('hex') ?? '')
    keys.epochs.set(current ? [...held.filter((epoch) => epoch !== current), current] : held)
  }

  /** The records that become void if only these count. */
  #droppedBy(counting: readonly MembershipRecord[]): MembershipRecord[] {
    const kept = new Set(counting.map(({ fieldsHash }) => fieldsHash))
    return this.#counting.filter(({ fieldsHash }) => !kept.has(fieldsHash))
  }

  #replace(counting: readonly MembershipRecord[], isOverruled?: (record: MembershipRecord) => boolean): void {
    const nowMs = Math.max(1, Math.floor(this.#p.clock.nowMs()))
    const ids = new Set(counting.map(({ id }) => id))
    // A side that the user has left says nothing about the members.
    const isSuperseded = !isOverruled && counting.some(({ generation }) => generation > this.#standing.generation)
    this.#voided = [
      ...this.#voided.filter(({ record }) => !ids.has(record.id)),
      ...this.#droppedBy(counting).map((record) => ({
        record,
        sinceMs: isOverruled?.(record) ? 0 : nowMs,
        isSuperseded,
      })),
    ]
    this.#counting = counting
    this.#evaluate()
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
      saveRecords(this.#p.db, { counting: this.#counting, voided: this.#voided })
    } catch (error) {
      this.#counting = counting
      this.#voided = voided
      this.#held = held
      this.#evaluate()
      throw error
    }
    this.changed.emit()
  }

  #signDue(): void {
    if (this.#counting.length === 0 || !this.#author()) return
    const isProven = !this.#isUnproven
    if (isProven) for (const voided of this.#voided) this.#repeat(voided)
    const added = this.#ownEnrollment()
    if (added.length > 0 || (isProven && this.#isRecordDue())) this.#sign({ added })
    if (this.#epoch || this.#privateEpoch) return
    const draft = { version: 1 as const, author: this.#p.device, counting: [], held: new Map(), epoch: Epoch.random() }
    const record = newRecord(this.#p, { ...draft, listed: [this.#situation().self] })
    this.#voided = [...this.#voided, { record, sinceMs: 0 }]
    this.#evaluate()
  }

  #isRecordDue(): boolean {
    const epoch = this.#epoch
    if (!epoch || this.#unserved(epoch).length + uncarried(this.#counting, this.#held, epoch).length > 0) return true
    return this.isUpgraded && heads(this.#counting).some(({ version }) => version === 1)
  }

  /** Repeats the removal of any member, and this device's additions, if they are void only for their parents' sake. */
  #repeat(voided: VoidRecord): void {
    const { keys, device } = this.#p
    const { record, sinceMs } = voided
    const isOwn = record.author.equals(device.publicKey)
    if (sinceMs === 0 || !this.#standing.mayAuthor(record.author) || (!isOwn && record.removed.length === 0)) return
    this.#voided = this.#voided.map((one) => (one === voided ? { ...one, sinceMs: 0 } : one))
    // A checkpoint restates the records of its own author. A thief must not get others to sign what it has left out.
    if (
      voided.isSuperseded &&
      this.#counting.some(({ generation, author }) => generation > 0 && author.equals(record.author))
    )
      return
    const added = record.removed.length === 0 ? this.#lostAdditions(record) : []
    if (added.length > 0) this.#sign({ added }, USER_SHARE)
    const [named, listed] = [keysOf(record.removed), keysOf(record.grants)]
    const removed = named.size > 0 ? this.members().filter(({ key }) => named.has(hex(key))) : []
    if (removed.length === 0) return
    const plan = planRemoval(this.#situation(), { removed }, () => true)!
    const isClosing = plan.removed.some(({ key }) => key.equals(keys.driveId))
    const proposed = keysOf(plan.staying.filter(({ kind }) => !isClosing || kind !== 'certified'))
    const stays = ({ key }: Member): boolean => !named.has(hex(key)) && (listed.has(hex(key)) || proposed.has(hex(key)))
    const all = [...plan.removed, ...plan.staying]
    const confirmed = keysOf(record.grants.filter((one) => !isUnconfirmed(one)))
    const unconfirmed = keysOf(all.filter(({ key }) => !confirmed.has(hex(key))))
    const repeated = {
      ...plan,
      unconfirmed,
      staying: all.filter(stays),
      removed: all.filter((member) => !stays(member)),
    }
    if (repeated.staying.some(({ key }) => key.equals(device.publicKey)))
      this.#remove(repeated, { ends: record.ends, isRepeated: true })
  }

  /** The members that a void record has added, and that have been neither listed nor removed since. */
  #lostAdditions(record: MembershipRecord): Member[] {
    const lost = record.grants.filter(
      ({ key, kind }) => kind !== 'certified' && !this.#standing.listed(key) && !this.#standing.removalOf(key),
    )
    if (lost.length === 0) return []
    // The record may also have served members that a thief had added.
    const built = lineage([...this.#counting, ...this.#voidedRecords], [record])
    const earlier = keysOf([
      ...(built ?? [record]).flatMap(({ grants }) => grants),
      ...this.superseded.flatMap(({ removed }) => removed),
    ])
    return lost.filter(({ key }) => !earlier.has(hex(key)))
  }

  /** A device that has joined with a later key, or that is the copy of a member, enrolls itself. */
  #ownEnrollment(): Member[] {
    const { db, device } = this.#p
    if (this.#standing.includes(device.publicKey)) return []
    const knows = this.#identities.map(({ publicKey }) => publicKey).filter((key) => this.#standing.member(key))
    return [{ key: device.publicKey, role: 'full', kind: 'added', name: deviceNameIn(db), knows }]
  }

  /** The listed members, and valid original keys, that cannot open an epoch. */
  #unserved(epoch: Epoch): Member[] {
    const granted = keysOf(this.#counting.flatMap((record) => (record.epoch.equals(epoch.id) ? record.grants : [])))
    const hasOriginal = granted.has(hex(this.#p.keys.driveId))
    // A certified full device can open what the original full key is given.
    return membersIn(this.#standing, () => originalKeys(this.#p.keys)).filter(
      ({ key, kind, role }) => !granted.has(hex(key)) && !(hasOriginal && kind === 'certified' && role === 'full'),
    )
  }

  /** A checkpoint if the records leave no room. Undefined if this device cannot sign it, or it is too large by itself. */
  #removalRecord(plan: Plan, { ends, isRepeated }: Change): MembershipRecord | undefined {
    const { counting, staying, removed, unconfirmed } = plan
    const author = this.#author(new Standing(counting, this.#p.keys.driveId), counting.length > 0)
    if (!author) return undefined
    const version = isRepeated && !this.isUpgraded ? 1 : 2
    const draft = { counting, held: this.#held, epoch: Epoch.random(), listed: staying, removed, ends, unconfirmed }
    const record = newRecord(this.#p, { ...draft, version, author })
    const share = isRepeated ? LAST_REMOVAL_SHARE : REMOVAL_SHARE
    if (fits([...ancestors(counting, [record]), record], share)) return record
    const restated = checkpointDraft(this.#situation(), plan, record)
    const checkpoint = newRecord(this.#p, { ...draft, ...restated, version: 2, author })
    return fits([checkpoint]) ? checkpoint : undefined
  }

  #remove(plan: Plan, change: Change): void {
    const record = this.#removalRecord(plan, change)
    if (record) this.#append(plan.counting, record, 1)
  }

  /** Returns false at the limit of records, and if the record would pass on secrets that this device must keep. */
  #sign({ added, ends }: Change, share = 1, version: Draft['version'] = this.isUpgraded ? 2 : 1): boolean {
    const isProven = !this.#isUnproven
    if (!isProven && !this.#epoch) return false
    if (added?.length && this.#standing.members.length + added.length > MAX_MEMBERS) return false
    const epoch = ((version === 1 || this.isUpgraded) && this.#epoch) || Epoch.random()
    const shared = isProven ? { listed: this.#unserved(epoch), held: this.#held } : { listed: [], held: new Map() }
    const draft = { ...shared, version, author: this.#author()!, counting: this.#counting, epoch, added, ends }
    return this.#append(this.#counting, newRecord(this.#p, draft), share)
  }

  #append(earlier: readonly MembershipRecord[], record: MembershipRecord, share: number): boolean {
    const counting = [...ancestors(earlier, [record]), record]
    if (!fits(counting, share)) return false
    this.#replace(counting)
    return true
  }
}
