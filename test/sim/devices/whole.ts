/**
 * What a Drive has beside its metadata, over the simulated disk: open files and
 * their flushes, reading, POSIX, the API by path, cache, placement, collector and
 * compactor, restoring; wired as in lib/drive.ts.
 */
import type { RestoreOptions, RestoreReport } from '../../../lib/api.js'
import { ReplicatedSync } from '../../../lib/vfs/replicated-sync.js'
import { Cache } from '../../../lib/cache/cache.js'
import type { Timers, Clock } from '../../../lib/clock.js'
import { deadChunks, type DeadChunks } from '../../../lib/maintenance/unreferenced-chunks.js'
import { SourceSlot } from '../../../lib/file/fetch.js'
import { Files } from '../../../lib/file/files.js'
import { FlushEngine } from '../../../lib/file/flush.js'
import { ReadEngine } from '../../../lib/file/read.js'
import { Collector } from '../../../lib/maintenance/gc.js'
import { READ_DEADLINE_MS } from '../../../lib/limits.js'
import type { Replica } from '../../../lib/replica/replica.js'
import { PathApi } from '../../../lib/vfs/path-api.js'
import { DrivePlacement } from '../../../lib/placement/drive-placement.js'
import { Posix } from '../../../lib/vfs/posix.js'
import { Retention } from '../../../lib/history/retention.js'
import { ChunkSealer } from '../../../lib/seal/chunk.js'
import { Arrivals } from '../../../lib/swarm/chunks/received-chunks.js'
import type { ChunkTable } from '../../../lib/store/chunk-table.js'
import type { Space } from '../../../lib/store/space.js'
import { Unfinished } from '../../../lib/vfs/temporary-names.js'
import { Receipts } from '../../../lib/swarm/receipts.js'
import type { Inode } from '../../../lib/tree/inode.js'
import type { SimDatabase } from './disk.js'
import type { SimDevice } from './device.js'
import { SimPool, type SimSegments } from './segments.js'
import type { Database } from '../../../lib/store/index/database.js'
import type { Device } from '../../../lib/keys/device.js'
import type { DriveKeys } from '../../../lib/keys/derive.js'
import type { Journal } from '../../../lib/log/journal.js'
import type { Log } from '../../../lib/log/log.js'
import type { Members } from '../../../lib/replica/members/members.js'
import type { SealPool } from '../../../lib/seal/pool.js'
import type { SegmentStore } from '../../../lib/store/segments/segments.js'
import type { DriveEngine } from '../../../lib/order/engine.js'

/** There is always room. */
const SPACE = { dirtyLimit: 1e9, isTight: false, take: () => {}, takeMeta: () => {}, takeChange: () => {}, takeRemoval: () => {}, makeRoom: () => false, refill: () => Promise.resolve(false), freeBytes: () => 1e12 } as unknown as Space

/** What a race makes short: a chunk stays so long when it need not any more, and a proof of having one counts so long; how soon what is seen is stated and final. What the workers take, at most. */
export interface Graces { graceMs: number; freshMs: number; stating: { settleMs: number; afterMs: number }; jobMs: number }

interface Parts { device: SimDevice; db: SimDatabase; timers: Timers; chunks: ChunkTable; segments: SimSegments; replica: Replica; graces: Graces }

/** Abstract, for all that has to do with the network, people and services is left out: nobody calls it. */
export abstract class SimDrive extends PathApi {
  override readonly tree
  override readonly posix: Posix
  override readonly files: Files
  override readonly reader: ReadEngine
  override readonly cache: Cache
  override readonly unfinished: Unfinished
  override readonly creator = { uid: 0, gid: 0 }
  readonly keys: DriveKeys
  readonly device: Device
  readonly clock: Clock
  readonly timers: Timers
  readonly db: Database
  readonly store: SegmentStore
  readonly chunks: ChunkTable
  readonly space = SPACE
  readonly pool: SealPool
  readonly sealer: ChunkSealer
  readonly replica: Replica
  readonly log: Log
  readonly journal: Journal
  readonly engine: DriveEngine
  readonly members: Members
  readonly source = new SourceSlot(null)
  readonly flusher: FlushEngine
  readonly replicatedSync: ReplicatedSync
  readonly collector: Collector
  readonly placement: DrivePlacement
  readonly retention: Retention
  readonly arrivals: Arrivals
  readonly receipts: Receipts
  readonly readDeadlineMs = READ_DEADLINE_MS
  readonly graceMs: number
  readonly #p: Parts
  #isOver = false
  #unlinkedMs = new Map<number, number>()

