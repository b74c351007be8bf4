/**
 * Tracks which content is known to exist on which device. It answers the questions on which data safety depends: how
 * many copies there are, whether a device may leave, and which files no device has any more.
 *
 * Reports cover whole groups (held-groups.ts). Connected devices are asked about the remaining chunks.
 */
import type { NamedFiles } from '../api.js'
import { turn } from '../clock.js'
import type { Device } from '../keys/device.js'
import { knob } from '../knobs.js'
import { ASIDE_AFTER_MS } from '../limits.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import { Bits } from '../util/bits.js'
import type { Fleet, FleetDevice } from './fleet.js'
import { groupCountOf, groupIn, HeldGroups } from './held-groups.js'
import type { OwnShare } from './own-share.js'
import { isStoring, lackOfAll } from './report.js'
import type { Reports } from './reports.js'

/** Batch size for reading rows and for asking about chunks. */
const SLICE_ROWS = knob('known-copies.SLICE_ROWS', 1024)
/** Timeout of a poll. If a device does not answer in time, it is unknown whether it has the chunks. */
const ANSWER_MS = 5000

interface Chunk {
  num: number
  id: Buffer
}

export interface KnownCopiesHost {
  readonly device: Pick<Device, 'publicKey'>
  readonly chunks: ChunkTable
  readonly replica: Pick<Replica, 'log' | 'members' | 'fencing' | 'tree' | 'liveness'>
  readonly cache: { readonly keepsEverything: boolean; readonly givenBytes: number | null }
  /** See swarm/receipts.ts. */
  readonly receipts: {
    readonly peers: string[]
    poll(peers: string[], ids: Buffer[], waitMs: number): Promise<{ held: Set<string>; lacked: Set<string> }>
  }
  /** See maintenance/repair.ts. */
  readonly repair?: { filesOf(nums: Pick<Bits, 'has' | 'size'>): Promise<NamedFiles> }
  /** See maintenance/lost-uploads.ts. */
  readonly removeLostUploads?: (nums: Bits) => Promise<void>
}

export interface PlacementParts {
  readonly ownShare: OwnShare
  readonly reports: Reports
  readonly fleet: Fleet
}

/** Content that no device has. `byGroup` counts its chunks, also those that only former versions need. */
export interface Lost extends NamedFiles {
  byGroup: ReadonlyMap<number, number>
}

export const NOTHING_LOST: Lost = { files: 0, paths: [], byGroup: new Map() }

const hexOf = (device: FleetDevice): string => device.key.toString('hex')

function addTo(copies: Uint16Array, held: Uint8Array): void {
  for (let group = 0; group < copies.length; group++) copies[group] += held[group]
}

export class KnownCopies {
  readonly #host: KnownCopiesHost
  readonly #placement: PlacementParts
  /** By device id in hex. */
  readonly #held = new Map<string, HeldGroups>()

  constructor(host: KnownCopiesHost, placement: PlacementParts) {
    this.#host = host
    this.#placement = placement
  }

  /** The devices whose copies count, including this one. Those that are set aside, lost, doubted or discarded do not. */
  remaining(without?: Buffer): FleetDevice[] {
    const { fencing } = this.#host.replica
    const { reports } = this.#placement
    const isCounted = (d: FleetDevice): boolean =>
      !fencing.isAway(d.key) && !d.isLost && !d.isDoubted && reports.stageOf(hexOf(d)) !== 'left'
    return this.#placement.fleet.devices().filter((d) => (this.#isSelf(d) || isCounted(d)) && !without?.equals(d.key))
  }

  /** The remaining devices that are not being drained. */
  staying(without?: Buffer): FleetDevice[] {
    return this.remaining(without).filter((d) => !d.isLeaving)
  }

