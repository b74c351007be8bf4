/**
 * What a simulated device has for a plan: settings, fleet, queue and reports as
 * they are, and in place of cache and collector a few lines that drop dead chunks
 * and let go of what the plan does not want here, by the rules of lib/cache/cache.ts.
 */
import { EVICT_COPIES, type Holders } from '../../../lib/cache/cache.js'
import { FRESH_MS, GRACE_MS } from '../../../lib/limits.js'
import type { Disk } from '../../../lib/assembly/disk.js'
import type { Metadata } from '../../../lib/assembly/metadata.js'
import { DrivePlacement } from '../../../lib/placement/drive-placement.js'
import type { Plan } from '../../../lib/placement/plan.js'
import { ELSEWHERE } from '../../../lib/store/chunk-table.js'
import type { SwarmHost } from '../../../lib/swarm/host.js'
import type { SimStore } from './disk.js'
import type { SimDevice } from './device.js'

const TICK_MS = 2000
/** Chunks that are let go of at a time. */
const BATCH = 16

/** What devices say, and know of each other. */
export interface Placed extends Pick<DrivePlacement, 'settings' | 'ownShare' | 'fleet' | 'reports' | 'factors'> {
  readonly cache: NonNullable<SwarmHost['cache']>
}

export class SimPlacing implements Placed {
  readonly settings
  readonly ownShare
  readonly fleet
  readonly reports
  readonly factors
  readonly cache
  readonly #placement: DrivePlacement
  readonly #p: Omit<Disk & Metadata, 'device' | 'store'> & { device: SimDevice; store: SimStore }
  #sinceMs = 0
  #isWorking = false
  /** Surplus chunks to pass over. Like the cache, this goes on after those that others did not confirm. */
  #refused = 0

  constructor(device: SimDevice, parts: Disk & Metadata, store: SimStore) {
    this.#p = { ...parts, device, store }
    const { life, timers, journal } = parts
    const cache = this.cache = {
      get keepsEverything() { return placement.ownShare.plan === null }, isFull: false, holders: null as Holders | null, givenBytes: null, usedBytes: 0,
      planChanged: (isOther: boolean) => { if (isOther) this.#sinceMs = timers.nowMs() },
    }
    const placement: DrivePlacement = this.#placement = life.own('intake', new DrivePlacement({
      ...parts, cache, get diskBytes() { return device.diskBytes }, sync: () => journal.durable(), exchangeMail: async () => [],
      receipts: { members: [], peers: [], poll: async () => ({ held: new Set(), lacked: new Set() }) },
      onNotice: (text) => {
        device.world.count(text.includes('lost') ? 'called lost' : text.includes('back') ? 'called back' : 'doubted')
        if (text.includes('failed to prove')) device.world.broken(device, new Error(text))
      },
    }))
    ;({ settings: this.settings, ownShare: this.ownShare, fleet: this.fleet, reports: this.reports, factors: this.factors } = placement)
  }

  /** When the metadata is there. */
  start(): void {
    const { timers } = this.#p
    // As a device that was off cannot tell for how long.
    this.#sinceMs = timers.nowMs()
    this.#placement.start()
    timers.every(TICK_MS, () => {
      if (this.#isWorking) return
      this.#isWorking = true
      this.#work().catch((e: Error) => this.#p.device.world.broken(this.#p.device, e)).finally(() => { this.#isWorking = false })
    })
  }

  async #work(): Promise<void> {
    const { timers, chunks, replica, store, device, db } = this.#p
    const { journal, tree } = replica
    tree.rows.flush()
    const gone: { seg: number; off: number }[] = []
    const place = (num: number) => {
      const row = chunks.get(num)
      if (row && row.seg > 0) gone.push({ seg: row.seg, off: row.off })
    }
    for (const num of db.sql.prepare('SELECT num FROM chunk WHERE refs = 0').pluck().all() as number[]) {
      place(num)
      device.world.dropped(device, chunks.identity(num)!.id)
      chunks.remove(num)
      journal.touched()
      device.world.count('chunk dropped')
    }
    const { plan } = this.ownShare
    if (plan && this.ownShare.isLaid && this.cache.holders && timers.nowMs() - this.#sinceMs > GRACE_MS) {
      const surplus = (db.sql.prepare(`SELECT num, id FROM chunk WHERE seg <> ${ELSEWHERE} AND refs > 0`).all() as { num: number; id: Buffer }[]).filter((c) => !plan.isMine(c.id)).slice(this.#refused, this.#refused + BATCH)
      const sinceMs = timers.nowMs()
      const watch = chunks.watch()
      const confirmed = await this.cache.holders.confirm(surplus, EVICT_COPIES).finally(() => watch.stop())
      this.#refused = surplus.length < BATCH ? 0 : this.#refused + confirmed.filter((isHeld) => !isHeld).length
      if (device.live?.replica !== replica || this.ownShare.plan !== plan) return
      surplus.forEach((c, i) => {
        // What is dead meanwhile others have dropped.
        if (!confirmed[i] || watch.named.has(c.num) || (chunks.get(c.num)?.seg ?? ELSEWHERE) === ELSEWHERE || chunks.identity(c.num)!.refs === 0) return
        place(c.num)
        chunks.move(c.num, ELSEWHERE, 0)
        journal.touched()
        device.world.count('chunk let go')
        device.world.letGo(device, c.id, copiesWanted(plan, c.id), sinceMs)
      })
    }
    if (gone.length === 0) return
    await journal.durable()
    if (device.live?.replica !== replica) return
    const named = new Set((db.sql.prepare('SELECT seg, off FROM chunk WHERE seg > 0').all() as { seg: number; off: number }[]).map((r) => `${r.seg}:${r.off}`))
    for (const { seg, off } of gone) if (!named.has(`${seg}:${off}`)) store.drop(seg, off)
  }
}

function copiesWanted(plan: Plan, id: Buffer): number {
  return Math.min(plan.copiesOf(id), plan.placement.devices.filter((d) => !d.isDrained && d.capacityBytes > 0).length)
}

/** Applies the same checks to the real cache and collector of a device with all layers. */
export function watchPlacing(device: SimDevice): void {
  const { world, s: { chunks, placement } } = device
  const [move, remove] = [chunks.move.bind(chunks), chunks.remove.bind(chunks)]
  chunks.remove = (num) => {
    world.dropped(device, chunks.identity(num)!.id)
    world.count('chunk dropped')
    remove(num)
  }
  chunks.move = (num, seg, off) => {
    const { id, refs } = chunks.identity(num)!
    const isSpare = device.s.db.sql.prepare('SELECT past >= refs FROM chunk WHERE num = ?').pluck().get(num) === 1
    move(num, seg, off)
    const { plan } = placement!.ownShare
    if (seg !== ELSEWHERE || !plan || refs === 0 || isSpare) return
    world.count('chunk let go')
    world.letGo(device, id, copiesWanted(plan, id), world.net.nowMs - FRESH_MS)
  }
}
