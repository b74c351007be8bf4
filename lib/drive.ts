/**
 * A drive on this device: opens a store, puts its parts together, and is the public API.
 *
 * Each part is built by the room of lib/ that it belongs to. It takes the drive as its host: it declares there what it needs, and reads it
 * when it is used, so that parts may need each other. The constructor lists them from the lowest to the highest, and `#connect` what
 * the lower ones tell the higher ones.
 *
 * Owns all of them; `close` ends them in the reverse order and may be called twice. A store has one owner: it is locked while open.
 */
import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { ChainStatus, Conflict, DeviceChange, DeviceStatus, DriveStatus, FileChunks, FileChunksOptions, FileHandle, FsckReport, GcReport, HandOverOptions, Keep, MendReport, MoveOrderOptions, OnlyHere, OnProgress, Path, PeerStatus, RecordAnswer, RecordRequest, RestoreOptions, RestoreReport, ScrubReport, SetBackendOptions, SettingStatus, SyncOptions, VersionLog } from './api.js'
import { type AckOptions, ReplicatedSync } from './vfs/replicated-sync.js'
import { Arrivals } from './swarm/chunks/received-chunks.js'
import { Cache } from './cache/cache.js'
import { Checkpointer } from './log/checkpoint.js'
import { ContentHashes } from './vfs/content-hashes.js'
import { ChunkSealer } from './seal/chunk.js'
import { type ChunkSource, SourceSlot } from './file/fetch.js'
import { ChunkTable } from './store/chunk-table.js'
import { type Clock, SystemClock, systemTimers } from './clock.js'
import { Collector } from './maintenance/gc.js'
import { Database } from './store/index/database.js'
import type { Meta } from './store/index/meta.js'
import type { DeadChunks } from './maintenance/unreferenced-chunks.js'
import { type Device, createDevice } from './keys/device.js'
import { DriveKeys } from './keys/derive.js'
import type { DriveNetwork } from './swarm/host.js'
import { DrivePlacement, deviceKey } from './placement/drive-placement.js'
import { checkOrder, engineOf, isMerged } from './order/engines.js'
import { chunksOfFile } from './placement/file-chunks.js'
import { Features } from './replica/members/features.js'
import { CausalEngine } from './order/causal/engine.js'
import { DeviceLocks } from './vfs/locks/device-locks.js'
import { RedundantCopies } from './vfs/redundant-copies.js'
import { FileViews } from './vfs/views/file-views.js'
import { FileLocks } from './vfs/file-locks.js'
import { FlushEngine } from './file/flush.js'
import { opOfWrite } from './file/lost-writes.js'
import { FormerContent } from './history/former-content.js'
import { HandOver } from './placement/hand-over.js'
import { Inbox } from './replica/inbox.js'
import { type Inode, ROOT_INO } from './tree/inode.js'
import type { Linked } from './swarm/snapshots/download.js'
import type { Members } from './replica/members/members.js'
import { NamedContent } from './file/named-content.js'
import { NewFiles } from './file/new-files.js'
import { Notary } from './chain/notary.js'
import { ChainEngine } from './order/chain/engine.js'
import { type OpenDirectoryOptions, type StoreDirectory, clearUnfinished, isStore, openDirectory, openSegments, orGiveBack, syncPath } from './store/segments/directory.js'
import type { Owed } from './maintenance/missing-chunks.js'
import { PathApi } from './vfs/path-api.js'
import { Posix } from './vfs/posix.js'
import { claimOrder, type MakeSequencer, Quorum } from './replica/quorum.js'
import { QuorumEngine } from './order/quorum/engine.js'
import { RAFT, RaftQuorum } from './order/quorum/member/raft.js'
import { MAX_ACKS, READ_DEADLINE_MS } from './limits.js'
import { ReadEngine } from './file/read.js'
import { Receipts } from './swarm/receipts.js'
import { Repair } from './maintenance/repair.js'
import { Replica } from './replica/replica.js'
import { Resync, finishResync } from './join/resync.js'
import { Retention } from './history/retention.js'
import { SETTINGS } from './tree/settings.js'
import { SealPool } from './seal/pool.js'
import type { SegmentStore } from './store/segments/segments.js'
import type { SnapshotGift } from './replica/snapshot/snapshot.js'
import { SoleCopies } from './placement/sole-copies.js'
import { Space } from './store/space.js'
import { StoreLock } from './store/lock.js'
import { Tiering } from './store/backends/tiering.js'
import type { Tree } from './tree/tree.js'
import { Unfinished } from './vfs/temporary-names.js'
import { Warnings } from './util/warnings.js'
import { certify } from './keys/certificate.js'
import { chosenDeviceName } from './keys/device-name.js'
import { createKeyFile, setIncarnation } from './keys/keyfile.js'
import { driveStatus, listDevices, placedDevices } from './status.js'
import { fail } from './errors.js'
import { keepNearestTimes } from './store/index/times.js'
import { listConflicts } from './vfs/conflicts.js'
import { replacedIndex } from './store/index/restored-backup.js'
import { setOwnIncarnation, type Log } from './log/log.js'
import { treeSealer } from './tree/sealer.js'
import { unreadable } from './storage-peer/unreadable.js'