  /** Whether a device is meant to keep content, either all of it or a share. Assumed until it has reported. */
  isKeeper(device: FleetDevice): boolean {
    const {
      cache,
      replica: { members },
    } = this.#host
    const {
      ownShare: { plan },
      reports,
    } = this.#placement
    const role = members.get(device.key)?.role ?? 'full'
    if (plan && device.capacityBytes > 0) return true
    // Under a plan, only a storage device goes on keeping everything when it offers nothing.
    if (plan && role !== 'storage' && (role !== 'full' || device.offeredBytes !== undefined)) return false
    if (this.#isSelf(device)) return cache.givenBytes === null
    const report = reports.of(hexOf(device))
    return report ? isStoring(report) : role !== 'read-only'
  }

  /**
   * The minimum number of devices that are known to hold any piece of content. Caches and drained devices do not count,
   * because their copies may be removed. `isAllHere` skips the search for chunks that are elsewhere.
   */
  async least(isAllHere = false): Promise<number> {
    const copies = await this.#copiesByGroup(this.staying())
    const own = this.#ownGroups(copies.length, isAllHere)
    let least = copies[0] + own[0]
    for (let group = 1; group < copies.length && least > 0; group++) least = Math.min(least, copies[group] + own[group])
    return least
  }

  get isThisKeeper(): boolean {
    return this.#placement.ownShare.plan?.isTakingPart ?? this.#host.cache.givenBytes === null
  }

  /** Whether this device is meant to hold a chunk. */
  isOwed(id: Buffer): boolean {
    return this.isThisKeeper && (this.#placement.ownShare.plan?.isMine(id) ?? true)
  }

  /**
   * Returns a function that gives the keys of the other devices to wait for, before a new chunk may take the place of
   * older ones. These devices are meant to hold it, and have not reported that they do.
   *
   * A device that was set aside counts too, unless it had everything. It may have edited a file without having
   * its old chunks, and then needs them when it returns. It also counts if this device is on its own. This one may then
   * be the one to resync, to a tree that still has old chunks which were never sent.
   */
  async awaitedHolders(nowMs: number): Promise<(id: Buffer) => Buffer[]> {
    const { fencing, liveness } = this.#host.replica
    const { ownShare, fleet, reports } = this.#placement
    const { plan } = ownShare
    const keepers = new Map<FleetDevice, Uint16Array>()
    for (const d of this.staying()) {
      // Storage devices and read-only devices are never set aside.
      const isSilent = nowMs - liveness.heardMs(d.key) >= ASIDE_AFTER_MS
      if (!this.#isSelf(d) && this.isKeeper(d) && !isSilent) keepers.set(d, await this.#copiesByGroup([d]))
    }
    const dependents = fleet.devices().filter((d) => {
      const report = reports.of(hexOf(d))
      const mayNeed = plan !== null || !this.isKeeper(d) || keepers.size === 0
      return fencing.isAway(d.key) && report?.stage !== 'left' && mayNeed
    })
    return (id) => {
      const group = groupIn(plan, id)
      const holders = plan?.holders(group).map((index) => plan.peers[index])
      const lacking = [...keepers].flatMap(([d, held]) =>
        !held[group] && (holders?.includes(hexOf(d)) ?? true) ? d : [],
      )
      return [...dependents, ...lacking].map(({ key }) => key)
    }
  }

  /** The files with content that none of `devices` is known to have. */
  async missingFrom(devices: readonly FleetDevice[]): Promise<NamedFiles> {
    const connected = this.#host.receipts.peers
    const peers = devices.map(hexOf).filter((peer) => connected.includes(peer))
    const missing = new Bits()
    let isAnswered = true
    for await (const chunks of this.#unreported(devices)) {
      const { held, lacked } = await this.#poll(isAnswered ? peers : [], chunks)
      isAnswered &&= held.size + lacked.size === chunks.length
      for (const { num, id } of chunks) if (!held.has(id.toString('latin1'))) missing.add(num)
    }
    return this.#filesOf(missing)
  }

  /** The needed chunks that none of `devices` has, as far as their reports tell. It asks nobody. */
  async unreportedBy(devices: readonly FleetDevice[]): Promise<Bits> {
    const nums = new Bits()
    for await (const chunks of this.#unreported(devices)) for (const { num } of chunks) nums.add(num)
    return nums
  }

  /** Whether all devices are connected, except those that are set aside, drained, declared lost or read-only. */
  get canAskAll(): boolean {
    const { members } = this.#host.replica
    return !this.staying().some((d) => this.#isAbsent(d) && members.get(d.key)?.role !== 'read-only')
  }

  /** Those of these chunks that are needed, and that no device has. Undefined if some device has not answered. */
  async lackedByAll<T extends Chunk>(chunks: readonly T[]): Promise<readonly T[] | undefined> {
    // Ask twice: a chunk may move from one device to another between their answers.
    for (let round = 0; round < 2; round++) {
      if (!this.canAskAll) return undefined
      const { held, lacked } = await this.#poll(this.#host.receipts.peers, chunks)
      if (chunks.some(({ id }) => !held.has(id.toString('latin1')) && !lacked.has(id.toString('latin1'))))
        return undefined
      chunks = chunks.filter(({ num, id }) => lacked.has(id.toString('latin1')) && this.#isLacked(num))
    }
    return chunks
  }

  /** The content that is not here and that every other device has said it lacks. Nothing counts as lost unless `canAskAll`. */
  async lost(): Promise<Lost> {
    if (!this.canAskAll) return NOTHING_LOST
    const nums = new Bits()
    const byGroup = new Map<number, number>()
    for await (const batch of this.#unreported(this.remaining().filter((d) => !(d.isLeaving && this.#isAbsent(d))))) {
      const chunks = await this.lackedByAll(batch)
      if (!chunks) return NOTHING_LOST
      for (const { num, id } of chunks) {
        const group = groupIn(this.#placement.ownShare.plan, id)
        if (nums.add(num)) byGroup.set(group, (byGroup.get(group) ?? 0) + 1)
      }
    }
    await this.#host.removeLostUploads?.(nums)
    return { ...(await this.#filesOf(nums)), byGroup }
  }

  #isSelf(device: FleetDevice): boolean {
    return device.key.equals(this.#host.device.publicKey)
  }

  #isAbsent(device: FleetDevice): boolean {
    return !this.#isSelf(device) && !this.#host.receipts.peers.includes(hexOf(device))
  }

  #isLacked(num: number): boolean {
    const { chunks } = this.#host
    return chunks.identity(num)?.isNeeded === true && (chunks.get(num)?.seg === ELSEWHERE || chunks.bad.has(num))
  }

  #poll(peers: string[], chunks: readonly Chunk[]): ReturnType<KnownCopiesHost['receipts']['poll']> {
    return this.#host.receipts.poll(
      peers,
      chunks.map(({ id }) => id),
      ANSWER_MS,
    )
  }

  async #filesOf(nums: Bits): Promise<NamedFiles> {
    return (await this.#host.repair?.filesOf(nums)) ?? NOTHING_LOST
  }

  /** 1 for each group that this device is meant to keep and holds completely. */
  #ownGroups(count: number, isAllHere: boolean): Uint8Array {
    const { cache, chunks } = this.#host
    const { ownShare, fleet } = this.#placement
    const { plan } = ownShare
    const own = new Uint8Array(count)
    if (fleet.isLeaving) return own
    if (plan?.isTakingPart && ownShare.isLaid) {
      for (const group of plan.groupsOf(plan.self)) own[group] = 1
      for (const group of ownShare.missing().keys()) own[group] = 0
    } else if (cache.givenBytes === null && isAllHere && chunks.bad.size === 0) {
      own.fill(1)
    } else if (cache.keepsEverything) {
      const { byGroup, isExact } = lackOfAll(chunks)
      if (isExact) own.fill(1)
      for (const group of byGroup.keys()) own[group] = 0
    }
    return own
  }

  /** For each group, how many of `devices` have reported that they hold it. This device is not counted. */
  async #copiesByGroup(devices: readonly FleetDevice[]): Promise<Uint16Array> {
    const {
      ownShare: { plan },
      reports,
    } = this.#placement
    const copies = new Uint16Array(groupCountOf(plan))
    for (const device of devices) {
      const report = this.#isSelf(device) ? undefined : reports.of(hexOf(device))
      if (!report) continue
      let held = this.#held.get(hexOf(device))
      if (held?.report !== report || held.plan !== plan) held = new HeldGroups(report, plan)
      this.#held.set(hexOf(device), held)
      await held.update(this.#host.replica.log)
      addTo(copies, held.groups)
    }
    return copies
  }

  /** Batches of live chunks that no report of `devices` covers. If this device is one of them, only those it lacks. */
  async *#unreported(devices: readonly FleetDevice[]): AsyncGenerator<Chunk[]> {
    const {
      chunks,
      replica: { tree },
    } = this.#host
    const { plan } = this.#placement.ownShare
    tree.rows.flush()
    const { last } = chunks
    const copies = await this.#copiesByGroup(devices)
    if (!copies.includes(0)) return
    const isUnreported = ({ num, id }: Chunk): boolean => num <= last && copies[groupIn(plan, id)] === 0
    const isHereEnough = devices.some((d) => this.#isSelf(d))
    for (let from = 0; ;) {
      const rows = isHereEnough ? chunks.elsewhere(from, SLICE_ROWS.value) : chunks.scan(from, SLICE_ROWS.value)
      const batch = rows.filter((row) => row.isNeeded && isUnreported(row))
      if (batch.length > 0) yield batch
      if (rows.length < SLICE_ROWS.value) break
      from = rows[rows.length - 1].num
      await turn()
    }
    const damaged = isHereEnough ? chunks.damaged().map((num) => ({ num, id: chunks.identity(num)!.id })) : []
    const rest = damaged.filter(isUnreported)
    for (let at = 0; at < rest.length; at += SLICE_ROWS.value) yield rest.slice(at, at + SLICE_ROWS.value)
  }
}
