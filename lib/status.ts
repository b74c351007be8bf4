/** What `dfs status` and `dfs devices` show. Devices are known from certificates, logs and links, none of which needs a key to read. */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DeviceStatus, FileCopies, PeerStatus, DriveStatus, QuorumStatus, TreeDifference } from './api.js'
import type { Clock, Timers } from './clock.js'
import type { DriveKeys } from './keys/derive.js'
import type { Device } from './keys/device.js'
import { keyIdentifier } from './membership/member-keys.js'
import { isKeyChecked, keyReminders, type KeyRecordHost } from './membership/key-checks.js'
import { decodeZ32, encodeZ32 } from './keys/zbase32.js'
import type { Log } from './log/log.js'
import type { Files } from './file/files.js'
import type { DriveEngine, LogFollower, OrderEngine } from './order/engine.js'
import type { Members } from './replica/members/members.js'
import type { Replica } from './replica/replica.js'
import type { Fleet } from './placement/fleet.js'
import type { OwnShare } from './placement/own-share.js'
import type { Reports } from './placement/reports.js'
import type { Database } from './store/index/database.js'
import { lastSeen, knownPeers } from './swarm/known-peers.js'
import type { Cache } from './cache/cache.js'
import type { DriveNetwork } from './swarm/host.js'
import type { DrivePlacement } from './placement/drive-placement.js'
import { compareVersion, OWN_VERSION } from './protocol.js'
import type { DeviceVersions } from './replica/members/device-versions.js'
import type { Repair } from './maintenance/repair.js'
import type { SegmentStore } from './store/segments/segments.js'
import type { SoleCopies } from './placement/sole-copies.js'
import type { Space } from './store/space.js'
import type { Tiering } from './store/backends/tiering.js'
import type { VerifiedHead } from './replica/snapshot/manifest.js'
import { pauseReason, type PausesHost } from './traffic/paused-devices.js'
import type { TrafficRules } from './traffic/traffic-rules.js'
import { within } from './util/wait.js'
import { skippedWarnings } from './vfs/skipped-changes.js'
import { DIVERGED, type Warnings } from './util/warnings.js'
import { countAll, type Counts } from './store/counts.js'
import { countMissing } from './maintenance/missing-chunks.js'
import type { Journal } from './log/journal.js'
import type { OrderServices, Voter } from './order-services/order-services.js'
import type { FileChunksHost } from './placement/file-chunks.js'
import { copiesOfFile } from './status/file-copies.js'
import { indexDamageOf } from './store/index/damage-notes.js'
import { backupWarnings } from './status/backup-warnings.js'
import { quorumNotes } from './status/quorum-findings.js'
import { formatSpan, MAX_LISTED } from './status/wording.js'
import { shortageOf, shortageWithRemedy } from './status/room-shortage.js'
import type { FreeableHost } from './history/freeable-bytes.js'
import type { Room } from './store/room.js'
import { verdictOf } from './status/verdict.js'
import type { Inode } from './tree/inode.js'
import type { Notices } from './offline-work/notices.js'
import { noticeWarning } from './status/notice-texts.js'
import { reftablesText, type ConflictCounts } from './status/conflict-findings.js'
import { pathOf } from './vfs/conflicts.js'
import type { Membership } from './membership/membership.js'
import { membershipStatus, membershipWarnings } from './membership/membership-status.js'
import type { Tasks } from './faults/tasks.js'
import { faultWarnings } from './status/fault-text.js'
import { awaitsAcceptance } from './placement/acceptance.js'
import { strayFindings, type MountedOn } from './status/stray-files.js'
import type { Repacker } from './maintenance/repack/repacker.js'
import { SystemFolder } from './tree/system-folder.js'
import { damagedStatus } from './status/damaged-status.js'
import { unlessDamaged } from './store/index/page-checks.js'

