/**
 * A device with the storage key: keeps the sealed entries, chunks and snapshot of
 * a drive (sealed-replica.ts), verifies them, gives them to the other devices, and can
 * read none of them. A drive whose other devices are all gone comes back from it.
 *
 * Owns its store as a Drive does; `close` may be called twice.
 */
import { join } from 'node:path'
import type { DeviceStatus, DriveApi, DriveStatus, FsckProblem, FsckReport, GcReport, OnProgress, PeerStatus, MendReport, ScrubReport, SetBackendOptions, SyncOptions } from '../api.js'
import { Repair } from '../maintenance/repair.js'
import { SystemClock, systemTimers, type Clock } from '../clock.js'
import { listDevices, storagePeerStatus } from '../status.js'
import { fail, isDfsError } from '../errors.js'
import { SourceSlot } from '../file/fetch.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import { deviceNameIn } from '../keys/device-name.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { entryHash } from '../log/entry.js'
import type { Forks } from '../replica/members/forks.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { Members } from '../replica/members/members.js'
import { fsOf, type DriveFs } from '../node-fs/drive-fs.js'
import { RaftQuorum } from '../order/quorum/member/raft.js'
import { OwnShare } from '../placement/own-share.js'
import { Plan } from '../placement/plan.js'
import { Reports } from '../placement/reports.js'
import { Surplus } from './surplus.js'
import { GarbageCollector } from './garbage-collector.js'
import { chunkId, sealedLength } from '../seal/chunk.js'
import { SealedReplica } from './sealed-replica.js'
import type { SealedInbox } from './inbox.js'
import type { SnapshotGift } from '../replica/snapshot/snapshot.js'
import { Arrivals } from '../swarm/chunks/received-chunks.js'
import { Checkpointer } from '../log/checkpoint.js'
import { ChunkTable, ELSEWHERE } from '../store/chunk-table.js'
import { Compactor, type Round } from '../maintenance/segment-compaction.js'
import { Database } from '../store/index/database.js'
import { InUse } from './write-guard.js'
import { FactorTable } from '../placement/factor-table.js'
import { Lacking } from '../placement/fetch-queue.js'
import { StoreLock } from '../store/lock.js'
import type { Owed } from '../maintenance/missing-chunks.js'
import { ReportTable } from '../placement/report-table.js'
import type { SegmentStore } from '../store/segments/segments.js'
import { Space } from '../store/space.js'
import { Tiering } from '../store/backends/tiering.js'
import { isUnreachable } from '../store/backends/unreachable.js'
import { replacedIndex } from '../store/index/restored-backup.js'
import type { SwarmHost, DriveNetwork } from '../swarm/host.js'
import { addPeers, forgetPeer } from '../swarm/known-peers.js'
import { Unreadable, unreadable } from './unreadable.js'
import { Warnings } from '../util/warnings.js'
import { type OpenDirectoryOptions, type StoreDirectory, openDirectory, orGiveBack } from '../store/segments/directory.js'
import { FULL_MS, GRACE_MS } from '../limits.js'


export interface StoragePeerOptions extends OpenDirectoryOptions {
  /** As OpenOptions.graceMs of a drive. */
  graceMs?: number
}

/** Learns a chunk's length from its verified bytes before it is kept. */
export class SealedArrivals extends Arrivals {
  learn: (num: number, sealedBytes: number) => boolean = () => false

  override keep(num: number, sealed: Buffer): Promise<boolean> {
    return this.learn(num, sealed.length) ? super.keep(num, sealed) : Promise.resolve(false)
  }
}