import { mayBeginResync } from './join/resync.js'
import { becomeAnother } from './keys/another-device.js'
import { fsck } from './maintenance/fsck.js'
import { deadChunks } from './maintenance/unreferenced-chunks.js'
import { addPeers, forgetPeer } from './swarm/known-peers.js'
import { resolveConflict } from './vfs/conflicts.js'
import { Files } from './file/files.js'
import type { Journal } from './log/journal.js'
import type { DriveEngine } from './order/engine.js'
export { ENGINES } from './order/engines.js'
export { clearUnfinished, openSegments } from './store/segments/directory.js'
export type { DriveNetwork } from './swarm/host.js'
export { treeSealer } from './tree/sealer.js'

export interface CreateOptions {
  name?: string
  /** 'causal', which is the default, 'raft', or the address of an etcd cluster (lib/order/quorum/address.ts). Fixed for the life of the drive. */
  order?: string
  /** As OpenOptions.sequencer. */
  sequencer?: MakeSequencer
  passphrase?: Buffer
  /** Owner of the root directory; default: who runs this. */
  uid?: number
  gid?: number
  /** Copies of each chunk, as the setting takes it; default: everything on every device. */
  replication?: string
  /** The setting `locks`; default: not set, which means 'local'. Not for drives whose order a quorum decides. */
  locks?: string
  /** As OpenOptions.aside. */
  aside?: { afterMs: number; upMs: number }
  /** As OpenOptions.graceMs. */
  graceMs?: number
}

export interface OpenOptions extends OpenDirectoryOptions {
  clock?: Clock
  /** Where chunks can be had that are known and not here. Without one, reading them is EIO. */
  source?: ChunkSource
  /** How long a read waits for its content; default READ_DEADLINE_MS. */
  readDeadlineMs?: number
  /** When a silent device is set aside; default ASIDE_AFTER_MS, ASIDE_UP_MS. */
  aside?: { afterMs: number; upMs: number }
  /** How long a chunk stays when it need not any more; default GRACE_MS of lib/limits.ts. */
  graceMs?: number
  /** What reaches the quorum of a drive with strong order; default: what its order says. */
  sequencer?: MakeSequencer
}

/** Closing a store waits so long for entries of this device that peers are sending back. */
const MAX_HELD_MS = 10_000
/** ...and so long for a quorum that does not answer. */
const MAX_ASKED_MS = 10_000

const QUORUM_LOCKS = 'the setting locks is for drives with causal order or a chain; where a quorum decides, locks hold on all devices'