export interface DeviceList {
  readonly db: Database
  readonly keys: Pick<DriveKeys, 'canWrite' | 'driveName' | 'kind'>
  readonly device: Pick<Device, 'publicKey'>
  readonly deviceName: string
  readonly clock: Pick<Clock, 'nowMs'>
  readonly log: Log
  readonly members: Members
  readonly membership: Membership
  readonly reports: Pick<Reports, 'stageOf' | 'of'>
  readonly deviceVersions: Pick<DeviceVersions, 'of' | 'mismatches'>
  readonly network?: Pick<DriveNetwork, 'indirect'> | null
  /** `asides`: absent on a device that cannot read who was set aside. */
  readonly replica: Pick<Replica, 'forks'> & Partial<Pick<Replica, 'fencing'>>
}

/** Of the drive, and guests that are connected or have another protocol number; this one first. */
export function listDevices(d: DeviceList, peers: PeerStatus[]): DeviceStatus[] {
  const own = encodeZ32(d.device.publicKey)
  const connected = new Map(peers.map((p) => [p.device, p]))
  const indirect = new Set(d.network?.indirect().map(({ device }) => device))
  const seen = lastSeen(d.db)
  const wrote = new Map<string, number>()
  for (const inc of d.log.heads().keys()) {
    const device = encodeZ32(d.log.deviceOf(inc))
    wrote.set(device, Math.max(wrote.get(device) ?? 0, unlessDamaged(() => d.log.lastClockMs(inc)) ?? 0))
  }
  // An idle device shows only through its reports that it is still using a mailbox.
  const reportedMs = (device: string): number => d.db.getMeta('mailboxes') ? Math.min(d.clock.nowMs(), d.reports.of(decodeZ32(device).toString('hex'))?.clockMs ?? 0) : 0
  const one = (device: string, name: string, role: DeviceStatus['role']): DeviceStatus => {
    const isHere = device === own || connected.has(device) || indirect.has(device)
    const isDiscarded = device !== own && d.reports.stageOf(decodeZ32(device).toString('hex')) === 'left'
    const met = device === own ? OWN_VERSION : d.deviceVersions.of(decodeZ32(device))
    // A device that is present through others has been upgraded since.
    const version = isHere && met?.protocol !== OWN_VERSION.protocol ? undefined : met
    return {
      ...(version && { release: version.release }), ...(version && device !== own && { version: compareVersion(version) }),
      device, name, role, isThisDevice: device === own, isConnected: isHere && device !== own, ...(indirect.has(device) && { isIndirect: true as const }),
      isAway: isDiscarded || (d.replica.fencing?.isAway(decodeZ32(device)) ?? false), ...(isDiscarded && { isDiscarded }),
      lastSeenMs: isHere ? d.clock.nowMs() : Math.max(seen.get(device) ?? 0, wrote.get(device) ?? 0, reportedMs(device)) || null,
    }
  }
  const members = d.members.all().map((c) => one(encodeZ32(c.device), c.name, c.role))
  for (const { key, kind, name, role } of d.membership.standing.members) if (kind !== 'key' && !d.members.get(key)) members.push(one(encodeZ32(key), name, role))
  const known = new Set(members.map((m) => m.device))
  // Alone it has no certificate yet; with a weaker key, until it is given one.
  if (!known.has(own)) members.unshift(one(own, d.deviceName, d.keys.canWrite ? 'full' : 'guest'))
  for (const p of connected.values()) if (!known.has(p.device)) members.push(one(p.device, p.name, 'guest'))
  for (const { device, name } of d.deviceVersions.mismatches()) {
    const id = encodeZ32(device)
    if (!known.has(id) && !connected.has(id) && !d.membership.standing.removalOf(device)) members.push(one(id, name, 'guest'))
  }
  return members.sort((a, b) => Number(b.isThisDevice) - Number(a.isThisDevice))
}

