/**
 * A device with the storage key: keeps the sealed entries, chunks and snapshot of
 * a drive (sealed-replica.ts), verifies them, gives them to the other devices, and can
 * read none of them. A drive whose other devices are all gone comes back from it.
 *
 * Owns its store as a Drive does; `close` may be called twice.
 */
import type { DeviceStatus, DriveApi, DriveStatus, FsckOptions, FsckReport, IndexRepair, GcOptions, GcReport, KeyCheck, OnProgress, SyncOptions } from '../api.js'
import { withDeviceCalls } from '../assembly/device-calls.js'
import { lifetimeOf, openDisk } from '../assembly/disk.js'
import { systemPlatform } from '../assembly/platform.js'
import { assembleStorage, type StorageParts } from '../assembly/storage.js'
import { listDevices, storagePeerStatus } from '../status.js'
import { fail } from '../errors.js'
import { decodeZ32 } from '../keys/zbase32.js'
import { isStoring } from '../placement/report.js'
import { checkKey } from '../membership/key-checks.js'
import { checkChunks, checkLogs } from '../maintenance/check-store.js'
import { checkIndexAside } from '../maintenance/index-check.js'
import { SNAPSHOT_DAMAGED } from '../maintenance/metadata-scrub.js'
import { fsOf, type DriveFs } from '../node-fs/drive-fs.js'
import { openRebuilding, settleAfterStop } from '../rebuild/open-rebuilding.js'
import { needsRebuild } from '../assembly/index-repair.js'
import { Unreadable, unreadable } from './unreadable.js'
import { type OpenDirectoryOptions, type StoreDirectory } from '../store/segments/directory.js'
import { issueKey, keyIdentifier } from '../membership/member-keys.js'
import { followRecoveryKeys } from '../membership/recovery-keys.js'

export interface StoragePeerOptions extends OpenDirectoryOptions {
  /** As OpenOptions.graceMs of a drive. */
  graceMs?: number
}

/** The parts are internal: programs use the methods. */
export interface StoragePeer extends StorageParts {}

export class StoragePeer extends withDeviceCalls(Unreadable) implements DriveApi {
  readonly fs: DriveFs = fsOf(this)
  readonly #graceMs: number | undefined

  /** Opens the store in `storeDir`, which joined with a storage key. Throws as openDirectory; KEY_KIND if it holds another key. */
  static async open(storeDir: string, options: StoragePeerOptions = {}): Promise<StoragePeer> {
    return openRebuilding(storeDir, options, (opened) => StoragePeer.over(opened, options))
  }

  /** The storage peer in a store that was opened for it: that is closed if this fails. */
  static over(opened: StoreDirectory, options: StoragePeerOptions = {}): Promise<StoragePeer> {
    const life = lifetimeOf(opened)
    return life.open(async () => {
      if (opened.keys.canRead) throw fail('KEY_KIND', 'this store is not a storage device: its key can read the drive')
      const peer = new StoragePeer(assembleStorage(openDisk(systemPlatform(opened.dir), opened, life), options), options)
      await peer.space.refill()
      await followRecoveryKeys(peer)
      return peer
    })
  }

