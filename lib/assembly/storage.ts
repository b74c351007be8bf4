/** Builds a storage peer: a device that keeps a drive's entries, chunks and snapshot but cannot read them. */
import type { GcReport, OnProgress } from '../api.js'
import { SourceSlot } from '../file/fetch.js'
import { deviceNameIn } from '../keys/device-name.js'
import { GRACE_MS, HISTORY_FREE_SHARE } from '../limits.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import { Repair } from '../maintenance/repair.js'
import { Compactor, type Round } from '../maintenance/segment-compaction.js'
import type { Voter } from '../order-services/order-services.js'
import { storageVoter } from '../order-services/services-of.js'
import type { Members } from '../replica/members/members.js'
import { GarbageCollector } from '../storage-peer/garbage-collector.js'
import { HistoryKeepers } from '../storage-peer/history-keepers.js'
import type { SealedInbox } from '../storage-peer/inbox.js'
import { SealedArrivals } from '../storage-peer/sealed-arrivals.js'
import { SealedReplica, type SealedParts } from '../storage-peer/sealed-replica.js'
import { SealedShare } from '../storage-peer/sealed-share.js'
import { Surplus } from '../storage-peer/surplus.js'
import { DeviceVersions } from '../replica/members/device-versions.js'
import { InUse } from '../storage-peer/write-guard.js'
import { Tiering } from '../store/backends/tiering.js'
import { storageFloorBytes } from '../store/room.js'
import { NO_ROOM_MAKER } from '../store/room-maker.js'
import type { StorageHost } from '../swarm/host.js'
import { ownJournal, type Disk } from './disk.js'
import type { UpkeepOptions } from './upkeep.js'

export type StorageOptions = UpkeepOptions &
  Pick<SealedParts, 'keepLogBytes' | 'renewBytes'> &
  Pick<StorageHost, 'random' | 'freshMs' | 'meshShape'>

export interface StorageParts extends Disk, Pick<SealedShare, 'ownShare' | 'reports' | 'factors'> {
  /** The sealed metadata. The next four are its parts. */
  readonly kept: SealedReplica
  readonly log: Log
  readonly journal: Journal
  readonly members: Members
  readonly inbox: SealedInbox
  readonly deviceVersions: DeviceVersions
  readonly replica: Pick<SealedReplica, 'forks' | 'removedLogs'>
  /** Constant, because no program writes to a storage peer. */
  readonly files: StorageHost['files']
  readonly tiering: Tiering
  readonly repair: Repair
  readonly garbageCollector: GarbageCollector
  readonly voter: Voter
  readonly swarmHost: StorageHost
}

