/**
 * A drive on this device, and the public API. lib/assembly/ builds its parts; this class shows them as its fields, and passes each call to
 * the part that does the work.
 *
 * `close` may be called twice. A store has one owner: it is locked while open.
 */
import type { ChainStatus, Conflict, DeviceChange, DeviceStatus, DriveApi, DriveStatus, FileChunks, FileChunksOptions, FileCopies, FsckReport, TreeDifference,
  GcOptions, GcReport, HandOverOptions, Keep, KeyCheck, NamedFiles, MoveOrderOptions, Notice, OnlyHere, OnProgress, Path, RecordAnswer, RecordRequest, SettingStatus, VersionLog } from './api.js'
import type { Invitation, InvitationOutcome, InviteOptions } from './api/invitations.js'
import type { Conversion, ConvertOptions, LocalFolder, LocalPatterns } from './api/local.js'
import type { AbsentDevice, FileHandle, FsckOptions, IndexRepair, SyncOptions } from './api.js'
import { assemble, start, type AssemblyOptions, type Parts } from './assembly/assemble.js'
import { createDrive, type CreateOptions } from './assembly/create.js'
import { Departure } from './assembly/departure.js'
import { withDeviceCalls } from './assembly/device-calls.js'
import { lifetimeOf, openDisk } from './assembly/disk.js'
import { systemPlatform } from './assembly/platform.js'
import { swarmHostOf } from './assembly/swarm-host.js'
import { UpkeepApi } from './assembly/upkeep-api.js'
import type { OfferedPart } from './api/filling.js'
import { ContentFiller } from './cache/content-filler.js'
import type { Clock } from './clock.js'
import { fail } from './errors.js'
import { enrollGuest, enrollInvited } from './invite/enroll.js'
import { Invitations } from './invite/invitations.js'
import { LocalFolders } from './local/local-folders.js'
import { ReplayFailure } from './log/intents/trial.js'
import { checkKey } from './membership/key-checks.js'
import { followRecoveryKeys } from './membership/recovery-keys.js'
import { TreeChecks } from './maintenance/comparison/tree-checks.js'
import { fsck, hasDamagedTree, withComparisons } from './maintenance/fsck.js'
import { fsOf, type DriveFs } from './node-fs/drive-fs.js'
import { deviceKey } from './placement/drive-placement.js'
import { chunksOfFile } from './placement/file-chunks.js'
import type { SnapshotGift } from './replica/snapshot/snapshot.js'
import { driveStatus, fileCopies, keepersOf, listDevices, placedDevices } from './status.js'
import { comparedDevices } from './status/compared-devices.js'
import { unreadable } from './storage-peer/unreadable.js'
import { hasLostRows } from './store/index/lost-rows.js'
import { openRebuilding, settleAfterStop } from './rebuild/open-rebuilding.js'
import { IndexRepairer } from './assembly/index-repair.js'
import { type OpenDirectoryOptions, type StoreDirectory, isStore } from './store/segments/directory.js'
import type { SwarmHost } from './swarm/host.js'
import type { MergePreview } from './api/merging.js'
import { mergeConflict, previewMerge } from './text-merge/merge-conflict.js'
import { ROOT_INO } from './tree/inode.js'
import { text } from './vfs/path-api.js'
import { issueKey, keyIdentifier } from './membership/member-keys.js'
import { rejoinDevices } from './backup/rejoin.js'
import { collectLastChanges } from './assembly/collect-last-changes.js'
import { recoverFiles } from './join/recover-files.js'
import { planRemoval, removeDevice } from './removal/removals.js'
import type { KeptFile, MemberName, RecoveredFiles, RemovalPlan, RemoveOptions } from './api/members.js'
import type { MountedOn } from './status/stray-files.js'
import { folderIdOf } from './vfs/folder-id.js'
import { unlessDamaged } from './store/index/page-checks.js'
import type { RestoreOptions, RestoreReport } from './api.js'
import type { FullRestoreOptions } from './history/restore.js'