/** What placement knows of them; nothing without a plan. */
export function placedDevices(d: { fleet: Fleet; ownShare: OwnShare; reports: Reports }, devices: DeviceStatus[]): DeviceStatus[] {
  const { plan } = d.ownShare
  const fleet = new Map(d.fleet.devices().map((f) => [encodeZ32(f.key), f]))
  return devices.map((device) => {
    const known = fleet.get(device.device)
    if (!known) return device
    const i = plan ? plan.placement.devices.findIndex((p) => p.key.equals(known.key)) : -1
    const report = d.reports.of(known.key.toString('hex'))
    const lacks = [...report?.lacks.values() ?? []]
    return {
      ...device,
      placement: {
        capacityBytes: known.offeredBytes ?? null, zone: known.zone, isLeaving: known.isLeaving, isLost: known.isLost, isDoubted: known.isDoubted, isFull: report?.isFull ?? false,
        share: i < 0 ? null : plan!.placement.shares[i]!, heldBytes: plan && report ? report.heldBytes : null, usedBytes: report?.usedBytes ?? null,
        lacksChunks: report ? lacks.reduce((n, l) => n + l.chunks, 0) : null, lacksBytes: report ? lacks.reduce((n, l) => n + l.bytes, 0) : null,
      },
    }
  })
}

interface StatusHost extends DeviceList {
  readonly tasks: Tasks
  readonly dir: string
  readonly journal: Journal
  readonly network: DriveNetwork | null
  readonly store: SegmentStore
  readonly space: Space
  readonly room: Room
  readonly files: { readonly dirtyBytes: number }
  readonly repair: Pick<Repair, 'status' | 'repairProgress'>
  readonly warnings: Warnings
  readonly tiering: Pick<Tiering, 'status'>
  readonly trafficRules: Pick<TrafficRules, 'traffic' | 'isPaused'>
  readonly connection: PausesHost['connection']
}

export interface DriveStatusHost extends StatusHost, Pick<FreeableHost, 'chunks' | 'collector'> {
  /** Absent where a device has no mounts. */
  readonly local?: { status(): Promise<DriveStatus['local']>; skippedWarnings(): Promise<string[]>; readonly tracked: { warnings(): Promise<string[]> } }
  /** Absent in the simulator. */
  readonly treeChecks?: { differences(): TreeDifference[] }
  readonly offlineWork: { readonly notices: Pick<Notices, 'summaries'> }
  readonly keys: DriveKeys
  readonly engine: Pick<LogFollower, 'unsettled'> & Pick<OrderEngine, 'settled'> & Pick<DriveEngine, 'ownLog' | 'answersSoon'>
  readonly order: Pick<OrderServices, 'name' | 'voter'>
  readonly settings: KeyRecordHost['settings'] & { readonly retentionMs: number }
  readonly timers: Timers
  readonly files: Pick<Files, 'dirtyBytes' | 'dirtyFiles' | 'unlinked'>
  readonly replica: Replica
  readonly inbox: { builtOnRemoved(): Buffer[] }
  readonly mountpoints: readonly MountedOn[]
  readonly refusedPreviews?: ReadonlyMap<string, number>
  readonly cache: Pick<Cache, 'limitBytes' | 'usedBytes' | 'pins'>
  readonly placement: Pick<DrivePlacement, 'status' | 'safety' | 'copies'>
  readonly soles: Pick<SoleCopies, 'status'>
  readonly backupJobs: { list(): NonNullable<DriveStatus['backups']>; readonly copyOfMs: number | undefined }
  readonly mailboxJobs: { list(): NonNullable<DriveStatus['mailboxes']>; unrecovered(): { device: string; name: string; mailbox: string }[] }
  readonly unsharedFiles: { list(): { path: Buffer }[] }
  readonly historyBudget: { status(): DriveStatus['history'] }
  readonly allConflicts: { counts(): Promise<ConflictCounts> }
  readonly repositories: { withReftables(): Promise<Inode[]> }
  readonly repacker: Pick<Repacker, 'status'>
  readonly fleet: Fleet
  readonly ownShare: OwnShare
  readonly reports: Reports
}