export class Drive extends PathApi {
  readonly dir: string
  readonly keys: DriveKeys
  readonly device: Device
  readonly clock: Clock
  readonly timers = systemTimers
  /** The index: tree, log, chunk table (lib/store/index/database.ts). */
  readonly db: Database
  /** Segments of sealed chunks. */
  readonly store: SegmentStore
  readonly chunks: ChunkTable
  readonly space: Space
  /** Segments that lie in a back end. */
  readonly tiering: Tiering
  readonly pool: SealPool
  readonly sealer: ChunkSealer
  /** This device's copy of the drive's metadata; the next five are its parts. */
  readonly replica: Replica
  readonly tree: Tree
  readonly log: Log
  readonly journal: Journal
  readonly engine: DriveEngine
  readonly members: Members
  /** Who decides what is changed; null: each device by itself, or this one may only read. */
  readonly quorum: Quorum | null
  /** Where dfs runs the quorum itself: this device's part in it. */
  readonly raft: RaftQuorum | null
  /** Locks of programs, where a quorum grants them. */
  readonly locks: FileLocks | null
  /** Where changes are merged: the locks of programs, and what keeps their open files steady. */
  readonly deviceLocks: DeviceLocks | null
  readonly views: FileViews | null
  /** Of a drive whose order is a chain: what it offers beside files. */
  readonly notary: Notary | null
  readonly placement: DrivePlacement
  readonly files: Files
  readonly flusher: FlushEngine
  readonly reader: ReadEngine
  readonly contentHashes: ContentHashes
  /** Where chunks come from that are not here. */
  readonly source: SourceSlot
  readonly arrivals: Arrivals
  readonly posix: Posix
  readonly replicatedSync: ReplicatedSync
  readonly unfinished: Unfinished
  readonly inbox: Inbox
  readonly cache: Cache
  readonly collector: Collector
  readonly repair: Repair
  readonly retention: Retention
  /** What other devices have made durable. */
  readonly receipts: Receipts
  readonly soles: SoleCopies
  /** What happens before this device leaves the others. */
  readonly leaving: HandOver
  /** What may be exchanged that not every dfs knows. */
  readonly features: Features
  /** What `status` is to say as long as it lasts. */
  readonly warnings: Warnings
  /** What mounts want of others at a sync; kept by them. */
  readonly wishes = new Set<AckOptions>()
  /** Where it is mounted; kept by whoever mounts. */
  readonly mountpoints: { dir: string; driver: string }[] = []
  /** Set by whoever connects the drive to others; closed with it. */
  network: DriveNetwork | null = null
  readonly readDeadlineMs: number
  readonly graceMs: number | undefined
  readonly #former: FormerContent
  readonly #checkpointer: Checkpointer
  readonly #lock: StoreLock
  readonly #options: OpenOptions
  /** The second index, while it is filled, and when it is to take the place of the first (resync.ts). */
  #resync: Resync | undefined
  /** Its device runs elsewhere, too: closed, the store is another one's. */
  #isAnother = false
  #next: Device | undefined
  #closing: Promise<void> | null = null
  #clearing: Promise<void> | null = null
  /** The key file gets another incarnation. */
  #noting: Promise<void> = Promise.resolve()
  /** Called once when the drive has all metadata anew, or becomes another device: it goes on so when it was closed and opened again. */
  onResync: () => void = () => {}
  /** Called once if the store has to stop (a failed sync): nothing more is accepted. */
  onStop: (e: Error) => void = () => {}
  /** What a person should know. */
  onNotice: (text: string) => void = () => {}

  /** Whether a drive was made in `storeDir`, to its end. */
  static exists(storeDir: string): boolean { return isStore(storeDir) }

