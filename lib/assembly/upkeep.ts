/** The upkeep layer: placement, the cache, garbage collection, repair, history, and back ends. */
import { Backups } from '../backup/backups.js'
import { Cache } from '../cache/cache.js'
import { ArrivingPacks } from '../git/arriving-packs.js'
import { CopyExcluder } from '../git/copy-excluder.js'
import { NotableRepositories } from '../git/notable-repositories.js'
import { RefKeeper } from '../git/ref-keeper.js'
import { FormerAvailability } from '../history/former-availability.js'
import { FormerContent } from '../stand-ins/former-content.js'
import { DownloadRoom } from '../history/download-room.js'
import { HistoryBudget } from '../history/history-budget.js'
import { LostHistory } from '../history/lost-history.js'
import { PastFolders } from '../history/past-folders.js'
import { Retention } from '../history/retention.js'
import { RecentChangeLog } from '../history/recent/recent-changes.js'
import { NamedSnapshots } from '../history/snapshots/named-snapshots.js'
import { Trash } from '../history/trash.js'
import { DoubtfulLines } from '../join/doubtful-lines.js'
import { KeptFiles } from '../join/kept-files.js'
import { Mailboxes } from '../mailbox/mailboxes.js'
import { Collector } from '../maintenance/gc.js'
import type { Owed } from '../maintenance/missing-chunks.js'
import { PendingRepacks } from '../maintenance/repack/pending-repacks.js'
import { Repacker } from '../maintenance/repack/repacker.js'
import { Repair } from '../maintenance/repair.js'
import { WaitingCost } from '../maintenance/waiting-cost.js'
import { OfflineWork } from '../offline-work/offline-work.js'
import type { OrderServices } from '../order-services/order-services.js'
import { DrivePlacement } from '../placement/drive-placement.js'
import { HandOver } from '../placement/hand-over.js'
import { SoleCopies } from '../placement/sole-copies.js'
import { AfterMerge } from '../replica/after-merge.js'
import { Tiering } from '../store/backends/tiering.js'
import { autoFloorBytes } from '../store/room.js'
import { firstToMakeRoom } from '../store/room-maker.js'
import { ConflictBases } from '../text-merge/conflict-bases.js'
import { PathApi } from '../vfs/path-api.js'
import { SupersededCopies } from '../vfs/superseded/superseded-copies.js'
import { PartedJournals } from '../vfs/views/parted-journals.js'
import { SyncWishes } from '../vfs/sync-wishes.js'
import { removeLostUploads } from '../maintenance/lost-uploads.js'
import type { Inode } from '../tree/inode.js'
import { needsAllObjects } from '../whole-folders/checkout-versions.js'
import { CheckoutGate } from '../whole-folders/checkout-gate.js'
import { CheckoutJudge } from '../whole-folders/checkout-judge.js'
import { ClosedMixtures } from '../whole-folders/closed-mixtures.js'
import { savedVersions } from '../whole-folders/folder-conflicts.js'
import { FolderViews } from '../whole-folders/folder-views.js'
import { MinorCopies, stateLimitOf } from '../whole-folders/minor-copies.js'
import { MixtureRemover } from '../whole-folders/mixture-remover.js'
import { ProvisionalVersions } from '../whole-folders/provisional-versions.js'
import { Transactions } from '../whole-folders/transactions.js'
import { VersionEdits } from '../whole-folders/version-edits.js'
import { VersionSaver } from '../whole-folders/version-saver.js'
import { AllConflicts } from './all-conflicts.js'
import type { Content } from './content.js'
import type { Disk } from './disk.js'
import type { Metadata } from './metadata.js'

export interface UpkeepOptions {
  /** How long a chunk stays after this device has stopped needing it. The default is GRACE_MS of lib/limits.ts. */
  graceMs?: number
}

export interface Upkeep extends Pick<DrivePlacement, 'ownShare' | 'fleet' | 'reports' | 'factors'> {
  readonly tiering: Tiering
  readonly collector: Collector
  readonly pendingRepacks: PendingRepacks
  readonly repacker: Repacker
  readonly placement: DrivePlacement
  readonly cache: Cache
  readonly repair: Repair
  readonly soles: SoleCopies
  /** Hands the content that only this device has over to other devices. */
  readonly leaving: HandOver
  readonly former: FormerContent
  readonly wishes: SyncWishes
  readonly paths: PathApi
  readonly retention: Retention
  readonly historyBudget: HistoryBudget
  readonly backupJobs: Backups
  readonly mailboxJobs: Mailboxes
  readonly trashCan: Trash
  readonly changeLog: RecentChangeLog
  readonly pastFolders: PastFolders
  readonly namedSnapshots: NamedSnapshots
  readonly gitRefs: RefKeeper
  readonly gitExcludes: CopyExcluder
  readonly checkoutGate: CheckoutGate
  readonly arrivingPacks: ArrivingPacks
  readonly repositories: NotableRepositories
  readonly allConflicts: AllConflicts
  readonly conflictBases: ConflictBases
  readonly supersededCopies: SupersededCopies
  readonly offlineWork: OfflineWork
  readonly afterMerge: AfterMerge
  readonly waitingCost: WaitingCost
  readonly unsharedFiles: KeptFiles
  /** Which chunks should be on this device. */
  owed(): Owed
  /** Removes the temporary files that a killed session has left. */
  clearLeftovers(): Promise<void>
}