/** Voters that are frozen answer late, if at all: then it is told what was known before. */
const LOOK_MS = 1000

/** Undefined where no device votes, as far as is known here. */
async function quorumStatus({ members, device, deviceName }: StatusHost, voter: Voter | undefined): Promise<QuorumStatus | undefined> {
  if (!voter) return undefined
  await Promise.race([Promise.all([voter.look(), voter.checkMembers()]), sleep(LOOK_MS, undefined, { ref: false })])
  const { ids, learners, leader } = voter.view
  if (ids.length === 0) return undefined
  const own = encodeZ32(device.publicKey)
  const voters = [...ids, ...learners].map((id) => ({
    device: id, name: id === own ? deviceName : members.get(decodeZ32(id))?.name ?? id, isConnected: voter.isConnected(id), isLeader: id === leader,
    isLearning: learners.includes(id), ...(voter.hasFailed(id) && { hasFailed: true as const }),
  }))
  const up = ids.filter((id) => voter.isConnected(id) && !voter.hasFailed(id)).length
  const majority = Math.floor(ids.length / 2) + 1
  return { voters, mayLose: leader === '' ? null : Math.max(0, up - majority) }
}

const DISK_FULL = 'the disk of the store is full; changes from other devices cannot be saved until you free some space on it'

/** What a drive and a storage peer have in common. */
async function commonStatus(d: StatusHost, voter: Voter | undefined) {
  const membership = membershipStatus(d.membership)
  const backend = d.tiering.status()
  const indexDamage = indexDamageOf(d.db, d.clock.nowMs())
  const quorum = await quorumStatus(d, voter)
  const size = (name: string) => { try { return statSync(join(d.dir, name)).size } catch { return 0 } }
  return {
    pid: process.pid,
    faults: d.tasks.log.status(),
    drive: d.keys.driveName,
    name: (d.db.getMeta('name') as string | undefined) ?? '',
    device: encodeZ32(d.device.publicKey),
    deviceName: d.deviceName,
    store: d.dir,
    keyKind: d.keys.kind,
    peers: d.network?.peers() ?? [],
    knownPeers: knownPeers(d.db),
    network: (await d.network?.status()) ?? null,
    traffic: await d.trafficRules.traffic(),
    ...(quorum && { quorum }),
    ...d.repair.status,
    ...(indexDamage && { indexDamage }),
    disk: { segments: d.store.hereBytes, index: size('index.db'), wal: size('index.db-wal'), freeBytes: d.space.availableBytes(d.files.dirtyBytes) },
    ...(backend && { backend }),
    dirtyBytes: d.files.dirtyBytes,
    rssBytes: process.memoryUsage.rss(),
    ...(membership && { membership }),
    warnings: [...d.warnings.all, ...membershipWarnings(d.membership, d.clock.nowMs()), ...(d.journal.isShortOfRoom ? [DISK_FULL] : [])],
  }
}

function suggestionsFor(d: DriveStatusHost, reftables: Inode[]): string[] {
  const hasOtherWriters = d.keys.canWrite && d.engine.ownLog && d.replica.members.writers().length > 1
  return [
    ...(hasOtherWriters && reftables.length > 0 ? [reftablesText(reftables.map((gitDir) => String(pathOf(d.replica.tree, gitDir))))] : []),
    ...(d.backupJobs.copyOfMs === undefined && !d.membership.isRemoved ? keyReminders(keyIdentifier(d), d) : []),
  ]
}

function historyWarnings(history: DriveStatus['history'], nowMs: number): string[] {
  if (!history?.shortenedMs) return []
  return [`history was cut short for lack of disk space: some versions from more than ${formatSpan(Math.max(60_000, nowMs - history.shortenedMs))} ago cannot be restored on this device`]
}

const HAS_REJECTED = 'this device has changes that a removed device made after its removal; it will drop them, and sync fully again, when it connects to a full device that never had them'

