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
  readonly #outsiders = new BoundedMap<string, string>(MAX_OUTSIDERS)
  /** A store that joins with a key is undecided until it has met a device. Rejoining lasts for one session at most. */
  #state: 'undecided' | 'decided' | 'rejoining'

  constructor(db: Database, membership: IsolationHost, canRead: boolean) {
    this.#db = db
    this.#membership = membership
    this.#canRead = canRead
    const isNew = (!canRead && db.getMeta('isolation') === undefined) || db.getMeta('joining') === 1
    this.#state = isNew && db.getMeta('joined_by_key') === 1 ? 'undecided' : 'decided'
  }

  /** Empty unless this device is isolated. The isolation ends when all former members have been removed. */
  get tag(): Buffer {
    const tag = this.#storedTag
    if (tag.length === 0 || this.#state !== 'decided' || this.#db.getMeta('rejoined') === 1) return NO_TAG
    const { isOpen, members } = this.#membership.standing
    return isOpen || members.some(({ key }) => this.isFormer(key)) ? tag : NO_TAG
  }

  get isActive(): boolean {
    return this.tag.length > 0
  }

  get isRejoining(): boolean {
    return this.#state === 'rejoining'
  }

  /** The names of the devices that this one has turned away since it started. */
  get outsiders(): string[] {
    return this.isActive ? [...this.#outsiders.values()] : []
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

  /** From now on, this device waits for an outsider to resync from. A storage device has nothing to resync. */
  rejoin(): void {
    if (this.#canRead) this.#state = 'rejoining'
    else this.#db.setMeta('rejoined', 1)
    this.#membership.changed.emit()
  }

  /** Call it with the new index when a resync has received it. */
  resynced(taken: Database): void {
    if (this.isRejoining) taken.setMeta('rejoined', 1)
  }

  /** Whether a link may be used. Devices with different records use it only to exchange those. */
  admits(visitor: Visitor): boolean {
    const { key, name, tag, holds, hasSameRecords } = visitor
    if (this.#state === 'undecided') return this.#decide(visitor)
    const hasDrive = tag.length === 0 && (holds === 'tree' || this.isFormer(key))
    if (this.isRejoining) return hasDrive
    if (tag.equals(this.tag)) return true
    // One of the two has ended the isolation. If it has removed the former members, its records tell the other.
    const wasCompanion = this.isActive ? hasDrive && this.#isCompanion(key) : tag.equals(this.#storedTag)
    if (wasCompanion && !hasSameRecords) return true
    if (!this.isActive || !hasDrive) return false
    // The restored store itself never rejoins unasked, because it may have the only copy of the restored state.
    if (wasCompanion && this.#db.getMeta('from_backup') === undefined) this.rejoin()
    else if (!this.#membership.standing.removalOf(key)) this.#outsiders.set(hex(key), name)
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