  /** Makes a new drive in `storeDir`. STORE_EXISTS, STORE_LOCKED, USAGE (unknown order). */
  static async create(storeDir: string, options: CreateOptions = {}): Promise<Drive> {
    const order = options.order ?? 'causal'
    checkOrder(order)
    if (options.replication !== undefined) SETTINGS.replication.normal(options.replication)
    if (options.locks !== undefined) SETTINGS.locks.normal(options.locks)
    if (options.locks !== undefined && !isMerged(order)) throw fail('USAGE', QUORUM_LOCKS)
    const deviceName = chosenDeviceName()
    const dir = resolve(storeDir)
    if (isStore(dir)) throw fail('STORE_EXISTS', `there is already a drive in ${dir}; use another --store`)
    const made = mkdirSync(dir, { recursive: true, mode: 0o700 })
    syncPath(dir, made ?? dir)
    const lock = StoreLock.acquire(dir)
    let raft: RaftQuorum | undefined
    try {
      clearUnfinished(dir)
      const keys = DriveKeys.create()
      const device = createDevice()
      if (order === RAFT && !options.sequencer) raft = await RaftQuorum.found({ dir, device, timers: systemTimers, warnings: new Warnings() })
      const claim = isMerged(order) ? undefined : await claimOrder(order, keys, systemTimers, options.sequencer ?? raft?.sequencer)
      const db = Database.create(join(dir, 'index.db'))
      const uid = options.uid ?? process.getuid?.() ?? 0
      const gid = options.gid ?? process.getgid?.() ?? 0
      for (const [key, value] of Object.entries({ drive: keys.driveId, order, creator_uid: uid, creator_gid: gid, name: options.name ?? '', device_name: deviceName } satisfies Partial<Meta>)) db.setMeta(key as keyof Meta, value)
      setOwnIncarnation(db, device)
      const drive = new Drive({ dir, lock, keys, device, db, store: openSegments(dir, keys.driveId) }, { ...(options.aside && { aside: options.aside }), ...(options.graceMs !== undefined && { graceMs: options.graceMs }), ...(options.sequencer && { sequencer: options.sequencer }) }, raft)
      await drive.space.refill()
      drive.tree.makeRoot(uid, gid, drive.clock.now())
      drive.tree.rows.setAuthor(1, drive.deviceName)
      // Blocks place entries from the first one on.
      if (drive.notary) drive.share()
      const setUp = () => {
        for (const name of ['replication', 'locks'] as const) if (options[name] !== undefined) drive.settings.set(name, options[name])
      }
      if (drive.quorum && claim) drive.quorum.found(claim, setUp)
      else setUp()
      drive.journal.touched()
      await drive.journal.durable()
      // A store without its key file was never finished, and `create` may be run again; one that was and has lost it is left alone.
      await createKeyFile(join(dir, 'keys'), { keys, device, ...(options.passphrase ? { passphrase: options.passphrase } : {}) })
      db.setMeta('finished', 1)
      drive.journal.touched()
      await drive.journal.durable()
      drive.quorum?.start()
      return drive
    } catch (e) {
      await raft?.close()
      lock.release()
      throw e
    }
  }

  /** Opens the drive in `storeDir`. Throws as openDirectory; KEY_KIND for a storage peer's store (openStore opens both). */
  static async open(storeDir: string, options: OpenOptions = {}): Promise<Drive> {
    return Drive.over(await openDirectory(storeDir, options), options)
  }

  /** The drive in a store that was opened for it: that is closed if this fails. */
  static over(opened: StoreDirectory, options: OpenOptions = {}): Promise<Drive> {
    return orGiveBack(opened, async () => {
      if (!opened.keys.canRead) throw unreadable()
      // Nothing is written until all of the store is known to be for this dfs.
      keepNearestTimes(opened.db)
      const drive = new Drive(opened, options)
      await drive.space.refill()
      drive.raft?.start()
      drive.quorum?.start()
      return drive
    })
  }