const LOCAL_DAMAGED = 'files in local folders are damaged, and no other device has them; run `dfs fsck` to list them, then delete or recreate them'

const NOT_REAPPLIED = 'local changes from before the last resync have not been reapplied yet, and no space is freed until they are; if this persists, see daemon.log in the store'

/** The status waits this long for the disk, or for a quorum. */
const DURABLE_MS = 1000

/** Commits what has been flushed and makes it durable. Gives the bytes that a crash could still take; at least 1 for any change. */
async function unsafeBytes(d: DriveStatusHost): Promise<number> {
  const { journal, files } = d
  // What programs are making just now is not to be cut in two by somebody who looks.
  return journal.whole(async () => {
    const committed = commit(d)
    // In the same turn: a flush that ends later is not in this commit, and a later commit could cut the next file.
    const unflushed = files.dirtyBytes || (files.dirtyFiles().next().done ? 0 : 1)
    return await committed ? unflushed : Math.max(1, unflushed)
  })
}

/** Ends the transaction. Resolves to whether its changes became durable log entries in time. */
async function commit({ journal, engine, timers }: DriveStatusHost): Promise<boolean> {
  journal.end()
  const entered = engine.settled()?.then(() => journal.entered()) ?? journal.entered()
  return await within(DURABLE_MS, entered.then(() => true, () => false), timers) ?? false
}

/** How much larger files are than the index says, because of writes that are still in memory. */
function unflushedGrowth({ files }: DriveStatusHost): number {
  let bytes = 0
  for (const { inode } of files.dirtyFiles()) if (inode.pending && inode.nlink > 0) bytes += inode.size - inode.pending.size
  return bytes
}

/** Counts the files and chunks, including the writes that are still in memory. */
async function count(d: DriveStatusHost, mayRepeat = true): Promise<Counts & { dirtyBytes: number }> {
  const earlierGrowth = unflushedGrowth(d)
  const dirtyBytes = await unsafeBytes(d)
  const counts = await countAll(d.db, new SystemFolder(d.replica.tree).ino)
  const growth = unflushedGrowth(d)
  // If the last writes were flushed after the commit, they are neither in the counts nor in memory.
  if (mayRepeat && earlierGrowth !== 0 && growth === 0) return count(d, false)
  return { ...counts, logicalBytes: Math.max(0, counts.logicalBytes + growth), dirtyBytes }
}

export function driveStatus(d: DriveStatusHost): Promise<DriveStatus> {
  return fullStatus(d).catch(async (error: unknown) => damagedStatus(error, await commonStatus(d, d.order.voter), d))
}