export type { CreateOptions }
export type { DriveNetwork } from './swarm/host.js'

export interface OpenOptions extends OpenDirectoryOptions, Pick<CreateOptions, 'faultLog'>, Pick<AssemblyOptions, 'source' | 'readDeadlineMs' | 'aside' | 'graceMs' | 'sequencer'> {
  clock?: Clock
}

/** The parts are internal: programs use the methods. */
export interface Drive extends Parts {}

export class Drive extends withDeviceCalls(UpkeepApi) implements DriveApi {
  readonly fs: DriveFs = fsOf(this)
  /** What the network needs of the drive. */
  readonly swarmHost: SwarmHost
  readonly treeChecks: TreeChecks
  /** Where it is mounted; kept by whoever mounts. */
  readonly mountpoints: MountedOn[] = []
  /** How often mounts have refused a download to each program (mount/previewers.ts). */
  readonly refusedPreviews = new Map<string, number>()
  /** The folders that stay on this device. */
  readonly local: LocalFolders<Drive>
  readonly #departure: Departure
  readonly #invitations: Invitations
  readonly #options: OpenOptions
  readonly #filler = new ContentFiller(this, (path) => this.fileAt(path))
  readonly indexRepair: IndexRepairer

  /** Whether a drive was made in `storeDir`, to its end. */
  static exists(storeDir: string): boolean { return isStore(storeDir) }

  /** Makes a new drive in `storeDir`. STORE_EXISTS, STORE_LOCKED, USAGE (unknown order). */
  static async create(storeDir: string, options: CreateOptions = {}): Promise<Drive> {
    const { aside, graceMs, sequencer } = options
    const drive = new Drive(await createDrive(storeDir, options), { aside, graceMs, sequencer })
    await followRecoveryKeys(drive, drive.settings)
    return drive
  }

  /** Opens the drive in `storeDir`. Throws as openDirectory; KEY_KIND for a storage peer's store (openStore opens both). */
  static async open(storeDir: string, options: OpenOptions = {}): Promise<Drive> {
    return openRebuilding(storeDir, options, (opened) => Drive.over(opened, options))
  }