  /** The same store anew, after this one has stopped. What is durable is there; closing has given up the rest. Throws as `open`. */
  async reopen(): Promise<Drive> {
    await this.close().catch(() => { /* it had stopped: why is known */ })
    Database.settle(join(this.dir, 'index.db'))
    return Drive.open(this.dir, { ...this.#options, unlocked: { keys: this.keys, device: this.#next ?? this.device } })
  }

  private constructor({ dir, lock, keys, device, db, store }: StoreDirectory, options: OpenOptions, raft?: RaftQuorum) {
    super()
    this.#options = options
    this.warnings = raft?.warnings ?? new Warnings()
    this.#lock = lock
    this.dir = dir
    this.keys = keys
    this.device = device
    this.db = db
    this.store = store
    this.clock = options.clock ?? new SystemClock()
    this.readDeadlineMs = options.readDeadlineMs ?? READ_DEADLINE_MS
    this.graceMs = options.graceMs
    const replaced = replacedIndex(db)

    this.space = new Space(dir, { index: db, segments: store, isWritten: true })
    this.chunks = new ChunkTable(db)
    this.pool = new SealPool(keys.forWorkers())
    this.sealer = new ChunkSealer(keys.contentKey(), keys.contentHashKey(), keys.driveId, keys.epoch)
    this.replica = new Replica({
      db, keys, device, store, clock: this.clock, timers: this.timers, chunks: this.chunks, sealer: treeSealer(keys), makeEngine: engineOf(db),
      gone: (ino) => this.posix.forget(ino), ...(options.aside && { aside: options.aside }),
    })
    ;({ log: this.log, tree: this.tree, journal: this.journal, engine: this.engine, members: this.members } = this.replica)
    this.#checkpointer = new Checkpointer(db, this.journal)
    this.placement = new DrivePlacement(this)
    this.files = new Files(this)
    this.receipts = new Receipts(this)
    this.replicatedSync = new ReplicatedSync(this)
    this.posix = new Posix(this)
    this.flusher = new FlushEngine(this)
    new NewFiles(this)
    new NamedContent(this)
    this.source = new SourceSlot(options.source ?? null)
    this.reader = new ReadEngine(this)
    this.files.changes = (ino) => this.tree.rows.contentChanges(ino)
    store.onRemove = () => this.tree.rows.contentChanges(0)
    this.contentHashes = new ContentHashes(this)
    this.arrivals = new Arrivals(this)
    this.collector = new Collector(this)
    this.soles = new SoleCopies(this)
    this.leaving = new HandOver(this)
    this.#connect()
    this.journal.recover(join(dir, 'redo'), (op, id) => this.replica.redo(op, id), (write) => opOfWrite(this, write))
    this.journal.flushFiles = () => this.files.flushAll()
    this.tiering = new Tiering(this, replaced !== undefined)
    this.inbox = new Inbox(this)
    this.raft = raft ?? (this.engine.name === RAFT && keys.canWrite && !options.sequencer ? new RaftQuorum(this) : null)
    this.quorum = this.engine instanceof QuorumEngine && keys.canWrite ? new Quorum(this, this.engine, options.sequencer ?? this.raft?.sequencer) : null
    this.locks = this.quorum && this.engine instanceof QuorumEngine ? new FileLocks(this, this.engine, this.quorum.sequencer) : null
    if (this.engine instanceof QuorumEngine) this.engine.submissions.submitWritten = () => this.flusher.submitWritten()
    if (this.quorum) this.quorum.onEra = ({ cluster }) => void this.raft?.leaveUnless(cluster)
    this.notary = this.engine instanceof ChainEngine ? new Notary(this, this.engine) : null
    this.cache = new Cache(this)
    this.repair = new Repair(this)
    this.replica.start(replaced && (() => {
      replaced()
      this.journal.touched('derived')
    }))
    finishResync({ dir, db, replica: this.replica, keys, device, sealer: treeSealer(keys), mayAppend: () => this.settings.hasBegun('append') })
    if (replaced) this.raft?.forget()
    if (this.replica.copyNote) this.warnings.set('copy', this.replica.copyNote)
    this.placement.start()
    this.features = new Features(this)
    this.unfinished = new Unfinished(db, () => this.journal.touched())
    this.#former = new FormerContent(this)
    // A quorum decides what a name stands for: what was before is not shown in its place.
    if (this.engine.hasOwnLog) this.posix.standIns = this.#former
    this.views = this.posix.views = this.engine instanceof CausalEngine ? new FileViews(this, this.engine) : null
    if (this.engine.hasOwnLog) this.posix.redundant = new RedundantCopies(this)
    this.deviceLocks = this.views && new DeviceLocks(this, this.views)
    // What had no name when the last session ended, nobody can reach any more.
    for (const ino of this.tree.rows.orphans()) this.posix.forget(ino)
    this.collector.start()
    this.retention = new Retention(this)
    void this.#clear().catch((e: Error) => { if (!this.journal.stopped) process.emitWarning(`clearing what a copy left: ${e.message}`) })
  }

  /** What lower parts tell higher ones, and ask of them. */
  #connect(): void {
    const { store, journal, space, files, replica, arrivals } = this
    store.keptBlocks = space
    store.onStop = (e) => journal.stop(e)
    journal.room = space
    this.files.pool.onStream = () => queueMicrotask(() => this.db.releaseCache())
    journal.onStop = (e) => this.onStop(e)
    files.makeRoom = (bytes) => this.tiering.makeRoom()?.then((isMade) => isMade || (this.cache.makeRoomFor(bytes) ?? false)) ?? this.cache.makeRoomFor(bytes)
    arrivals.onFull = () => this.cache.full()
    replica.mayAppend = () => !this.engine.hasOwnLog || this.features.has('append')
    replica.applier.notes.isOn = () => this.settings.hasBegun('saves')
    replica.statesLater = () => this.cache.pins.open.isAwaiting
    replica.statesSoon = () => this.collector.isMuchRemoved
    replica.mayBeFinal = () => this.#former.mayBeFinal()
    replica.localLog.onHold = () => { for (const ino of journal.writes.files) void files.leaveJournal(ino) }
    replica.localLog.onRenumber = (ino, to) => files.renumbered(ino, to)
    // Who opens the store goes by the index; the key file says it to people and other tools.
    replica.localLog.onRenew = (id) => {
      this.#noting = Promise.all([this.#noting, journal.settle()]).then(() => setIncarnation(join(this.dir, 'keys'), id)).catch((e: Error) => {
        if (!journal.stopped) process.emitWarning(`the key file: ${e.message}`)
      })
    }
  }

  /** What was being built when the last session was killed. */
  #clear(): Promise<void> {
    if (!this.keys.canWrite) return Promise.resolve()
    return (this.#clearing ??= this.clearUnfinished(() => !this.isClosing && !this.journal.stopped).finally(() => { this.#clearing = null }))
  }

  get rootIno(): number { return ROOT_INO }
  get isClosing(): boolean { return this.#closing !== null }
  get deviceName(): string { return this.replica.deviceName }
  /** Bytes that the disk has for the drive: used by it, or free. */
  get diskBytes(): number { return this.cache.usedBytes + this.space.freeBytes(this.files.dirtyBytes) }
  /** What should be here. */
  get owed(): Owed { return this.ownShare.plan ? 'planned or pinned' : this.cache.keepsEverything ? 'everything' : 'pinned' }

  /** Who made the drive, by the numbers of the device that it was made on. Older stores: who owns its root. */
  get creator(): { uid: number; gid: number } {
    const root = this.tree.get(ROOT_INO)
    return {
      uid: (this.db.getMeta('creator_uid') as number | undefined) ?? root?.uid ?? 0,
      gid: (this.db.getMeta('creator_gid') as number | undefined) ?? root?.gid ?? 0,
    }
  }

  // --- other devices ------------------------------------------------------

  get settings() { return this.placement.settings }
  get ownShare() { return this.placement.ownShare }
  get fleet() { return this.placement.fleet }
  get reports() { return this.placement.reports }
  get factors() { return this.placement.factors }

  /** Whether others take part. */
  get isShared(): boolean { return this.replica.isShared }

  /** As Replica.share. */
  share(): void { this.replica.share() }

  /** As Replica.snapshot. */
  snapshot(withChunks: boolean): Promise<SnapshotGift> { return this.replica.snapshot(withChunks) }

  /** As SwarmHost has it. */
  deadChunks(ids: Buffer[]): DeadChunks | undefined { return deadChunks(this, ids) }

  get mayBeginResync(): boolean { return mayBeginResync(this.db, this.clock.nowMs()) }

  /** Takes all metadata anew from one of `links`, while this drive goes on; then calls `onResync`. */
  beginResync(links: Linked, onNotice: (text: string) => void): void {
    if (this.#resync || this.#closing) return
    const { dir, keys, device, clock, timers } = this
    this.#resync = Resync.begin({
      check: this.quorum?.historyCheck(), dir, keys, device, clock, timers, links, onNotice, incarnation: this.log.incarnationId(this.journal.incarnation), onReady: () => { if (!this.#closing) this.onResync() },
    })
  }

  /** The device of this store runs elsewhere, too: this one goes on as another. Calls `onResync`. */
  becomeAnother(why: string): void {
    if (this.#isAnother || this.#closing) return
    this.#isAnother = true
    this.tiering.disown()
    this.onNotice(why)
    this.onResync()
  }

  async peers(): Promise<PeerStatus[]> { return this.network?.peers() ?? [] }

  async addPeers(addresses: string[]): Promise<void> { addPeers(this, addresses) }

  async forgetPeer(address: string): Promise<boolean> { return forgetPeer(this, address) }

  async devices(): Promise<DeviceStatus[]> { return placedDevices(this, listDevices(this, await this.peers())) }

  async addDevice(device: string, role: 'read-only' | 'storage', name: string): Promise<void> {
    const key = deviceKey(device)
    if (this.members.get(key)) throw fail('EEXIST', `the device ${this.members.get(key)!.name} is enrolled already`)
    const certificate = certify(this.keys, { device: key, role, name })
    this.share()
    if (this.network) this.network.announce(certificate)
    else this.members.add(certificate)
    await this.sync()
  }

  configAt(dir: Inode | undefined): SettingStatus[] {
    const settings = this.placement.config(dir).filter(({ name }) => name !== 'locks' || this.deviceLocks)
    return [...settings, ...(this.notary && !dir ? [this.notary.miningSetting] : [])]
  }

  async setConfigAt(name: string, value: string | null, dir: Inode | undefined): Promise<void> {
    if (name === 'locks' && !this.deviceLocks) throw fail('USAGE', QUORUM_LOCKS)
    if (!this.notary || name !== 'mining') return this.placement.setConfig(name, value, dir)
    this.notary.mining = value
    await this.sync()
  }

  async chain(options: { blocks?: number } = {}): Promise<ChainStatus> { return this.#notary().status(options.blocks) }

  async prove(path: Path, signal?: AbortSignal): Promise<string> { return this.#notary().prove(this.fileAt(path), Buffer.from(path).toString(), signal) }

  async record(request: RecordRequest, signal?: AbortSignal): Promise<RecordAnswer> { return this.#notary().record(request, signal) }

  /** As AckSource has it, for blocks. */
  confirmed(op: number, confirms: number, signal?: AbortSignal): Promise<void> { return this.#notary().confirmed(op, confirms, signal) }

  #notary(): Notary {
    if (!this.notary) throw fail('USAGE', `the order of this drive is ${this.engine.name}: it has no chain; dfs create --order chain makes a drive with one`)
    return this.notary
  }

  setDevice(device: string, change: DeviceChange): Promise<void> { return this.placement.setDevice(device, change) }

  chunksAt(file: Inode, options: FileChunksOptions, onProgress?: OnProgress): Promise<FileChunks> { return chunksOfFile(this, file, options, onProgress) }

  async setVoters(devices: string[], onProgress?: OnProgress): Promise<void> {
    if (!this.raft) throw fail('USAGE', `the order of this drive is ${this.engine.name}: no device votes in it`)
    const nameOf = (id: string) => (deviceKey(id).equals(this.device.publicKey) ? this.deviceName : this.members.get(deviceKey(id))?.name ?? id)
    await this.raft.change(devices, nameOf, (phase, done) => onProgress?.({ phase, done, total: 0, unit: 'devices' }))
  }

  async rebuildQuorum(): Promise<void> {
    if (!this.raft || !this.quorum) throw fail('USAGE', `the order of this drive is ${this.engine.name}: no device votes in it`)
    await this.raft.rebuild()
    // The member may lack calls that this device has applied.
    await this.quorum.move(undefined, true)
  }

  async moveOrder({ address, force = false }: MoveOrderOptions = {}): Promise<boolean> {
    if (!this.keys.canWrite) throw fail('KEY_KIND', 'a drive is moved on a device with the full key')
    if (!this.quorum) throw fail('USAGE', `the order of this drive is ${this.engine.name}: it uses no cluster`)
    return this.quorum.move(address, force)
  }

  waitPlaced(onProgress?: OnProgress): Promise<void> { return this.placement.wait(onProgress) }

  handOver(options?: HandOverOptions, onProgress?: OnProgress): Promise<OnlyHere> { return this.leaving.run(options, onProgress) }

  // --- whole drive --------------------------------------------------------

  async sync(options: SyncOptions = {}): Promise<void> {
    return this.posix.sync(this.wish(options))
  }

  /** What `options` ask of others. */
  wish({ acks = 0, timeoutMs = READ_DEADLINE_MS, confirms = 0, signal }: SyncOptions): AckOptions | undefined {
    const wish = acks === 'mounts' ? [...this.wishes].sort((a, b) => b.acks - a.acks)[0] : acks > 0 || confirms > 0 ? { acks, confirms, waitMs: timeoutMs } : undefined
    if (!wish) return undefined
    if (wish.confirms) this.#notary()
    if (wish.acks === 0) return { ...wish, signal }
    if (wish.acks > MAX_ACKS) throw fail('USAGE', `a sync waits for ${MAX_ACKS} other devices at most`)
    if (!this.network) throw fail('EIO', 'other devices cannot be reached: no daemon runs; start one with `dfs mount` or `dfs serve`')
    return { ...wish, signal }
  }

  status(): Promise<DriveStatus> { return driveStatus(this) }

  async conflicts(): Promise<Conflict[]> { return listConflicts(this) }

  resolveConflict(path: Path, keep: Keep): Promise<Buffer[]> { return resolveConflict(this, this, Buffer.from(path), keep) }

  async versions(path: Path, options: { limit?: number } = {}): Promise<VersionLog> { return this.retention.versions(Buffer.from(path), options.limit, this.notary ? (op) => this.notary!.placeOf(op) : undefined) }

  openThen(path: Path, atMs: number): Promise<FileHandle> { return this.retention.open(Buffer.from(path), atMs) }

  restore(path: Path, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport> { return this.retention.restore(Buffer.from(path), options, onProgress) }

  fsck(options: { data?: boolean; repair?: boolean } = {}, onProgress?: OnProgress): Promise<FsckReport> { return fsck(this, options, onProgress) }

  scrub(options: { restart?: boolean } = {}, onProgress?: OnProgress): Promise<ScrubReport> { return this.repair.scrub(options, onProgress) }

  setScrubRate(bytesPerS: number): Promise<void> { return this.repair.scrubber.setRate(bytesPerS) }

  mend(onProgress?: OnProgress): Promise<MendReport> { return this.repair.mend(onProgress) }

  setCache(bytes: number | null): Promise<void> { return this.cache.setLimit(bytes) }

  setBackend(options: SetBackendOptions): Promise<void> { return this.tiering.set(options) }

  moveSegments(onProgress?: OnProgress): Promise<void> { return this.tiering.move(onProgress) }

  async gc(onProgress?: OnProgress): Promise<GcReport> {
    await this.#clear()
    await this.retention.sweep()
    return this.collector.run(onProgress)
  }

  async key(kind: 'full' | 'read-only' | 'storage'): Promise<string> { return this.keys.capability(kind) }

  /** Flushes, and gives the store back. */
  close(): Promise<void> { return (this.#closing ??= this.#close()) }

  async #close(): Promise<void> {
    let error: unknown
    const step = async (f: () => unknown) => { try { await f() } catch (e) { error ??= e } }
    const asked = this.quorum && this.timers.after(this.engine.answersSoon ? MAX_ASKED_MS : 0, () => this.quorum!.giveUp())
    await step(() => this.retention.close())
    await step(() => this.notary?.close())
    await step(() => this.#former.close())
    await this.#clearing?.catch(() => {})
    await step(() => this.placement.close())
    await step(() => this.#resync?.end())
    // Only now: the last of the metadata may have come just then.
    const isReplaced = this.#isAnother || this.#resync?.isReady
    // The next index reapplies what is written from here on. Peers that had it already would have it twice.
    if (isReplaced) await step(() => this.network?.close())
    else if (!this.journal.stopped) await step(() => this.replica.localLog.settled(this.files.dirtyBytes > 0, MAX_HELD_MS))
    if (!this.journal.stopped) await step(() => this.replica.localLog.end(isReplaced || this.files.dirtyBytes > 0))
    // While others can still be told of it.
    if (this.network && !isReplaced && !this.journal.stopped) {
      await step(() => this.posix.sync())
      await step(() => this.leaving.end())
      await step(() => this.raft?.retire())
    }
    if (!isReplaced) await step(() => this.network?.close())
    await step(() => this.receipts.close())
    await step(() => this.features.close())
    await step(() => this.replica.stop())
    await step(() => this.repair.close())
    await step(() => this.cache.close())
    await step(() => this.collector.stop())
    await step(() => this.tiering.close())
    await step(() => this.contentHashes.close())
    await step(() => this.reader.close())
    await step(() => this.arrivals.close())
    if (!this.journal.stopped) await step(() => this.posix.sync())
    await step(() => this.locks?.close())
    asked?.()
    await step(() => this.files.close())
    await step(() => this.quorum?.close())
    await step(() => this.raft?.close())
    await step(() => this.engine.close())
    await step(() => this.#checkpointer.close())
    await step(() => this.#noting)
    await step(() => this.journal.close())
    await step(() => this.pool.close())
    await step(() => this.store.close())
    await step(() => this.db.close())
    await step(() => this.space.close())
    await step(() => this.#resync?.close(error === undefined))
    if (this.#isAnother && !error) await step(async () => { this.#next = await becomeAnother(join(this.dir, 'keys'), this.device) })
    this.#lock.release()
    if (error) throw error
  }
}