async function fullStatus(d: DriveStatusHost): Promise<DriveStatus> {
  const skipped = [...skippedWarnings(d), ...await d.local?.skippedWarnings() ?? []]
  const [strays, local, split = [], conflicts] = await Promise.all([strayFindings(d.dir, d.mountpoints, d.clock.nowMs()), d.local?.status(), d.local?.tracked.warnings(), d.allConflicts.counts()])
  const reftables = await d.repositories.withReftables()
  const shortage = await shortageWithRemedy(d)
  const applied = appliedEntries(d)
  const { snapshotBytes, ...counts } = await count(d)
  const head = d.log.head(d.replica.writtenLog)
  const common = await commonStatus(d, d.order.voter)
  const backups = d.backupJobs.list()
  const mailboxes = d.mailboxJobs.list()
  const problems = [...common.warnings, ...(d.db.getMeta('anew') === 1 ? [NOT_REAPPLIED] : []), ...(d.replica.removedLogs.hasRejected && !d.membership.isRemoved ? [HAS_REJECTED] : []), ...backupWarnings(backups), ...(local?.isDamaged ? [LOCAL_DAMAGED] : []), ...split, ...skipped]
  // This note and the one about history stay for long, so they do not count as problems.
  const { copyNote } = d.replica
  const history = d.historyBudget.status()
  const backupCopyMs = d.backupJobs.copyOfMs
  const treeDifferences = d.treeChecks?.differences() ?? []
  const status: DriveStatus = {
    ...common, ...counts, ...await d.placement.safety(counts.chunks.owed === 0),
    warnings: [...(copyNote ? [copyNote] : []), ...problems, ...faultWarnings(common.faults, d.clock.nowMs()), ...historyWarnings(history, d.clock.nowMs()), ...d.offlineWork.notices.summaries(MAX_LISTED).map(noticeWarning), ...quorumNotes(common.quorum, listDevices(d, common.peers))],
    history,
    backups,
    ...(mailboxes.length > 0 && { mailboxes }),
    backupCopyMs,
    ...(local && { local, dirtyBytes: counts.dirtyBytes + local.dirtyBytes }),
    conflicts: conflicts.files + conflicts.branches + conflicts.folders.length,
    ...(treeDifferences.length > 0 && { treeDifferences }),
    suggestions: suggestionsFor(d, reftables),
    isKeyChecked: isKeyChecked(keyIdentifier(d), d),
    ...(d.refusedPreviews?.size && { refusedPreviews: Object.fromEntries(d.refusedPreviews) }),
    order: d.order.name,
    mountpoints: d.mountpoints.map(({ dir, driver }) => ({ dir, driver })),
    cache: { limitBytes: d.cache.limitBytes, usedBytes: d.cache.usedBytes, pins: d.cache.pins.count },
    placement: await d.placement.status(),
    onlyHere: await d.soles.status(),
    former: backupCopyMs === undefined ? await formerContent(d, { ...counts, snapshotBytes }, common.peers, history) : undefined,
    log: { entries: head.seq - head.first + 1, bytes: head.bytes, seq: head.seq },
  }
  const verdict = verdictOf({
    status, devices: placedDevices(d, listDevices(d, status.peers)), nowMs: d.clock.nowMs(), daemon: d.network ? 'running' : 'stopped',
    keepers: keepersOf(d.placement.copies),
    strays,
    shortage,
    conflictCounts: conflicts,
    lacksPinned: status.cache.pins > 0 && pauseReason(d) !== undefined && d.repair.repairProgress.missing().chunks > 0,
    resync: d.network?.resync ?? (d.replica.isEnded ? 'waiting' : undefined),
    awaitsAcceptance: awaitsAcceptance(d),
    unrecovered: [...d.network?.late?.list().filter(({ hasFiles, isRecovered }) => hasFiles && !isRecovered).map(({ device, name, isAside }) => ({ device: encodeZ32(device), name, isAside })) ?? [], ...d.mailboxJobs.unrecovered()],
    keptPaths: d.unsharedFiles.list().map(({ path }) => path.toString()),
    builtOnRemoved: d.inbox.builtOnRemoved().map(encodeZ32),
    isReceiving: appliedEntries(d) !== applied || isBehind(d),
    refused: d.replica.members.writers().filter(({ device }) => d.replica.roster.hasEnded(device)).map(({ device }) => encodeZ32(device)),
    isShortOfRoom: d.journal.isShortOfRoom, lacksQuorum: d.keys.canWrite && !d.engine.answersSoon && !d.tasks.isSuspended('receiving'), hasDiverged: d.warnings.has(DIVERGED), hasProblem: problems.length > 0 || d.replica.isAnother || d.membership.isolation.outsiders.length > 0,
  })
  return { verdict, ...status }
}

/** The ids of the devices that keep file contents, and stay. */
export function keepersOf(copies: DrivePlacement['copies']): Set<string> {
  return new Set(copies.staying().filter((device) => copies.isKeeper(device)).map(({ key }) => encodeZ32(key)))
}

/** The number of entries of other devices. If it changes while the status is gathered, the counts are outdated. */
function appliedEntries({ log, device }: StatusHost): number {
  return [...log.heads()].reduce((sum, [inc, seq]) => (log.deviceOf(inc).equals(device.publicKey) ? sum : sum + seq), 0)
}