  /** The drive in a store that was opened for it: that is closed if this fails. */
  static over(opened: StoreDirectory, options: OpenOptions = {}): Promise<Drive> {
    return Drive.#over(opened, options).catch((error: unknown) => {
      if (!(error instanceof ReplayFailure)) throw error
      return Drive.open(opened.dir, { ...options, unlocked: { keys: opened.keys, device: opened.device } })
    })
  }

  static #over(opened: StoreDirectory, options: OpenOptions): Promise<Drive> {
    const life = lifetimeOf(opened)
    return life.open(async () => {
      if (!opened.keys.canRead) throw unreadable()
      const parts = assemble(openDisk(systemPlatform(opened.dir, options.clock, options.faultLog), opened, life), options)
      start(parts)
      // After a crash in the last step of `create`. Without this mark, clearUnfinished deletes a store that has lost its key file.
      if (parts.db.getMeta('finished') !== 1) {
        parts.db.setMeta('finished', 1)
        parts.journal.touched('derived')
      }
      await parts.space.refill()
      if (!hasLostRows(parts.db)) parts.order.connect()
      const drive = new Drive(parts, options)
      await drive.local.start()
      await followRecoveryKeys(drive, drive.settings)
      return drive
    })
  }

  /** The same store anew, after this one has stopped. What is durable is there; closing has given up the rest. Throws as `open`. */
  async reopen(): Promise<Drive> {
    await this.close().catch(() => { /* it had stopped: why is known */ })
    settleAfterStop(this.dir, this.journal.stopped)
    return Drive.open(this.dir, { ...this.#options, unlocked: { keys: this.keys, device: this.#departure.device } })
  }

  private constructor(parts: Parts, options: OpenOptions) {
    super(parts)
    // With Object.assign, V8 would keep so many fields in a hash table, and a mount reads them for every request.
    Object.defineProperties(this, Object.getOwnPropertyDescriptors(parts))
    this.#options = options
    this.#departure = new Departure(parts)
    this.indexRepair = new IndexRepairer(parts)
    this.treeChecks = parts.life.own('intake', new TreeChecks(parts))
    this.swarmHost = swarmHostOf(parts, this.#departure, { treeChecks: this.treeChecks })
    const { keys, device, timers, clock, connection, notices } = parts
    this.#invitations = parts.life.own('intake', new Invitations({ keys, device, timers, clock, connection, notices, membership: parts.membership, enrollInvited: (...given) => enrollInvited(this, ...given) }))
    const faultLog = parts.tasks.log
    this.local = parts.life.own('intake', new LocalFolders<Drive>(parts, {
      create: (dir, given) => Drive.create(dir, { ...given, faultLog }),
      open: (dir, given) => Drive.open(dir, { ...given, faultLog }),
    }))
    this.#departure.reopenNeeded.on(() => this.onResync())
    this.indexRepair.reopenNeeded.on(() => this.onResync())
    parts.journal.failed.on((e) => this.onStop(e))
    this.local.failed.on((e) => this.onStop(e))
    parts.notices.on((notice) => this.onNotice(notice))
  }

  get rootIno(): number { return ROOT_INO }
  get isClosing(): boolean { return this.life.isClosing }
  get deviceName(): string { return this.replica.deviceName }

  // --- other devices ------------------------------------------------------

  /** Whether others take part. */
  get isShared(): boolean { return this.replica.isShared }

  /** As Replica.share. */
  share(): void { this.replica.share() }

  /** As Replica.snapshot. */
  snapshot(withChunks: boolean): Promise<SnapshotGift> { return this.replica.snapshot(withChunks) }

  async devices(): Promise<DeviceStatus[]> {
    const peers = await this.peers()
    const listed = listDevices(this, peers)
    const keepers = keepersOf(this.placement.copies)
    return (unlessDamaged(() => comparedDevices(this, placedDevices(this, listed))) ?? listed).map((d) => ({ ...d, keepsData: keepers.has(d.device) }))
  }

  async addDevice(device: string, role: 'read-only' | 'storage', name: string): Promise<void> {
    await enrollGuest(this, deviceKey(device), { role, name, keyKind: this.network?.peers().find((peer) => peer.device === device)?.keyKind })
  }

  planRemoval(id: string, options?: RemoveOptions): Promise<RemovalPlan> { return planRemoval(this, id, options) }

  recoverFiles(device: string, onProgress?: OnProgress): Promise<RecoveredFiles> { return recoverFiles(this, device, onProgress) }
  async keptFiles(): Promise<KeptFile[]> { return this.unsharedFiles.list() }
  async openKeptFile(id: number): Promise<FileHandle> { return this.unsharedFiles.open(id) }
  releaseKeptFiles(ids: number[]): Promise<void> { return this.unsharedFiles.release(ids) }
  rejoinDevices(onProgress?: OnProgress): Promise<{ snapshot?: string }> { return rejoinDevices(this, onProgress) }
  removeDevice(id: string, options?: RemoveOptions): Promise<MemberName[]> { return removeDevice(this, id, options) }

  invite(options?: InviteOptions): Promise<Invitation> { return this.#invitations.invite(options) }

  waitForInvitation(id: string, signal?: AbortSignal): Promise<InvitationOutcome> { return this.#invitations.waitForInvitation(id, signal) }

  cancelInvitations(id?: string): Promise<number> { return this.#invitations.cancelInvitations(id) }

  setDevice(device: string, change: DeviceChange): Promise<void> { return this.placement.setDevice(device, change, () => collectLastChanges(this, change.isForced === true)) }

  async chunksOf(path: Path, options: FileChunksOptions = {}, onProgress?: OnProgress): Promise<FileChunks> { return chunksOfFile(this, this.fileAt(path), options, onProgress) }

  async folderId(path: Path): Promise<string | null> { return folderIdOf(this.tree, path) }

  async copiesOf(path: Path): Promise<FileCopies> { return fileCopies(this, this.fileAt(path)) }

  async waitPlaced(onProgress?: OnProgress): Promise<{ absent: AbsentDevice[] }> {
    if (this.backupJobs.copyOfMs !== undefined) return { absent: [] }
    const absent = await this.placement.wait(onProgress)
    return { absent: await this.afterMerge.flush() ? await this.placement.wait(onProgress) : absent }
  }

  handOver(options?: HandOverOptions, onProgress?: OnProgress): Promise<OnlyHere> { return this.mailboxJobs.handOver(this.leaving.run(options, onProgress), options, onProgress) }

  // --- settings, and what the order offers ----------------------------------

  async config(dir?: Path): Promise<SettingStatus[]> {
    const inode = dir === undefined ? undefined : this.inodeAt(dir)
    if (inode && !inode.isDir) throw fail('ENOTDIR', `${text(dir!)} is not a folder`)
    return this.order.settings(this.placement.config(inode), inode !== undefined)
  }

  async setConfig(name: string, value: string | null, dir?: Path): Promise<void> {
    const inode = dir === undefined ? undefined : this.inodeAt(dir)
    await (this.order.set(name, value) ? this.sync() : this.placement.setConfig(name, value, inode))
  }

  async chain(options: { blocks?: number } = {}): Promise<ChainStatus> { return this.order.chain(options.blocks) }

  async prove(path: Path, signal?: AbortSignal): Promise<string> { return this.order.prove(() => this.fileAt(path), Buffer.from(path).toString(), signal) }

  async record(request: RecordRequest, signal?: AbortSignal): Promise<RecordAnswer> { return this.order.record(request, signal) }

  async setVoters(devices: string[], onProgress?: OnProgress): Promise<void> { return this.order.setVoters(devices, onProgress) }

  async rebuildQuorum(): Promise<void> { return this.order.rebuildQuorum() }

  async moveOrder(options: MoveOrderOptions = {}): Promise<boolean> {
    if (!this.keys.canWrite) throw fail('KEY_KIND', 'moving the drive to another etcd cluster requires a device with the full key')
    return this.order.move(options)
  }

  // --- whole drive --------------------------------------------------------

  status(): Promise<DriveStatus> { return driveStatus(this) }

  override async sync(options?: SyncOptions): Promise<void> { await Promise.all([super.sync(options), this.local.sync()]) }

  async localFolders(): Promise<LocalPatterns & { folders: LocalFolder[] }> { return { ...this.local.patterns.status, folders: await this.local.list() } }

  async addLocalPatterns(patterns: string[]): Promise<LocalPatterns> { return this.local.patterns.add(patterns) }

  async removeLocalPatterns(patterns: string[]): Promise<LocalPatterns> { return this.local.patterns.remove(patterns) }

  async localFolderAt(path: Path): Promise<string | undefined> { return this.local.folderAt(path) }

  makeLocal(path: Path, options?: ConvertOptions, onProgress?: OnProgress): Promise<Conversion> { return this.local.make(path, options, onProgress) }

  shareLocal(path: Path, options?: ConvertOptions, onProgress?: OnProgress): Promise<Conversion> { return this.local.share(path, options, onProgress) }

  moveLocal(id: number, path: Path): Promise<void> { return this.local.move(id, path) }

  deleteLocal(id: number): Promise<void> { return this.local.delete(id) }

  async conflicts(): Promise<Conflict[]> { return this.allConflicts.list() }
  async mergeNotices(): Promise<Notice[]> { return this.offlineWork.notices.list() }

  resolveConflict(path: Path, keep: Keep): Promise<Buffer[]> { return this.allConflicts.resolve(Buffer.from(path), keep).finally(() => this.local.reattach()) }

  override async restore(path: Path, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport> {
    const localPaths = options.exact ? (await this.local.list()).flatMap((folder) => (folder.isOrphaned ? [] : folder.path)) : []
    const full: FullRestoreOptions = { ...options, localPaths }
    return super.restore(path, full, onProgress)
  }

  previewMerge(path: Path): Promise<MergePreview> { return previewMerge(this, path) }

  mergeConflict(path: Path, options: { token: string; from?: Path; text?: string }): Promise<Buffer[]> { return mergeConflict(this, path, options) }

  async versions(path: Path, options: { limit?: number; recursive?: boolean } = {}): Promise<VersionLog> { return this.retention.versions(Buffer.from(path), options.limit, this.order.placeOf, options.recursive) }

  async fsck({ compare = false, ...options }: FsckOptions = {}, onProgress?: OnProgress): Promise<FsckReport> {
    const { network } = this
    if (compare && !network?.compareTrees) throw fail('USAGE', 'comparing needs a connection to other devices; run dfs mount or dfs serve first')
    const own = await fsck(this, options, onProgress)
    await this.repair.metadata?.recheck()
    const repair = options.repair === true && (hasDamagedTree(own) ? 'refused' : true)
    const report = await this.local.fsck(own, options, onProgress)
    if (!compare) return report
    // The check may have repaired the tree.
    this.treeChecks.forgetDigest()
    return withComparisons(report, await network!.compareTrees!(repair, onProgress))
  }

  async repairIndex({ force = false } = {}, onProgress?: OnProgress): Promise<IndexRepair> {
    const own = await this.indexRepair.run(force, onProgress)
    const report = own.state === 'sound' ? await this.local.repairIndex(force) : own
    if (report.state === 'reopening' && !this.isClosing) this.onResync()
    return report
  }

  override async addPeers(addresses: string[]): Promise<void> {
    await super.addPeers(addresses)
    this.indexRepair.dial(addresses)
  }

  acceptRepair(device: string): Promise<TreeDifference> { return this.treeChecks.acceptRepair(device) }

  offerContent(parts: OfferedPart[], data: Buffer): Promise<number[]> { return this.#filler.offer(parts, data) }

  listFolderCopy(path: Path): Promise<void> { return this.allConflicts.listFolderCopy(Buffer.from(path)) }

  async holdDownloads(forMs: number): Promise<void> { this.trafficRules.holdDownloads(forMs) }

  setCache(bytes: number | null): Promise<void> { return this.cache.setLimit(bytes) }

  async moveSegments(onProgress?: OnProgress): Promise<void> {
    // Data that programs have written may still be in memory. If a full disk refuses it, the move makes room.
    await this.posix.flushAll().catch(() => {})
    return this.tiering.move(onProgress)
  }

  async gc(onProgress?: OnProgress, { keepHistory, purgeHistory }: GcOptions = {}): Promise<GcReport> {
    if (keepHistory && purgeHistory) throw fail('USAGE', 'the history cannot be both kept and purged')
    await this.clearLeftovers()
    // Files that were deleted a moment ago may still have unflushed writes.
    if (this.keys.canWrite) await this.posix.sync()
    if (purgeHistory) await this.retention.purge()
    await this.replica.finalize()
    this.conflictBases.sweep({ isAll: purgeHistory })
    await this.retention.sweep()
    if (keepHistory === false || purgeHistory) await this.historyBudget.free()
    return this.local.gc(await this.repacker.run(() => this.collector.run(onProgress), onProgress), onProgress)
  }

  checkKey(text: string): Promise<KeyCheck> { return checkKey(text, keyIdentifier(this), this) }

  async soleFiles(): Promise<NamedFiles> {
    await this.posix.flushAll()
    await this.journal.entered()
    return this.repair.filesOf((await this.soles.find()).nums)
  }

  async key(kind: 'full' | 'read-only' | 'storage', { isOriginal = false } = {}): Promise<string> {
    if (isOriginal || !this.membership.digest) return this.keys.capability(kind, null)
    this.journal.check()
    const key = issueKey(this, kind, this.clock.nowMs())
    await this.journal.durable()
    return key
  }
}
