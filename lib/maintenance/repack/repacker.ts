/** Decides when to repack, and which files (docs/internals/repacking.md). */
import type { GcReport, OnProgress } from '../../api.js'
import type { OverwrittenParts } from '../../api/history.js'
import { turn, type Clock } from '../../clock.js'
import type { Tasks } from '../../faults/tasks.js'
import { knob } from '../../knobs.js'
import type { Room } from '../../store/room.js'
import type { Space } from '../../store/space.js'
import { lengthOf, mayRepack } from '../../tree/repack.js'
import type { ReadExtent } from '../../tree/rows.js'
import { SystemFolder } from '../../tree/system-folder.js'
import { tidyingOf } from '../../replica/after-merge.js'
import { Alarm } from '../../util/alarm.js'
import { Survey } from '../../util/survey.js'
import { ChunkBuilder, type ChunkBuilderHost } from './chunk-builder.js'
import { countDeadBytes } from './dead-parts.js'
import type { PendingRepacks } from './pending-repacks.js'
import { repackFile, type Pass, type RepackFileHost } from './repack-file.js'
import { SMALL_CHUNK_BYTES } from './wasteful-ranges.js'
import type { Bits } from '../../util/bits.js'
import { sharedChunks } from './shared-chunks.js'
import { hasLostRows } from '../../store/index/lost-rows.js'

/** The drive is idle if this device has made at most so many ops in one interval. A log may always be trickling. */
const LOOK_MS = 10_000
const IDLE_OPS = 50
const FIRST_PASS_MS = 600_000
const PASS_EVERY_MS = 3_600_000
/** All files are searched this often, for those that were written elsewhere or before a restart. */
const SCAN_EVERY_MS = 7 * 86_400_000
const SCAN_ROWS = knob('repacker.SCAN_ROWS', 4096)
/** Limits on the repacks whose old chunks are still kept, and so on the extra space that each device needs. */
const PENDING_BYTES = knob('repacker.PENDING_BYTES', 256 << 20, 1 << 20)
const PENDING_OPS = knob('repacker.PENDING_OPS', 2048, 16)
const PASS_EXTENTS = knob('repacker.PASS_EXTENTS', 65_536, 256)
const STATUS_MS = 300

const SCAN = `SELECT ino, e.off, e.len < c.len OR (e.off > 0 AND e.len < ${SMALL_CHUNK_BYTES})
  FROM extent e CROSS JOIN chunk c ON c.num = e.chunk WHERE (ino, e.off) > (?, ?) ORDER BY ino, e.off LIMIT ?`

export interface RepackerHost extends ChunkBuilderHost, RepackFileHost {
  readonly tasks: Tasks
  readonly clock: Clock
  readonly keys: { readonly canWrite: boolean }
  readonly membership: { readonly isRemoved: boolean }
  readonly space: Pick<Space, 'isLow'>
  readonly room: Pick<Room, 'fits'>
  readonly flusher: RepackFileHost['flusher'] & { readonly edited: Set<number> }
  readonly ownShare: { readonly plan: object | null }
  readonly receipts: { readonly peers: readonly string[] }
  readonly trafficRules: { readonly holdsDownloads: boolean }
  readonly pendingRepacks: PendingRepacks
}

export class Repacker {
  readonly #host: RepackerHost
  readonly #builder: ChunkBuilder
  readonly #ticker: Alarm
  readonly #deadBytes: Survey<number>
  /** The files that remain to be examined. */
  readonly #queue = new Set<number>()
  #isQueueFromScan = false
  #running: Promise<number> | undefined
  #nextPassMs = 0
  /** The op counter at the last look, plus the repacks since. */
  #knownOps = 0
  #isClosed = false

  constructor(host: RepackerHost) {
    this.#host = host
    this.#builder = new ChunkBuilder(host)
    this.#deadBytes = new Survey(host.timers, () => countDeadBytes(host.replica.db))
    this.#ticker = new Alarm(host.timers)
  }

  start(): void {
    const { clock, tasks } = this.#host
    this.#nextPassMs = clock.nowMs() + FIRST_PASS_MS
    this.#ticker.every(LOOK_MS, () => void tasks.run('gc', () => this.look()))
  }

  /** Undefined if it takes too long to count. */
  async status(): Promise<OverwrittenParts | undefined> {
    const { replica, pendingRepacks } = this.#host
    const bytes = await this.#deadBytes.get(STATUS_MS)
    if (!bytes) return undefined
    const awaited = pendingRepacks.awaited.flatMap((key) => replica.members.get(key)?.name ?? [])
    if (awaited.length > 0) return { bytes, repacking: 'waiting', devices: awaited }
    return { bytes, repacking: replica.settings.get('repack') === 'off' ? 'off' : 'on', devices: [] }
  }