function isBehind({ network }: StatusHost): boolean {
  return network?.peers().some(({ role, owedFromPeer }) => role !== 'guest' && owedFromPeer > 0) ?? false
}

/** As DriveApi.copiesOf. */
export async function fileCopies(d: DriveStatusHost & FileChunksHost, file: Inode): Promise<FileCopies> {
  const written = d.files.find(file.ino)
  if (written?.isDirty) await d.files.flush(written)
  return copiesOfFile(d, file, await d.journal.whole(() => commit(d)))
}

/** Less than this is not worth a word. */
const MUCH_FORMER_BYTES = 4 << 20

/** Chunks that several files share are counted once here, and often there: so it is at least so much. */
async function formerContent(d: DriveStatusHost, { chunks, logicalBytes, snapshotBytes }: Counts, peers: PeerStatus[], history: DriveStatus['history']): Promise<DriveStatus['former']> {
  const bytes = chunks.hereBytes - logicalBytes - snapshotBytes - (history?.bytes ?? 0)
  if (d.cache.limitBytes !== null || bytes < MUCH_FORMER_BYTES) return undefined
  const isHeldUp = d.engine.unsettled(0) !== undefined
  const waitsFor = isHeldUp ? listDevices(d, peers).filter((device) => device.role === 'full' && !device.isThisDevice && !device.isConnected && !device.isAway) : []
  const inFiles = await d.repacker.status()
  return { bytes, ...(inFiles && { inFiles: { ...inFiles, bytes: Math.min(bytes, inFiles.bytes) } }), waitsFor: waitsFor.map(({ name, lastSeenMs }) => ({ name, lastSeenMs })), retentionMs: history?.isAuto ? 0 : d.settings.retentionMs }
}

/** Of a device that cannot read the drive. `head`: the snapshot that it keeps. */
export function storagePeerStatus(d: StatusHost & { readonly voter: Voter }, head: VerifiedHead | undefined | null): Promise<DriveStatus> {
  return fullStorageStatus(d, head).catch(async (error: unknown) => damagedStatus(error, await commonStatus(d, d.voter), {}))
}

async function fullStorageStatus(d: StatusHost & { readonly voter: Voter }, head: VerifiedHead | undefined | null): Promise<DriveStatus> {
  d.journal.check()
  const common = await commonStatus(d, d.voter)
  const [here, hereBytes] = d.db.sql.prepare('SELECT count(*), ifnull(sum(len),0) FROM chunk WHERE seg >= 0').raw(true).get() as [number, number]
  const { chunks: owed, bytes: owedBytes } = countMissing(d.db, 'everything')
  const log = { entries: 0, bytes: 0, seq: 0 }
  for (const inc of d.log.heads().keys()) {
    const { seq, first, bytes } = d.log.head(inc)
    log.entries += seq - first + 1
    log.bytes += bytes
  }
  const status: DriveStatus = {
    ...common,
    warnings: [...common.warnings, ...faultWarnings(common.faults, d.clock.nowMs())],
    order: '',
    mountpoints: [],
    files: 0,
    logicalBytes: 0,
    chunks: { here, hereBytes, owed, owedBytes, inline: 0, inlineBytes: 0 },
    cache: { limitBytes: null, usedBytes: common.disk.segments, pins: 0 },
    log,
    snapshot: head ? { device: encodeZ32(head.by.device), name: head.by.name, madeMs: head.clockMs, bytes: head.totalBytes } : null,
  }
  const verdict = verdictOf({
    status, devices: listDevices(d, status.peers), nowMs: d.clock.nowMs(), daemon: d.network ? 'running' : 'stopped',
    shortage: shortageOf(d), isShortOfRoom: d.journal.isShortOfRoom, hasProblem: common.warnings.length > 0, missing: owed === 0 ? undefined : d.repair.repairProgress.missing(), isReceiving: isBehind(d),
  })
  return { verdict, ...status }
}
