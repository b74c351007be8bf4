/** Stores that have nothing but their membership records, and exchange them by hand. */
import type { Assert } from 'brittle'
import { join } from 'node:path'
import type { KeyKind } from '../../lib/keys/capability.js'
import { certify } from '../../lib/keys/certificate.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice } from '../../lib/keys/device.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { MAX_MEMBERSHIP_BYTES } from '../../lib/limits.js'
import { Membership, type Change } from '../../lib/membership/membership.js'
import { heads } from '../../lib/membership/merge-records.js'
import { NO_BYTES, signRecord } from '../../lib/membership/record.js'
import { Database } from '../../lib/store/index/database.js'
import { scratchDir } from './scratch.js'

const clock = { nowMs: () => Date.UTC(2026, 0, 1) }

export class MemberStore {
  readonly keys: DriveKeys
  membership: Membership

  constructor(
    readonly db: Database,
    readonly name: string,
    key: string,
    readonly device = createDevice(),
  ) {
    this.keys = DriveKeys.fromCapability(key)
    db.setMeta('device_name', name)
    this.membership = new Membership({ db, keys: this.keys, device, clock })
  }

  get key(): Buffer {
    return this.device.publicKey
  }

  /** The names of the devices that are members, sorted. */
  get names(): string {
    const devices = this.membership.members().filter(({ kind }) => kind !== 'key')
    return devices
      .map(({ name }) => name)
      .sort()
      .join(' ')
  }

  reopen(): void {
    this.membership = new Membership({ db: this.db, keys: this.keys, device: this.device, clock })
  }

  /** Stores a certificate for the other device. */
  meet(other: MemberStore, authority = this.keys, role: KeyKind = other.keys.kind): void {
    const certificate = certify(authority, { device: other.key, role, name: other.name })
    this.db.sql.prepare('INSERT OR REPLACE INTO device VALUES (?,?)').run(other.key, certificate)
  }

  remove(name: string, options: Change = {}): void {
    this.membership.change({ ...options, removed: this.membership.members().filter((member) => member.name === name) })
  }

  hear(other: MemberStore): void {
    const records = other.membership.records.map(({ bytes }) => bytes)
    this.membership.merge(records, { device: other.key })
  }

  follow(other: MemberStore): void {
    this.membership.follow(encodeZ32(other.key))
  }

  /** Whether this store has the secret with which the other one seals new data. */
  reads(other: MemberStore): boolean {
    const { id } = other.keys.epochs.current
    return id.equals(this.keys.epochs.first.id) || this.keys.epochs.find(id, 0) !== undefined
  }
}

/** Makes the stores of one drive. The databases are reused, because creating one takes longer than most tests. */
export class Stores {
  keys = DriveKeys.create()
  readonly #t: Assert
  readonly #dir: string
  readonly #databases: Database[] = []
  #used = 0

  constructor(t: Assert) {
    this.#t = t
    this.#dir = scratchDir(t)
  }

  /** Starts another drive, whose devices all know each other. A name may end with a role, as in 'box:storage'. */
  drive(...names: string[]): MemberStore[] {
    this.keys = DriveKeys.create()
    this.#used = 0
    const stores = names
      .map((name) => name.split(':'))
      .map(([name, role = 'full']) => this.add(name, this.keys.capability(role as KeyKind)))
    for (const store of stores) for (const other of stores) store.meet(other, this.keys)
    return stores
  }

  add(name: string, key = this.keys.capability(), device = createDevice()): MemberStore {
    const db = (this.#databases[this.#used++] ??= this.#create())
    db.sql.exec(
      "DROP TABLE IF EXISTS membership; DROP TABLE IF EXISTS rival; DELETE FROM device; DELETE FROM meta WHERE key = 'anchor_unproven'",
    )
    return new MemberStore(db, name, key, device)
  }

  #create(): Database {
    const db = Database.create(join(this.#dir, `${this.#databases.length}.db`))
    this.#t.teardown(() => db.close(), { force: true, order: -1 })
    return db
  }
}

/** Lets every store hear every other until nothing changes. */
export function gossip(...stores: MemberStore[]): void {
  const state = (): string => stores.map(({ membership }) => membership.digest?.toString('hex')).join()
  for (let before = '', round = 0; before !== state(); round++) {
    if (round > 20) throw new Error('the records do not settle')
    before = state()
    for (const store of stores) for (const other of stores) if (other !== store) store.hear(other)
  }
}

/** Uses up this share of the room for records with one large record of a member, which changes nothing else. */
export function fillRecords(
  { membership, keys, device }: Pick<MemberStore, 'membership' | 'keys' | 'device'>,
  share = 0.8,
): void {
  const usedBytes = membership.records.reduce((sum, { bytes }) => sum + bytes.length, 0)
  const parents = heads(membership.records).map(({ id }) => Buffer.from(id, 'hex'))
  const length = Math.floor((MAX_MEMBERSHIP_BYTES * share - usedBytes - 300 - 32 * parents.length) / 32)
  const knows = Array<Buffer>(length).fill(device.publicKey)
  const grants = [{ ...membership.standing.member(device.publicKey)!, knows, box: NO_BYTES }]
  const empty = { version: 2 as const, clockMs: 0, removed: [], carried: [], ends: [] }
  const body = { ...empty, parents, grants, author: device.publicKey, epoch: keys.epochs.current.id }
  membership.merge([signRecord(body, device.secretKey, keys.authoritySecretKey!).bytes])
}
