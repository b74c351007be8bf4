/**
 * Keeps a store that was restored from a backup, and the devices that join it, apart from the rest of the drive
 * (docs/internals/membership.md, "Isolation").
 *
 * These devices share a tag: random bytes, followed by the start of the key of each member that the backup knew.
 */
import { randomBytes } from 'node:crypto'
import type { Database } from '../store/index/database.js'
import { BoundedMap } from '../util/bounded-map.js'
import type { Member } from './record.js'
import { hex, type Standing } from './standing.js'

/** For a restored drive that uses etcd. */
export const RESTORED_CHOICES =
  'To keep it as it is, run `dfs quorum move --force ADDRESS` with a new name at the end of the address. ' +
  'To take all changes since the backup from its cluster, including deletions, run `dfs devices rejoin`'

const RANDOM_BYTES = 8
const PREFIX_BYTES = 4
/** Leaves room in a handshake, and is enough for 510 members. */
export const MAX_TAG_BYTES = 2048
const MAX_OUTSIDERS = 16
export const NO_TAG = Buffer.alloc(0)

export interface IsolationHost {
  readonly standing: Standing
  readonly changed: { emit(): void }
  members(): Member[]
}

/** The parts of another device's handshake that matter here. */
export interface Visitor {
  key: Buffer
  name: string
  tag: Buffer
  /** 'tree': it has the drive's metadata. 'none': it is joining or rejoining, or has always been alone. */
  holds: 'tree' | 'sealed' | 'none'
  hasSameRecords: boolean
}

export class Isolation {
  readonly #db: Database
  readonly #membership: IsolationHost
  readonly #canRead: boolean
  readonly #outsiders = new BoundedMap<string, Pick<Visitor, 'name' | 'tag'>>(MAX_OUTSIDERS)
  /** A store that joins with a key is undecided until it has met a device. Rejoining lasts for one session at most. */
  #state: 'undecided' | 'decided' | { rejoining: Buffer }

  constructor(db: Database, membership: IsolationHost, canRead: boolean) {
    this.#db = db
    this.#membership = membership
    this.#canRead = canRead
    const isNew = (!canRead && db.getMeta('isolation') === undefined) || db.getMeta('joining') === 1
    this.#state = isNew && db.getMeta('joined_by_key') === 1 ? 'undecided' : 'decided'
  }

  /** Empty unless this device is isolated, or is rejoining devices that are. The isolation ends when all former members have been removed. */
  get tag(): Buffer {
    if (typeof this.#state === 'object') return this.#state.rejoining
    const tag = this.#storedTag
    if (tag.length === 0 || this.#state !== 'decided' || this.#db.getMeta('rejoined') === 1) return NO_TAG
    const { isOpen, members } = this.#membership.standing
    return isOpen || members.some(({ key }) => this.isFormer(key)) ? tag : NO_TAG
  }

  get isActive(): boolean {
    return this.tag.length > 0 && !this.isRejoining
  }

  get isRejoining(): boolean {
    return typeof this.#state === 'object'
  }

  /** The names of the devices that this one has turned away since it started. */
  get outsiders(): string[] {
    return this.isActive ? [...this.#outsiders.values()].map(({ name }) => name) : []
  }

  /** Whether the backup knew this member. */
  isFormer(key: Buffer): boolean {
    const tag = this.#storedTag
    for (let at = RANDOM_BYTES; at < tag.length; at += PREFIX_BYTES)
      if (tag.subarray(at, at + PREFIX_BYTES).equals(key.subarray(0, PREFIX_BYTES))) return true
    return false
  }

  /** Call it on a restored index, before this device becomes a member. */
  begin(device: Buffer): void {
    const former = this.#membership.members().filter(({ key }) => !key.equals(device))
    const tag = Buffer.concat([randomBytes(RANDOM_BYTES), ...former.map(({ key }) => key.subarray(0, PREFIX_BYTES))])
    this.#db.setMeta('isolation', tag.subarray(0, MAX_TAG_BYTES))
  }

  /** Notes that the user has enrolled a device. Others may have joined with a key that an attacker has too. */
  noteEnrolled(device: Buffer): void {
    if (this.isActive)
      this.#db.setMeta('isolation_enrolled', `${this.#db.getMeta('isolation_enrolled') ?? ''} ${hex(device)}`)
  }

  hasEnrolled(device: Buffer): boolean {
    return this.#db.getMeta('isolation_enrolled')?.includes(hex(device)) ?? false
  }

  /**
   * From now on, this device waits for an outsider with this tag to resync from. By default, outsiders that are not
   * isolated themselves come first. A storage device has nothing to resync.
   */
  rejoin(tag = [...this.#outsiders.values()].sort((a, b) => a.tag.length - b.tag.length)[0].tag): void {
    if (this.#canRead) this.#state = { rejoining: tag }
    else noteRejoined(this.#db, tag)
    this.#outsiders.clear()
    this.#membership.changed.emit()
  }

  /** Ends the isolation of a drive that has not changed since the restore, and so needs no resync. */
  end(): void {
    this.#db.setMeta('rejoined', 1)
    this.#outsiders.clear()
    this.#membership.changed.emit()
  }

  /** Call it with the new index when a resync has received it. */
  resynced(taken: Database): void {
    if (this.isRejoining) noteRejoined(taken, this.tag)
  }

  /** Whether a link may be used. Devices with different records use it only to exchange those. */
  admits(visitor: Visitor): boolean {
    const { key, name, tag, holds, hasSameRecords } = visitor
    if (this.#state === 'undecided') return this.#decide(visitor)
    const hasDrive = holds === 'tree' || (holds === 'sealed' && this.isFormer(key))
    if (this.isRejoining) return hasDrive && tag.equals(this.tag)
    this.#outsiders.delete(hex(key))
    if (tag.equals(this.tag)) return true
    // One of the two has ended the isolation. If it has removed the former members, its records tell the other.
    const wasCompanion = this.isActive
      ? hasDrive && tag.length === 0 && this.#isCompanion(key)
      : tag.equals(this.#storedTag)
    if (wasCompanion && !hasSameRecords) return true
    if (!this.isActive || !hasDrive) return false
    // The restored store itself never rejoins unasked, because it may have the only copy of the restored state.
    if (wasCompanion && this.#db.getMeta('from_backup') === undefined) this.rejoin(tag)
    else if (!this.#membership.standing.removalOf(key)) this.#outsiders.set(hex(key), { name, tag })
    return false
  }

  get #storedTag(): Buffer {
    return this.#db.getMeta('isolation') ?? NO_TAG
  }

  #isCompanion(key: Buffer): boolean {
    return !this.isFormer(key) && this.#membership.members().some((member) => member.key.equals(key))
  }

  #decide({ tag, holds }: Visitor): boolean {
    if (holds === 'none' && tag.length === 0 && this.#canRead) return true
    this.#state = 'decided'
    // This is committed with the first data that arrives, at the latest.
    this.#db.setMeta('isolation', tag)
    return tag.length === 0
  }
}

/** After an isolation has ended, its tag is kept to recognize the devices that still have it. */
function noteRejoined(db: Database, tag: Buffer): void {
  db.setMeta('rejoined', Number(tag.length === 0))
  db.setMeta('from_rejoin', 1)
  if (tag.length > 0) db.setMeta('isolation', tag)
}