  /** Repacks all files now, as far as the other devices allow. `collect` frees space before and after each pass. */
  async run(collect: () => Promise<GcReport>, onProgress?: OnProgress): Promise<GcReport> {
    const { pendingRepacks, replica } = this.#host
    await pendingRepacks.advance()
    const total = await collect()
    for (let isFirst = true; isFirst || this.#queue.size > 0; isFirst = false) {
      const copiedBytes = await this.#exclusively(async () => {
        if (!this.#mayBegin) return 0
        if (isFirst) await this.#scan()
        return this.#pass(() => false, onProgress)
      })
      if (copiedBytes === 0) break
      await replica.finalize()
      await pendingRepacks.advance()
      const report = await collect()
      total.bytesFreed += Math.max(0, report.bytesFreed - copiedBytes)
      for (const count of ['chunksDropped', 'segmentsDropped', 'segmentsRewritten'] as const)
        total[count] += report[count]
    }
    return total
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    this.#builder.close()
    await this.#running?.catch(() => {})
  }

  async #exclusively(work: () => Promise<number>): Promise<number> {
    while (this.#running) await this.#running.catch(() => {})
    this.#running = this.#host.tasks.track('gc', work)
    return this.#running.finally(() => (this.#running = undefined))
  }

  get #mayWrite(): boolean {
    const { replica } = this.#host
    const { engine, settings, db } = replica
    if (this.#isClosed || tidyingOf(this.#host) !== 'now') return false
    // The changes that a resync has yet to reapply may refer to the old chunks.
    const isResyncing = replica.mustBeginAnew !== undefined || db.getMeta('anew') === 1 || hasLostRows(db)
    return !isResyncing && engine.answersSoon && !engine.defersUpkeep && settings.get('repack') !== 'off'
  }

  /** While a device is away, nothing can be freed, and further copies would only take more space. */
  get #mayBegin(): boolean {
    const { pendingRepacks } = this.#host
    const isWaiting = pendingRepacks.awaited.length > 0 || !pendingRepacks.all().every(pendingRepacks.isFinal)
    return this.#mayWrite && !isWaiting && !this.#isMuchPending
  }

  get #isMuchPending(): boolean {
    const { pendingRepacks, chunks } = this.#host
    const pending = pendingRepacks.all()
    const bytes = pending.reduce((sum, { chunk }) => sum + chunks.placeOf(chunk)!.len, 0)
    return pending.length >= PENDING_OPS.value || bytes >= PENDING_BYTES.value
  }

  readonly #isBusy = (): boolean => {
    const { replica, trafficRules, space } = this.#host
    return replica.journal.nextOpCounter - this.#knownOps > IDLE_OPS || trafficRules.holdsDownloads || space.isLow
  }

  /** Runs a pass if one is due, and the drive has been idle since the last call. */
  look(): Promise<unknown> | undefined {
    const { replica, clock, flusher } = this.#host
    const nowMs = clock.nowMs()
    // The second test covers a clock that was set back.
    const isDue = (nowMs >= this.#nextPassMs || this.#nextPassMs - nowMs > PASS_EVERY_MS) && !this.#isBusy()
    this.#knownOps = replica.journal.nextOpCounter
    if (!isDue || this.#running || !this.#mayBegin) return undefined
    this.#nextPassMs = nowMs + PASS_EVERY_MS
    return this.#exclusively(async () => {
      if (this.#queue.size === 0) {
        for (const ino of flusher.edited) this.#queue.add(ino)
        flusher.edited.clear()
        if (Math.abs(nowMs - (replica.db.getMeta('repack_scanned_ms') ?? 0)) >= SCAN_EVERY_MS) await this.#scan()
      }
      const copiedBytes = await this.#pass(this.#isBusy)
      if (copiedBytes > 0 && this.#queue.size > 0) this.#nextPassMs = 0
      return copiedBytes
    }).catch((error: Error) => {
      if (this.#mayWrite) process.emitWarning(`cannot repack files: ${error.message}`)
    })
  }

  /** Queues the files that use a part of a chunk, or have several small extents. */
  async #scan(): Promise<void> {
    const query = this.#host.replica.db.sql.prepare(SCAN).raw(true)
    let lastSuspect = 0
    for (let after = [0, 0]; this.#mayWrite; await turn()) {
      const rows = query.all(...after, SCAN_ROWS.value) as [ino: number, off: number, isSuspect: number][]
      for (const [ino, off, isSuspect] of rows) {
        if (!isSuspect) continue
        if (off === 0 || ino === lastSuspect) this.#queue.add(ino)
        lastSuspect = ino
      }
      this.#isQueueFromScan = rows.length < SCAN_ROWS.value
      if (this.#isQueueFromScan) return
      after = rows.at(-1)!.slice(0, 2)
    }
  }

  /** Works off the queue until a limit is reached. Returns the bytes that it has repacked. */
  async #pass(mustYield: () => boolean, onProgress?: OnProgress): Promise<number> {
    const { replica, ownShare, receipts, clock } = this.#host
    const systemFolder = new SystemFolder(replica.tree)
    const done = { extents: 0, bytes: 0 }
    let shared: Promise<Bits> | undefined
    const pass: Pass = {
      sharedChunks: () => (shared ??= sharedChunks(replica, () => this.#mayWrite)),
      builder: this.#builder,
      // With a replication factor, no device may have all of a range.
      mayFetch: ownShare.plan !== null && receipts.peers.length > 0,
      admits: async (batch) => done.extents < PASS_EXTENTS.value && !mustYield() && this.#mayCopy(batch.flat()),
      maySubmit: () => this.#mayWrite,
      submitted: (old) => {
        this.#knownOps++
        done.bytes += lengthOf(old)
        done.extents += old.length
        onProgress?.({ phase: 'repacking files', done: done.bytes, total: 0, unit: 'bytes' })
      },
    }
    for (const ino of this.#queue) {
      if (!this.#mayWrite || mustYield()) return done.bytes
      const file = replica.tree.get(ino)
      // Snapshots share their chunks with each other, and would each get copies of their own.
      const isWanted = file && mayRepack(replica.tree.rows, file) && !systemFolder.contains(file)
      if (isWanted && !(await repackFile(this.#host, file, pass))) return done.bytes
      this.#queue.delete(ino)
      await turn()
    }
    if (this.#isQueueFromScan && this.#mayWrite) {
      this.#isQueueFromScan = false
      replica.db.setMeta('repack_scanned_ms', Math.floor(clock.nowMs()))
      replica.journal.touched('derived')
    }
    return done.bytes
  }

  #mayCopy(extents: readonly ReadExtent[]): boolean {
    return this.#mayWrite && !this.#isMuchPending && this.#host.room.fits('background', 2 * lengthOf(extents))
  }
}