/** Builds and starts the parts. If this throws, close those that exist with the disk's lifetime. */
export function assembleStorage(
  disk: Disk,
  { graceMs, keepLogBytes, renewBytes, random, freshMs, meshShape }: StorageOptions,
): StorageParts {
  const { platform, life, keys, db, store, space, room, chunks, timers, replaced, notices, connection } = disk
  const kept = new SealedReplica({ ...disk, driveId: keys.driveId, keepLogBytes, renewBytes })
  const { log, journal, members, inbox, forks, removedLogs } = kept
  const below = {
    ...disk,
    kept,
    deviceVersions: new DeviceVersions({ ...disk, log, journal, members }),
    log,
    journal,
    members,
    inbox,
    replica: { forks, removedLogs },
    files: { dirtyBytes: 0, isLive: false },
  }
  ownJournal(disk, journal)
  life.defer('flush', () => journal.stopped ?? journal.durable())

  const writing = new InUse(store)
  const arrivals = life.own('upkeep', new SealedArrivals({ ...below, flusher: { guard: () => writing.begin() } }, kept))
  room.policy.bind({
    floorBytes: (diskBytes) => storageFloorBytes(diskBytes, kept.head?.totalBytes ?? 0),
    dirtyBytes: () => 0,
  })
  const isFull = (): boolean => room.isHeld('background')
  const tiering = new Tiering(below)
  space.roomMaker.bind({ ...NO_ROOM_MAKER, droppableBytes: () => tiering.droppableBytes })
  tiering.start(replaced !== undefined)
  replaced?.()
  const share = new SealedShare({ ...below, isFull })
  const { ownShare, reports, factors } = share
  // Other devices ignore the reports of a guest, so repeat ours in case this device has just been enrolled.
  members.added.on(() => reports.changed())
  if (db.getMeta('finished') !== 1) {
    db.setMeta('finished', 1)
    journal.touched()
  }
  markLostChunks(below)
  const repair = life.own(
    'upkeep',
    new Repair({
      ...below,
      owed: () => (ownShare.plan ? 'planned' : 'everything'),
      onNotice: (text) => notices.emit(text),
      verifier: platform.makeVerifier(),
    }),
  )
  life.own('upkeep', kept)
  life.own('upkeep', share)
  life.own('upkeep', tiering)

  const compactor = new Compactor({
    db,
    chunks,
    store,
    journal,
    writing,
    isStored: (segment) => tiering.has(segment),
    isPaused: () => tiering.isPaused,
  })
  let compacting: Promise<unknown> = Promise.resolve()
  /** Runs one compaction at a time. */
  const compact = (why: Round, report: GcReport, onProgress?: OnProgress): Promise<void> => {
    const run = compacting.then(async () => {
      const before = compactor.totalBytes
      await compactor.run(why, report, onProgress)
      report.bytesFreed += Math.max(0, before - compactor.totalBytes)
    })
    compacting = run.catch(() => {})
    return run
  }
  const garbageCollector = new GarbageCollector({
    tasks: disk.tasks,
    chunks,
    log,
    journal,
    timers,
    afterMs: graceMs,
    keepers: new HistoryKeepers(below),
    isShortOfRoom: () => isFull() || space.availableBytes(0) < space.totalBytes() * HISTORY_FREE_SHARE,
    head: () => kept.head,
    knowsAllChunks: () => kept.knowsAllChunks,
    lacked: (limit) =>
      ownShare.lacked(limit) ?? chunks.lacking(limit).map(({ id }) => ({ num: chunks.findById(id), id })),
    marked: () => reports.changed(),
    compact: (isAsked, report, onProgress) => compact(isAsked ? 'full' : 'idle', report, onProgress),
  })
  const cache: NonNullable<StorageHost['cache']> = {
    get keepsEverything() {
      return share.keepsEverything
    },
    get isFull() {
      return isFull()
    },
    holders: null,
  }
  const surplus = new Surplus({
    chunks,
    ownShare,
    journal,
    timers,
    graceMs: graceMs ?? GRACE_MS,
    holders: () => cache.holders,
    sinceMs: () => db.getMeta('plan_since') ?? 0,
    compact: () => compact('shrink', { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }),
  })
  life.inTurn('upkeep', [
    () => compactor.stop(),
    () => garbageCollector.close(),
    () => surplus.close(),
    () => compacting,
  ])

  const voter = storageVoter(below)
  life.defer('handOver', () => voter.retire())
  life.inTurn('network', [() => connection.network?.close(), () => voter.close()])
  const swarmHost: StorageHost = {
    ...below,
    role: 'storage',
    arrivals,
    cache,
    ownShare,
    reports,
    factors,
    repair,
    garbageCollector,
    voter,
    random,
    freshMs,
    meshShape,
    source: new SourceSlot(null),
    get deviceName() {
      return deviceNameIn(db)
    },
    get keepsEverything() {
      return share.keepsEverything
    },
    takePlan: (plan) => share.takePlan(plan),
    share: () => {},
    snapshot: () => kept.snapshot(),
  }
  kept.start()
  return { ...below, ownShare, reports, factors, tiering, repair, garbageCollector, voter, swarmHost }
}

/**
 * Marks the chunks of a truncated or missing segment as damaged, so that they are fetched again. They keep their places,
 * because compaction would otherwise delete a segment that comes back.
 */
function markLostChunks({ db, chunks, store, journal }: Disk & { journal: Journal }): void {
  const sizes = store.usage()
  const ends = db.sql.prepare('SELECT seg, max(off + len) AS end FROM chunk WHERE seg > 0 GROUP BY seg').all() as {
    seg: number
    end: number
  }[]
  const lost = db.sql.prepare('SELECT num FROM chunk WHERE seg = ? AND off + len > ?').pluck()
  for (const { seg, end } of ends) {
    const size = sizes.get(seg) ?? 0
    if (end <= size) continue
    for (const num of lost.all(seg, size) as number[]) chunks.bad.add(num)
    journal.touched()
  }
}