export class StoragePeer extends Unreadable implements DriveApi, SwarmHost {
  readonly fs: DriveFs = fsOf(this)
  readonly dir: string
  readonly keys: DriveKeys
  readonly device: Device
  readonly db: Database
  readonly store: SegmentStore
  readonly clock: Clock = new SystemClock()
  readonly timers = systemTimers
  readonly space: Space
  readonly chunks: ChunkTable
  readonly log: Log
  readonly journal: Journal
  readonly members: Members
  readonly inbox: SealedInbox
  readonly kept: SealedReplica
  /** Segments that lie in a back end. */
  readonly tiering: Tiering
  readonly arrivals: Arrivals
  readonly repair: Repair
  /** It may vote in a drive that it cannot read: it gets sealed calls. */
  readonly raft: RaftQuorum
  /** Nobody reads here. */
  readonly source = new SourceSlot(null)
  readonly replica: { readonly forks: Forks }
  readonly files = { dirtyBytes: 0, isLive: false }
  readonly ownShare: OwnShare
  readonly reports: Reports
  readonly factors: FactorTable
  /** What nobody needs any more goes. */
  readonly garbageCollector: GarbageCollector
  readonly #surplus: Surplus
  readonly #compactor: Compactor
  #compacting: Promise<unknown> = Promise.resolve()
  readonly #graceMs: number | undefined
  /** There was no room a moment ago; until then nothing is fetched. */
  #fullUntilMs = 0
  readonly cache: NonNullable<SwarmHost['cache']>
  /** What a person should know. */
  onNotice: (text: string) => void = () => {}
  readonly #checkpointer: Checkpointer
  readonly #lock: StoreLock
  #closing: Promise<void> | null = null
  /** Called once if the store has to stop (a failed sync): nothing more is accepted. */
  onStop: (e: Error) => void = () => {}
  /** Set by whoever connects it to others; closed with it. */
  network: DriveNetwork | null = null
  /** What `status` is to say as long as it lasts. */
  readonly warnings = new Warnings()

  /** Opens the store in `storeDir`, which joined with a storage key. Throws as openDirectory; KEY_KIND if it holds another key. */
  static async open(storeDir: string, options: StoragePeerOptions = {}): Promise<StoragePeer> {
    return StoragePeer.over(await openDirectory(storeDir, options), options)
  }

  /** The storage peer in a store that was opened for it: that is closed if this fails. */
  static over(opened: StoreDirectory, options: StoragePeerOptions = {}): Promise<StoragePeer> {
    return orGiveBack(opened, async () => {
      if (opened.keys.canRead) throw fail('KEY_KIND', 'this store holds a key that reads the drive: it is no storage peer')
      const peer = new StoragePeer(opened, options)
      await peer.space.refill()
      return peer
    })
  }