  static make(p: Parts): SimDrive { return new (SimDrive as unknown as new (p: Parts) => SimDrive)(p) }

  constructor(p: Parts) {
    super()
    this.#p = p
    const { device: { keys, world, clock, device }, timers, segments, replica } = p
    this.keys = keys
    this.device = device
    this.clock = clock
    this.timers = timers
    this.db = p.db
    this.store = segments.asStore
    this.chunks = p.chunks
    this.graceMs = p.graces.graceMs
    this.replica = replica
    ;({ tree: this.tree, journal: this.journal, engine: this.engine, log: this.log, members: this.members } = replica)
    segments.onStop = (e) => this.journal.stop(e)
    this.sealer = new ChunkSealer(keys.contentKey(), keys.contentHashKey(), keys.driveId, keys.epoch)
    this.pool = new SimPool(this.sealer, timers, () => world.below(p.graces.jobMs)).asPool
    this.placement = new DrivePlacement(this)
    this.files = new Files(this)
    const unlinked = this.files.unlinked.bind(this.files)
    this.files.unlinked = () => this.#noted([...unlinked()]).values()
    this.receipts = new Receipts(this)
    this.replicatedSync = new ReplicatedSync(this)
    this.posix = new Posix(this)
    replica.localLog.onRenumber = (ino, to) => this.files.renumbered(ino, to)
    // All devices run the same dfs.
    replica.mayAppend = () => true
    replica.applier.notes.isOn = () => true
    this.flusher = new FlushEngine(this)
    this.reader = new ReadEngine(this)
    this.arrivals = new Arrivals(this)
    this.collector = new Collector(this)
    this.cache = new Cache(this)
    this.arrivals.onFull = () => this.cache.full()
    replica.statesLater = () => this.cache.pins.open.isAwaiting
    this.retention = new Retention(this)
    this.unfinished = new Unfinished(this.db, () => this.journal.touched())
  }

  get ownShare() { return this.placement.ownShare }
  get fleet() { return this.placement.fleet }
  get isShared(): boolean { return this.replica.isShared }
  get isClosing(): boolean { return this.#isOver }
  get diskBytes(): number { return this.#p.device.diskBytes }

  onNotice(text: string): void {
    const { device } = this.#p
    device.world.trace(`${device.name} notices: ${text}`)
    if (text.includes('does not have')) device.world.broken(device, new Error(text))
  }

  /** When it was seen first that a file that is open has no name any more. */
  unlinkedMs(ino: number): number { return this.#unlinkedMs.get(ino) ?? Infinity }

  #noted(inodes: Inode[]): Inode[] {
    this.#unlinkedMs = new Map(inodes.map(({ ino }) => [ino, this.#unlinkedMs.get(ino) ?? this.#p.device.world.net.nowMs]))
    return inodes
  }

  /** When the metadata is there. */
  start(): void {
    this.placement.start()
    this.collector.start()
  }

  deadChunks(ids: Buffer[]): DeadChunks | undefined { return deadChunks(this, ids) }

  override restore(path: string, options: RestoreOptions): Promise<RestoreReport> { return this.retention.restore(Buffer.from(path), options) }

  /** Whether it is known, and no file has it. */
  isDying(content: Buffer): boolean {
    const { chunks, db } = this.#p
    const num = chunks.findByHash(this.sealer.contentHash(content))
    return num > 0 && db.sql.prepare('SELECT 1 FROM extent e JOIN inode i ON i.ino = e.ino WHERE e.chunk = ? AND i.nlink > 0').get(num) === undefined
  }

  /** What is past the retention goes, and what nothing names: as `dfs gc`, or (`isFull` false) as room is made in a cache. */
  async collect(isFull: boolean): Promise<void> {
    await this.retention.sweep()
    if (isFull) await this.collector.run()
    else await this.collector.shrink()
  }

  override async sync(): Promise<void> { await this.posix.sync() }
  override wish(): undefined { return undefined }

  /** Power is cut: nothing of it goes on. */
  halt(): void {
    this.#isOver = true
    this.placement.close()
    this.receipts.close()
    this.retention.close()
    this.files.close()
    this.reader.close()
    this.collector.stop().catch(() => {})
    this.cache.close().catch(() => {})
  }
}
