/** Links the devices that have or keep a chunk, if this device reaches them only through others (../mesh/mesh.ts). */
import { groupIn } from '../../placement/held-groups.js'
import { isStoring, isWhole, NO_PLAN } from '../../placement/report.js'
import { BoundedMap } from '../../util/bounded-map.js'
import type { SwarmHost } from '../host.js'
import type { Mesh } from '../mesh/mesh.js'
import { keyOf, type Peer } from '../messages.js'
import type { KnownHolders } from './known-holders.js'

/** Devices that are tried at a time when a chunk's holders are not known. */
const SEARCHED_AT_ONCE = 4
/** The time between two steps of a search, if a program waits and if none does. */
const STEP_MS = { urgent: 200, background: 5000 }
/** A device that was searched in vain is not linked again for background work for this long. */
const AGAIN_MS = 5 * 60_000
const MAX_SEARCHED = 1024

export interface HolderSearchHost {
  readonly drive: Pick<SwarmHost, 'ownShare' | 'reports' | 'timers'>
  readonly mesh: Pick<Mesh, 'dialable' | 'reach'>
  readonly known: KnownHolders
  /** The peers that store this chunk permanently. */
  keepers(id: Buffer): Peer[]
}

export class HolderSearch {
  readonly #host: HolderSearchHost
  readonly #searchedMs = new BoundedMap<Peer, number>(MAX_SEARCHED)
  #stepMs = -Infinity
  /** Background work searches only for a chunk that has been missed repeatedly. */
  #sample: { key: string; firstMs: number; lastMs: number } | undefined

  constructor(host: HolderSearchHost) {
    this.#host = host
  }

  get mesh(): HolderSearchHost['mesh'] {
    return this.#host.mesh
  }

  /** The chunk's author, the devices that have announced it, and its holders under the plan. */
  likely(id: Buffer): Peer[] {
    const { known, drive } = this.#host
    return [...known.of(id), ...(drive.ownShare?.plan?.holdersOf(id) ?? [])]
  }

  /** No peer could provide a chunk. `isUrgent`: a program waits for it, or it is pinned. */
  missed(id: Buffer, isUrgent: boolean): void {
    const { mesh, drive } = this.#host
    const { dialable } = mesh
    if (dialable.length === 0) return
    const nowMs = drive.timers.nowMs()
    const likely = this.likely(id).filter((device) => dialable.includes(device))
    if (likely.length > 0 && (isUrgent || drive.ownShare?.plan)) return void mesh.reach(likely)
    if (!isUrgent && !this.#isMissedAgain(id, nowMs)) return
    if (nowMs - this.#stepMs < (isUrgent ? STEP_MS.urgent : STEP_MS.background)) return
    this.#stepMs = nowMs
    const isDue = (device: Peer): boolean => isUrgent || nowMs - (this.#searchedMs.get(device) ?? -Infinity) >= AGAIN_MS
    const reported = dialable.filter((device) => this.#reportOn(device, id) === 'has')
    const unknown = dialable.filter((device) => this.#reportOn(device, id) !== (isUrgent ? 'has' : 'lacks'))
    const next = [...new Set([...likely, ...reported, ...unknown])].filter(isDue).slice(0, SEARCHED_AT_ONCE)
    for (const device of next) this.#searchedMs.set(device, nowMs)
    void mesh.reach(next)
  }

  /** A chunk has come from this peer. */
  served(peer: Peer): void {
    this.#searchedMs.delete(peer)
  }

  /**
   * Links the holders of these chunks under the plan, or else enough devices that store everything to have `count` of
   * them. Returns like Mesh.reach.
   */
  reachKeepers(ids: readonly Buffer[], count: number): Promise<void> | undefined {
    const { mesh, drive, keepers } = this.#host
    const plan = drive.ownShare?.plan
    if (plan && ids.length > 0) return mesh.reach([...new Set(ids.flatMap((id) => plan.holdersOf(id)))])
    const linked = keepers(ids.at(0) ?? NO_PLAN)
    const stores = (device: Peer): boolean => {
      const report = drive.reports?.of(device)
      return report !== undefined && isStoring(report)
    }
    const more = linked.length < count ? mesh.dialable.filter(stores) : []
    return mesh.reach([...linked, ...more].slice(0, count))
  }

  #isMissedAgain(id: Buffer, nowMs: number): boolean {
    const key = keyOf(id)
    if (!this.#sample || nowMs - this.#sample.lastMs > 3 * STEP_MS.background)
      this.#sample = { key, firstMs: nowMs, lastMs: nowMs }
    if (this.#sample.key !== key) return false
    this.#sample.lastMs = nowMs
    return nowMs - this.#sample.firstMs >= STEP_MS.background
  }

  /** A report says nothing about a cache, or about the chunks that a device has besides its share. */
  #reportOn(device: Peer, id: Buffer): 'has' | 'lacks' | undefined {
    const { reports, ownShare } = this.#host.drive
    const report = reports?.of(device)
    const plan = ownShare?.plan ?? null
    if (report && isWhole(report, groupIn(plan, id), plan ?? { digest: NO_PLAN })) return 'has'
    return report?.lacks.get(groupIn(plan, id)) && !plan ? 'lacks' : undefined
  }
}