  /** As Drive.reopen. */
  async reopen(): Promise<StoragePeer> {
    await this.close().catch(() => { /* it had stopped: why is known */ })
    Database.settle(join(this.dir, 'index.db'))
    return StoragePeer.open(this.dir, { unlocked: { keys: this.keys, device: this.device }, ...(this.#graceMs !== undefined && { graceMs: this.#graceMs }) })
  }

  private constructor(p: StoreDirectory, { graceMs }: StoragePeerOptions) {
    super()
    this.dir = p.dir
    this.keys = p.keys
    this.device = p.device
    this.db = p.db
    this.store = p.store
    this.#lock = p.lock
    this.#graceMs = graceMs
    this.space = new Space(p.dir, { index: p.db, segments: p.store, isWritten: false })
    const chunks = this.chunks = new ChunkTable(p.db)
    const take = (bytes: number) => this.space.take(bytes, 0)
    const sealed = this.kept = new SealedReplica({ db: p.db, driveId: p.keys.driveId, clock: this.clock, timers: this.timers, chunks, take })
    ;({ log: this.log, journal: this.journal, members: this.members, inbox: this.inbox } = sealed)
    this.replica = { forks: sealed.forks }
    const { journal } = this
    journal.room = this.space
    journal.onStop = (e) => this.onStop(e)
    p.store.onStop = (e) => journal.stop(e)
    this.#checkpointer = new Checkpointer(p.db, journal)
    const replaced = replacedIndex(p.db)
    this.tiering = new Tiering(this, replaced !== undefined)
    replaced?.()
    const writing = new InUse(p.store)
    this.#compactor = new Compactor({ db: p.db, chunks, store: p.store, journal, writing, isStored: (segment) => this.tiering.has(segment) })
    const arrivals = this.arrivals = new SealedArrivals({ chunks, store: p.store, journal, timers: this.timers, flusher: { guard: () => writing.begin() }, space: this.space, files: this.files })
    arrivals.learn = (num, sealedBytes) => sealed.learn(num, sealedBytes)
    arrivals.onFull = () => { this.#fullUntilMs = this.timers.nowMs() + FULL_MS }
    const isFull = () => this.timers.nowMs() < this.#fullUntilMs
    const keeps = () => this.keepsEverything
    this.cache = { get keepsEverything() { return keeps() }, get isFull() { return isFull() }, holders: null }
    const touched = () => journal.touched('derived')
    this.ownShare = new OwnShare({ lacking: new Lacking(p.db), chunks, timers: this.timers, touched })
    this.factors = new FactorTable(p.db)
    this.factors.onChange = (id) => this.ownShare.refactored(id)
    this.reports = new Reports({
      table: new ReportTable(p.db), driveId: p.keys.driveId, device: p.device, clock: this.clock, timers: this.timers, ownShare: this.ownShare, isMember: (device) => this.members.get(device) !== undefined,
      logs: () => this.log.headsById(),
      chunks, keepsEverything: () => this.kept.knowsAllChunks, isFull, usedBytes: () => this.#usedBytes, settle: () => journal.settle(), touched,
    })
    this.ownShare.copiesElsewhere = (group) => this.reports.copiesElsewhere(group, this.ownShare.plan!)
    const plan = p.db.getMeta('plan') as Buffer | undefined
    if (plan && plan.length > 0) this.ownShare.set(Plan.decode(plan, p.device.publicKey, this.factors))
    if (p.db.getMeta('finished') !== 1) {
      p.db.setMeta('finished', 1)
      journal.touched()
    }
    this.#forgetLost()
    this.repair = new Repair(this)
    this.raft = new RaftQuorum(this)
    this.garbageCollector = new GarbageCollector({
      chunks, log: this.log, journal, timers: this.timers, head: () => sealed.head, knowsAllChunks: () => sealed.knowsAllChunks,
      lacked: (limit) => this.ownShare.lacked(limit) ?? chunks.lacking(limit).map(({ id }) => ({ num: chunks.findById(id), id })), marked: () => this.reports.changed(),
      compact: (isAsked, report, onProgress) => this.#compact(isAsked ? 'full' : 'idle', report, onProgress), ...(graceMs !== undefined && { afterMs: graceMs }),
    })
    this.#surplus = new Surplus({
      chunks, ownShare: this.ownShare, journal, timers: this.timers, holders: () => this.cache.holders, sinceMs: () => (p.db.getMeta('plan_since') as number | undefined) ?? 0,
      graceMs: graceMs ?? GRACE_MS, compact: () => this.#compact('shrink', { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }),
    })
    sealed.start()
  }

  // --- for the swarm --------------------------------------------------------

  get deviceName(): string { return deviceNameIn(this.db) }

  get owed(): Owed { return this.ownShare.plan ? 'planned' : 'everything' }

  get keepsEverything(): boolean { return this.kept.knowsAllChunks && !this.#takesPart }

  /** By the plan it holds a part; one to which nobody has given a capacity keeps everything, beside what the others are to hold. */
  get #takesPart(): boolean { return this.ownShare.plan !== null }

  get #usedBytes(): number {
    let used = 0
    for (const bytes of this.store.usage().values()) used += bytes
    return used
  }

  takePlan(bytes: Buffer): void {
    if (this.journal.stopped) return
    let plan: Plan | null = null
    try {
      if (bytes.length > 0) plan = Plan.decode(bytes, this.device.publicKey, this.factors)
    } catch (e) {
      if (!isDfsError(e, 'EIO') && !isDfsError(e, 'EINVAL')) throw e
      return
    }
    if (plan && (plan.self < 0 || plan.placement.devices[plan.self]!.capacityBytes === 0)) plan = null
    if (plan ? this.ownShare.plan?.digest.equals(plan.digest) : !this.ownShare.plan) return
    this.db.setMeta('plan', plan?.bytes ?? Buffer.alloc(0))
    this.db.setMeta('plan_since', Date.now())
    this.journal.touched()
    this.ownShare.set(plan)
  }

  share(): void { /* it has no writes of its own */ }

  snapshot(): Promise<SnapshotGift> { return this.kept.snapshot() }

  /** One at a time. */
  #compact(why: Round, report: GcReport, onProgress?: OnProgress): Promise<void> {
    const run = this.#compacting.then(async () => {
      const before = this.#compactor.totalBytes
      await this.#compactor.run(why, report, onProgress)
      report.bytesFreed += Math.max(0, before - this.#compactor.totalBytes)
    })
    this.#compacting = run.catch(() => {})
    return run
  }