  /** As Drive.reopen. */
  async reopen(): Promise<StoragePeer> {
    await this.close().catch(() => { /* it had stopped: why is known */ })
    settleAfterStop(this.dir, this.journal.stopped)
    return StoragePeer.open(this.dir, { unlocked: { keys: this.keys, device: this.device }, ...(this.#graceMs !== undefined && { graceMs: this.#graceMs }) })
  }

  private constructor(parts: StorageParts, { graceMs }: StoragePeerOptions) {
    super()
    Object.assign(this, parts)
    this.#graceMs = graceMs
    parts.journal.failed.on((e) => this.onStop(e))
    parts.notices.on((text) => this.onNotice(text))
  }

  get deviceName(): string { return this.swarmHost.deviceName }

  get keepsEverything(): boolean { return this.swarmHost.keepsEverything }

  // --- the API ----------------------------------------------------------------

  /** It writes nothing that others could have for it. */
  async sync({ acks = 0 }: SyncOptions = {}): Promise<void> {
    if (typeof acks === 'number' && acks > 0) throw unreadable()
    await this.journal.durable()
  }

  status(): Promise<DriveStatus> { return storagePeerStatus(this, this.kept.head) }

  async devices(): Promise<DeviceStatus[]> {
    const peers = await this.peers()
    return listDevices(this, peers).map((d) => {
      const report = this.reports.of(decodeZ32(d.device).toString('hex'))
      return { ...d, keepsData: d.isThisDevice || (report !== undefined && report.stage === undefined && isStoring(report)) }
    })
  }

  async repairIndex(): Promise<IndexRepair> {
    if (!await needsRebuild(this)) return { state: 'sound', problems: [] }
    this.onResync()
    return { state: 'reopening', problems: [] }
  }

  async setCache(bytes: number | null): Promise<void> {
    if (bytes !== null) throw fail('USAGE', 'a storage device keeps all the data it can, so it cannot have a cache size')
  }

  moveSegments(onProgress?: OnProgress): Promise<void> { return this.tiering.move(onProgress) }

  checkKey(text: string): Promise<KeyCheck> { return checkKey(text, keyIdentifier(this)) }

  async key(kind: 'full' | 'read-only' | 'storage', { isOriginal = false } = {}): Promise<string> { return isOriginal ? this.keys.capability(kind, null) : issueKey(this, kind, this.clock.nowMs()) }

  /** Entries: chain and signatures. Chunks: that their bytes are there, with `data` that they are what the id names, and the snapshot what was signed; `repair` has fetched again what is not. */
  async fsck({ data = false, repair = false, compare = false }: FsckOptions = {}, onProgress?: OnProgress): Promise<FsckReport> {
    if (compare) throw fail('KEY_KIND', 'a storage device has no tree to compare')
    const report: FsckReport = { inodes: 0, dentries: 0, extents: 0, chunks: 0, entries: 0, bytesRead: 0, problems: [] }
    report.problems.push(...(await checkIndexAside(this.db, { hasTree: false })).problems)
    report.entries = await checkLogs(this.log, report.problems, { onProgress })
    if (data && !await this.kept.isSnapshotSound()) {
      report.problems.push({ ...SNAPSHOT_DAMAGED, mended: repair })
      if (repair) this.kept.forgetSnapshot()
    }
    const [total, here] = this.db.sql.prepare('SELECT count(*), count(*) FILTER (WHERE seg > 0) FROM chunk').raw(true).get() as [number, number]
    report.chunks = here
    const found = new Map<number, { kind: string; detail: string }>()
    report.bytesRead = await checkChunks(this, report.problems, { data, total, onProgress }, ({ num, id, kind, text }) => {
      // It keeps its place until a good copy arrives: this may be the only one, and most of it may be sound.
      this.chunks.bad.add(num)
      // It cannot know the file, but other devices know the id.
      found.set(num, { kind, detail: `chunk ${id.toString('hex')} ${text}` })
    })
    if (repair) await this.repair.repairProgress.settle(false, onProgress)
    const left = new Set(this.chunks.damaged())
    for (const [num, problem] of found) report.problems.push({ ...problem, mended: repair && !left.has(num) })
    if (repair) await this.sync()
    await this.repair.metadata?.recheck()
    return report
  }

  /** Asks which chunks nobody needs any more, and gives their space back. EBUSY: nobody is there who could say. */
  async gc(onProgress?: OnProgress, { keepHistory, purgeHistory }: GcOptions = {}): Promise<GcReport> {
    if (purgeHistory) throw fail('KEY_KIND', 'purging the history requires a device with the full key')
    this.journal.check()
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    await this.garbageCollector.run(report, onProgress, keepHistory ?? !purgeHistory)
    return report
  }
}
