/** A storage peer's part in placement. It cannot read the settings, so it gets the plan from a device that can. */
import type { Clock, Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import { FactorTable } from '../placement/factor-table.js'
import { Lacking } from '../placement/fetch-queue.js'
import { OwnShare } from '../placement/own-share.js'
import { Plan } from '../placement/plan.js'
import { ReportTable } from '../placement/report-table.js'
import { Reports } from '../placement/reports.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { SealedReplica } from './sealed-replica.js'

export interface SealedShareParts {
  readonly db: Database
  readonly keys: DriveKeys
  readonly device: Device
  readonly clock: Clock
  readonly timers: Timers
  readonly chunks: ChunkTable
  readonly store: SegmentStore
  readonly kept: SealedReplica
  /** Whether the disk was full a moment ago. */
  isFull(): boolean
}

export class SealedShare {
  readonly ownShare: OwnShare
  readonly reports: Reports
  readonly factors: FactorTable
  readonly #p: SealedShareParts

  constructor(parts: SealedShareParts) {
    this.#p = parts
    const { db, keys, device, clock, timers, chunks, store, kept, isFull } = parts
    const { log, journal, members } = kept
    const touched = (): void => journal.touched('derived')
    const ownShare: OwnShare = (this.ownShare = new OwnShare({
      lacking: new Lacking(db),
      chunks,
      timers,
      touched,
      rate: () => Infinity,
      copiesElsewhere: (group) => this.reports.copiesElsewhere(group, ownShare.plan!),
    }))
    this.factors = new FactorTable(db)
    this.factors.changed.on((id) => ownShare.refactored(id))
    // Entries can arrive before the snapshot. A report must not cover them while older chunks are still unknown.
    let coveredLogs = new Map<string, number>()
    this.reports = new Reports({
      table: new ReportTable(db),
      driveId: keys.driveId,
      device,
      clock,
      timers,
      ownShare,
      chunks,
      isFull,
      touched,
      isMember: (key) => members.get(key) !== undefined,
      logs: () => (kept.knowsAllChunks ? (coveredLogs = log.headsById()) : coveredLogs),
      enterWrites: () => Promise.resolve(),
      heads: () => {
        // It may have entries of a removed device that no other device accepts any more.
        const removed = members.removedWriters().map((member) => member.device)
        const heads = [...log.heads()].filter(([inc]) => !removed.some((key) => key.equals(log.deviceOf(inc))))
        return new Map(heads.map(([inc, seq]) => [log.incarnationId(inc).toString('latin1'), seq]))
      },
      keepsEverything: () => kept.knowsAllChunks,
      usedBytes: () => [...store.usage().values()].reduce((sum, bytes) => sum + bytes, 0),
      settle: () => journal.settle(),
    })
    const plan = db.getMeta('plan')
    if (plan && plan.length > 0) ownShare.set(Plan.decode(plan, device.publicKey, this.factors))
  }

  /** A storage peer without a capacity is not in the plan. It keeps everything, in addition to the planned copies. */
  get keepsEverything(): boolean {
    return this.#p.kept.knowsAllChunks && this.ownShare.plan === null
  }

  /** Empty `bytes` mean that there is no plan. A plan that cannot be decoded is ignored. */
  takePlan(bytes: Buffer): void {
    const {
      db,
      device,
      clock,
      kept: { journal },
    } = this.#p
    if (journal.stopped) return
    let plan: Plan | null = null
    try {
      if (bytes.length > 0) plan = Plan.decode(bytes, device.publicKey, this.factors)
    } catch (error) {
      if (!isDfsError(error, 'EIO') && !isDfsError(error, 'EINVAL')) throw error
      return
    }
    if (plan && (plan.self < 0 || plan.placement.devices[plan.self].capacityBytes === 0)) plan = null
    if (plan ? this.ownShare.plan?.digest.equals(plan.digest) : !this.ownShare.plan) return
    db.setMeta('plan', plan?.bytes ?? Buffer.alloc(0))
    db.setMeta('plan_since', Math.floor(clock.nowMs()))
    journal.touched()
    this.ownShare.set(plan)
  }

  close(): void {
    try {
      if (!this.#p.kept.journal.stopped) this.reports.flush()
    } finally {
      this.ownShare.close()
    }
  }
}