export function openUpkeep(
  below: Disk & Metadata & Content & { order: OrderServices },
  { graceMs }: UpkeepOptions,
): Upkeep {
  const {
    platform,
    life,
    keys,
    space,
    room,
    notices,
    connection,
    replica,
    journal,
    engine,
    files,
    reader,
    posix,
    order,
  } = below
  const onNotice = (text: string): void => notices.emit(text)
  room.policy.bind({
    floorBytes: (diskBytes) => replica.settings.keepFreeBytes ?? autoFloorBytes(diskBytes),
    dirtyBytes: () => files.dirtyBytes,
  })
  const tiering = life.own('upkeep', new Tiering(below))
  const collector = new Collector({ ...below, tiering })
  life.defer('upkeep', () => collector.stop())
  // Placement decides what the cache may hold, and reports what the cache does hold.
  const placement: DrivePlacement = life.own(
    'intake',
    new DrivePlacement({
      ...below,
      onNotice,
      sync: () => posix.sync(),
      exchangeMail: () => mailboxJobs.exchange(),
      removeLostUploads: (lost) => removeLostUploads({ ...below, paths }, lost),
      get cache() {
        return cache
      },
      get repair() {
        return repair
      },
      get diskBytes() {
        return Math.max(0, cache.usedBytes + space.freeBytes(files.dirtyBytes) - room.floorBytes)
      },
    }),
  )
  const { ownShare, fleet, reports, factors } = placement
  const cache: Cache = life.own('upkeep', new Cache({ ...below, collector, ownShare, fleet, graceMs }))
  const owed = (): Owed => (ownShare.plan ? 'planned or pinned' : cache.keepsEverything ? 'everything' : 'pinned')
  const repair: Repair = life.own('upkeep', new Repair({ ...below, owed, onNotice, verifier: platform.makeVerifier() }))
  const pendingRepacks = life.own(
    'intake',
    new PendingRepacks({ ...below, collector, copies: placement.copies, pins: cache.pins }),
  )
  below.source.repacks.bind(pendingRepacks)
  const repacker = life.own('intake', new Repacker({ ...below, ownShare, pendingRepacks }))
  const soles = new SoleCopies({ ...below, placement, ownShare, reports })
  const leaving = new HandOver({ ...below, soles, reports })
  const former = life.own('intake', new FormerContent({ ...below, cache }))
  const wishes = new SyncWishes({
    isConnected: () => connection.network !== null,
    hasStrongOrder: () => !below.engine.ownLog,
    checkConfirms: () => order.checkConfirms(),
  })
  const paths: PathApi = new PathApi({ ...below, cache, wishes })
  let clearing: Promise<void> | undefined
  const clearLeftovers = async (): Promise<void> => {
    if (!keys.canWrite) return
    await (clearing ??= paths
      .clearUnfinished(() => !life.isClosing && !journal.stopped)
      .finally(() => {
        clearing = undefined
      }))
  }
  life.defer('intake', () => clearing?.catch(() => {}))
  const past = { ...below, paths, content: new FormerAvailability(below) }
  const retention = life.own('intake', new Retention({ ...past, collector }))
  const backupJobs = life.own('intake', new Backups({ ...below, collector }))
  const mailboxJobs: Mailboxes = life.own(
    'intake',
    new Mailboxes({ ...below, reports, copies: placement.copies, soles, cache, former, owed }),
  )
  below.source.mailboxes.bind(mailboxJobs)
  const trashCan = new Trash(past)
  const pastFolders = life.own('intake', new PastFolders(below))
  const namedSnapshots = life.own('intake', new NamedSnapshots({ ...below, paths }))
  const historyBudget = life.own('intake', new HistoryBudget({ ...below, collector, cache }))
  life.own('intake', new LostHistory({ ...below, ownShare, copies: placement.copies }))
  life.own('intake', new DownloadRoom({ ...below, collector, cache, tiering, repair, historyBudget }))
  const versions = savedVersions(replica)
  const hasOtherVersion = (repository: Inode): boolean => needsAllObjects({ replica, versions }, repository)
  const gitRefs = life.own('intake', new RefKeeper({ ...below, versions, hasOtherVersion }))
  const gitExcludes = life.own('intake', new CopyExcluder(below))
  const arrivingPacks = life.own('intake', new ArrivingPacks({ ...below, cache }))
  const repositories = new NotableRepositories(below)
  const transactions = new Transactions(below)
  const closedMixtures = new ClosedMixtures(below)
  const folderViews = life.own('intake', new FolderViews({ ...below, versions, closedMixtures }))
  posix.folders.bind(folderViews)
  const folders = {
    ...below,
    paths,
    versions,
    closedMixtures,
    folderViews,
    fileViews: order.views,
    edits: new VersionEdits(below),
  }
  const versionSaver = life.own(
    'intake',
    new VersionSaver({ ...folders, transactions, delegations: order.delegations }),
  )
  below.inbox.gate.bind(versionSaver)
  const binaryLimitOf = (copy: number): number | undefined => stateLimitOf(below.tree, copy)
  const conflictBases = life.own('intake', new ConflictBases({ ...below, binaryLimitOf }))
  const supersededCopies = life.own('intake', new SupersededCopies(below))
  const minorCopies = life.own('intake', new MinorCopies({ ...below, transactions, conflictBases, supersededCopies }))
  const partedJournals = life.own('intake', new PartedJournals(below))
  const allConflicts = new AllConflicts({ ...folders, repositories, minorCopies, partedJournals, gitExcludes, gitRefs })
  const offlineWork = life.own('intake', new OfflineWork(below))
  const checkoutJudge = life.own('intake', new CheckoutJudge(folders))
  const checkoutGate = new CheckoutGate(folders, checkoutJudge)
  const afterMerge = new AfterMerge(below, [
    conflictBases,
    supersededCopies,
    partedJournals,
    offlineWork,
    // Stand-ins learn of a merge through Posix, because they have to be in place before the mounts are told.
    { mayBeFinal: () => former.mayBeFinal() },
    gitRefs,
    gitExcludes,
    arrivingPacks,
    repositories,
    versionSaver,
    folderViews,
    checkoutJudge,
    life.own('intake', new MixtureRemover(folders)),
    life.own('intake', new ProvisionalVersions(folders)),
    minorCopies,
    new DoubtfulLines(below),
  ])

  space.roomMaker.bind({
    // History goes last: the others give up nothing that cannot be fetched again.
    makeRoom: (bytes) =>
      firstToMakeRoom([() => tiering.makeRoom(), () => cache.makeRoomFor(bytes), () => historyBudget.makeRoom(bytes)]),
    historyBytes: () => historyBudget.spareBytes,
    dropHistory: () => historyBudget.dropForDeletion(),
    reclaimableBytes: () => collector.reclaimableBytes(),
    droppableBytes: () => tiering.droppableBytes,
    mayKeep: (chunk, bytes) => cache.mayKeep(chunk, bytes),
  })
  const isAnyFull = (): boolean => fleet.devices().some(({ key }) => reports.of(key.toString('hex'))?.isFull)
  const waitingCost = new WaitingCost({ ...below, isAnyFull })
  life.defer('intake', () => waitingCost.idle())
  replica.finality.bind({
    isWaitCostly: () => waitingCost.isHigh(),
    statesSoon: () => collector.isMuchRemoved,
    statesLater: () => cache.pins.open.isAwaiting,
    mayBeFinal: () => afterMerge.mayBeFinal(),
    catchUp: () => Promise.all([supersededCopies.flush(), offlineWork.flush()]),
  })
  // If the order does not merge content, a name refers only to the decided version.
  if (engine.rules.mergesContent) posix.standIns.bind(former)
  reader.prefetcher.policy.bind({
    isOn: () => replica.settings.get('prefetch') !== 'off',
    isPaused: () => below.trafficRules.holdsDownloads || room.spareBytes <= 0,
    roomBytes: () => Math.max(0, Math.min(cache.roomBytes, room.spareBytes)),
  })
  reader.chunkUsed.on((chunk) => cache.used(chunk))
  room.changed.on(() => room.isHeld('background') && historyBudget.look())
  return {
    tiering,
    collector,
    pendingRepacks,
    repacker,
    placement,
    ownShare,
    fleet,
    reports,
    factors,
    cache,
    repair,
    soles,
    leaving,
    former,
    wishes,
    paths,
    retention,
    historyBudget,
    backupJobs,
    mailboxJobs,
    trashCan,
    changeLog: new RecentChangeLog({ ...past, conflictBases }),
    pastFolders,
    namedSnapshots,
    gitRefs,
    checkoutGate,
    gitExcludes,
    arrivingPacks,
    repositories,
    allConflicts,
    conflictBases,
    supersededCopies,
    offlineWork,
    afterMerge,
    waitingCost,
    unsharedFiles: new KeptFiles({ ...below, paths }),
    owed,
    clearLeftovers,
  }
}