  /** What the disk has lost (a cut tail, a segment that is gone) is fetched again. */
  #forgetLost(): void {
    const sizes = this.store.usage()
    const ends = this.db.sql.prepare('SELECT seg, max(off + len) AS end FROM chunk WHERE seg > 0 GROUP BY seg').all() as { seg: number; end: number }[]
    const lost = this.db.sql.prepare(`UPDATE chunk SET seg = ${ELSEWHERE}, off = 0 WHERE seg = ? AND off + len > ?`)
    for (const { seg, end } of ends) {
      const size = sizes.get(seg) ?? 0
      if (end <= size) continue
      lost.run(seg, size)
      this.journal.touched()
    }
  }

  // --- the API ----------------------------------------------------------------

  /** It writes nothing that others could have for it. */
  async sync({ acks = 0 }: SyncOptions = {}): Promise<void> {
    if (typeof acks === 'number' && acks > 0) throw unreadable()
    await this.journal.durable()
  }

  status(): Promise<DriveStatus> { return storagePeerStatus(this, this.kept.head) }

  async peers(): Promise<PeerStatus[]> { return this.network?.peers() ?? [] }

  async addPeers(addresses: string[]): Promise<void> { addPeers(this, addresses) }

  async forgetPeer(address: string): Promise<boolean> { return forgetPeer(this, address) }

  async devices(): Promise<DeviceStatus[]> { return listDevices(this, await this.peers()) }

  async setCache(bytes: number | null): Promise<void> {
    if (bytes !== null) throw fail('USAGE', 'a device with a storage key keeps everything it can: it has no cache')
  }

  setBackend(options: SetBackendOptions): Promise<void> { return this.tiering.set(options) }

  moveSegments(onProgress?: OnProgress): Promise<void> { return this.tiering.move(onProgress) }

  scrub(options: { restart?: boolean } = {}, onProgress?: OnProgress): Promise<ScrubReport> { return this.repair.scrub(options, onProgress) }

  setScrubRate(bytesPerS: number): Promise<void> { return this.repair.scrubber.setRate(bytesPerS) }

  mend(onProgress?: OnProgress): Promise<MendReport> { return this.repair.mend(onProgress) }

  async key(kind: 'full' | 'read-only' | 'storage'): Promise<string> { return this.keys.capability(kind) }

  /** Entries: chain and signatures. Chunks: that their bytes are there, with `data` that they are what the id names, and the snapshot what was signed; `repair` has fetched again what is not. */
  async fsck({ data = false, repair = false }: { data?: boolean; repair?: boolean } = {}, onProgress?: OnProgress): Promise<FsckReport> {
    const report: FsckReport = { inodes: 0, dentries: 0, extents: 0, chunks: 0, entries: 0, bytesRead: 0, problems: [] }
    for (const inc of this.log.heads().keys()) await this.#checkLog(inc, report)
    if (data && !await this.kept.isSnapshotSound()) {
      report.problems.push({ kind: 'snapshot-damaged', detail: 'the snapshot that devices which join begin with', mended: repair })
      if (repair) this.kept.forgetSnapshot()
    }
    await this.tiering.check().catch((e: Error) => report.problems.push({ kind: 'backend', detail: `what lies in the back end cannot be checked: ${e.message}`, mended: false }))
    const total = (this.db.sql.prepare('SELECT count(*) AS n FROM chunk WHERE seg > 0').get() as { n: number }).n
    const next = this.db.sql.prepare('SELECT num, seg, off, len, id FROM chunk WHERE seg > 0 AND num > ? ORDER BY num LIMIT 64')
    type Row = { num: number; seg: number; off: number; len: number; id: Buffer }
    for (let rows = next.all(0) as Row[]; rows.length > 0; rows = next.all(rows[rows.length - 1]!.num) as Row[]) {
      for (const row of rows) {
        report.chunks++
        const problem = await this.#checkChunk(row, data, report)
        if (!problem) continue
        if (problem.kind === 'backend') {
          // Nothing is wrong with the chunk; and it is the same for all that lie there.
          if (!report.problems.some(({ kind }) => kind === 'backend')) report.problems.push(problem)
          continue
        }
        if (repair) {
          this.chunks.move(row.num, ELSEWHERE, 0)
          this.journal.touched()
          problem.mended = true
        } else this.chunks.bad.add(row.num)
        report.problems.push(problem)
      }
      onProgress?.({ phase: 'chunks', done: report.chunks, total, unit: 'chunks' })
      // Others have their turn.
      await new Promise<void>((go) => this.timers.soon(go))
    }
    if (repair) await this.sync()
    return report
  }

  /** Asks which chunks nobody needs any more, and gives their space back. EBUSY: nobody is there who could say. */
  async gc(onProgress?: OnProgress): Promise<GcReport> {
    this.journal.check()
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    await this.garbageCollector.run(report, onProgress)
    return report
  }

  async #checkLog(inc: number, report: FsckReport): Promise<void> {
    const head = this.log.head(inc)
    const device = this.log.deviceOf(inc)
    for (let seq = head.first; seq <= head.seq;) {
      const entries = this.log.stored(inc, seq, 1 << 20)
      const isWrong = entries.some(({ signed }, i) => !this.log.isSignedBy(signed, device) || !this.log.hashAt(inc, seq + i)?.equals(entryHash(signed)))
      if (entries.length === 0 || isWrong) {
        report.problems.push({ kind: 'log-chain', detail: `the log of ${encodeZ32(device)} is damaged from entry ${seq} on`, mended: false })
        return
      }
      seq += entries.length
      report.entries += entries.length
      await new Promise<void>((go) => this.timers.soon(go))
    }
  }

  async #checkChunk({ num, seg, off, len, id }: { num: number; seg: number; off: number; len: number; id: Buffer }, data: boolean, report: FsckReport): Promise<FsckProblem | undefined> {
    const length = sealedLength(len)
    // Of which file it is, it cannot know.
    const detail = `chunk ${id.toString('hex')} in segment ${seg}`
    if (!this.store.holds(seg, off, length)) return { kind: 'chunk-missing', detail, mended: false }
    if (!data) return this.chunks.bad.has(num) ? { kind: 'chunk-damaged', detail: `${detail}, found before`, mended: false } : undefined
    report.bytesRead += length
    const read = () => this.store.read(seg, off, length)
    let sealed: Buffer | undefined
    try {
      if (seg > 0 && !this.store.isHere(seg)) (await this.store.borrow(seg)).release()
      sealed = await read().catch(read)
    } catch (e) {
      if (isUnreachable(e)) return { kind: 'backend', detail: `${detail}: ${(e as Error).message}`, mended: false }
    }
    if (!sealed || !chunkId(sealed).equals(id)) return { kind: 'chunk-damaged', detail, mended: false }
    this.chunks.bad.delete(num)
    return undefined
  }

  /** Makes everything durable, and gives the store back. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close())
  }

  async #close(): Promise<void> {
    let error: unknown
    const step = async (f: () => unknown) => { try { await f() } catch (e) { error ??= e } }
    await step(() => this.raft.retire())
    await step(() => this.network?.close())
    await step(() => this.raft.close())
    await step(() => this.#compactor.stop())
    await step(() => this.garbageCollector.close())
    await step(() => this.#surplus.close())
    await step(() => this.#compacting)
    await step(() => this.tiering.close())
    if (!this.journal.stopped) await step(() => this.reports.flush())
    await step(() => this.ownShare.close())
    await step(() => this.kept.close())
    await step(() => this.repair.close())
    await step(() => this.arrivals.close())
    if (!this.journal.stopped) await step(() => this.journal.durable())
    await step(() => this.#checkpointer.close())
    await step(() => this.journal.close())
    await step(() => this.store.close())
    await step(() => this.db.close())
    await step(() => this.space.close())
    this.#lock.release()
    if (error) throw error
  }
}
