/**
 * Giving space back, and keeping the store in good shape when nobody is looking:
 *
 *   drop      chunks that no extent names
 *   spill     content that an fsync left in the index goes into segments
 *   compact   segments that are mostly dead are copied together (maintenance/segment-compaction.ts)
 *   refill    what a full disk took of the reserve is taken again
 *   shrink    free pages of the index go back to the disk (maintenance/index-compaction.ts)
 *
 * It runs when nobody writes, when much has become garbage, also by what others do, and when a writer finds the disk
 * full, who waits for it.
 *
 * Nothing is touched that a flush under way may be about to name: chunks it has
 * found are pinned, and no segment from its first on is judged.
 */
import { turn } from '../clock.js'
import type { GcReport, OnProgress } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import type { Timers } from '../clock.js'
import type { FlushEngine } from '../file/flush.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import { knob } from '../knobs.js'
import { Alarm } from '../util/alarm.js'
import { delay } from '../util/wait.js'
import type { Journal } from '../log/journal.js'
import type { Posix } from '../vfs/posix.js'
import { chunkId } from '../seal/chunk.js'
import type { SealPool } from '../seal/pool.js'
import type { Tree } from '../tree/tree.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { IndexCompactor } from './index-compaction.js'
import { RecentRemovals } from './recent-removals.js'
import { Compactor, type Round } from './segment-compaction.js'
import type { Database } from '../store/index/database.js'
import { Garbage } from '../store/segments/garbage.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Space } from '../store/space.js'
import type { Replica } from '../replica/replica.js'
import type { Tasks } from '../faults/tasks.js'
import { hasLostRows } from '../store/index/lost-rows.js'

/** Rows looked at before the loop gets a turn. */
const BATCH_ROWS = knob('gc.BATCH_ROWS', 2000)
/** What dropping a chunk adds to a commit: its rows lie on different pages of the index. */
const DROP_BYTES = 8 << 10
/** Bytes of inline content spilled in one go. */
const BATCH_BYTES = knob('gc.BATCH_BYTES', 4 << 20, 1024)
/** Inline chunks that are read at once to be spilled. */
const SPILL_ROWS = knob('gc.SPILL_ROWS', 256)
/** Looked whether there is something to do, when nothing was written since the last look. */
const IDLE_MS = 2000
/** Without writes for this long, a round is made. */
const QUIET_MS = 5000
/**
 * Without writes for this long the rest of the garbage goes, too, if it is more than this part of the store. To give a byte
 * of it back, up to six are copied.
 */
const REST_MS = 30_000
const MOST_GARBAGE = 0.1
/** So much new garbage is worth a round whoever writes; less of it waits for MAX_WAIT_MS. On a full disk nothing waits. */
const MUCH_GARBAGE_BYTES = 16 << 20
const MAX_WAIT_MS = 60_000
/** The running totals miss some garbage, such as that of a failed flush, so all chunks are scanned this often, or on a small drive always. */
const RESCAN_MS = 6 * 3_600_000
const ALWAYS_SCANNED_CHUNKS = knob('gc.ALWAYS_SCANNED_CHUNKS', 2000)
/** After a round that nobody asked for it rests for so many times as long as that took. */
const REST_TIMES = 20
/** A writer who finds the disk full waits so long at most... */
const MAKE_ROOM_MS = 15_000
/** ...and so long for a file system that frees what was removed a moment later. */
const FREED_MS = 2000
const FREED_STEP_MS = 20
const FINAL_STEP_MS = 250
/** What was waited for in vain is not waited for again so soon: a device is away. */
const IN_VAIN_MS = 60_000

export interface CollectorHost {
  readonly tasks: Tasks
  readonly db: Database
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly store: SegmentStore
  readonly space: Space
  readonly journal: Journal
  readonly flusher: FlushEngine
  readonly reader: ReadEngine
  readonly files: Files
  readonly pool: SealPool
  readonly posix: Posix
  readonly tiering?: { has(segment: number): boolean; readonly isPaused?: boolean }
  readonly timers: Timers
  readonly replica: Pick<Replica, 'isShared' | 'history'>
}

export class Collector {
  readonly #p: CollectorHost
  readonly #timers: Timers
  readonly #ticker: Alarm
  #running: Promise<unknown> | null = null
  readonly #compactor: Compactor
  readonly #index: IndexCompactor
  readonly #removals: RecentRemovals
  #stopped = false
  #seenOp = 0
  #quietSince = 0
  #roundAt = 0
  #isRoused = false
  readonly #garbage: Garbage
  /** The garbage that a background round, and a round at rest, could not free. Only more than this is worth another. */
  #leftBytes = 0
  #stuckBytes = 0
  #endedMs = 0
  #scannedMs = -Infinity
  #restUntilMs = 0
  #makingRoom: Promise<boolean> | null = null
  /** What could not be given back although somebody waited for it. */
  #futileBytes = 0
  #inVainUntilMs = 0

  constructor(host: CollectorHost) {
    this.#p = host
    this.#timers = host.timers
    this.#ticker = new Alarm(this.#timers)
    const { db, chunks, store, journal, flusher, pool } = host
    const isStored = (segment: number) => host.tiering?.has(segment) ?? false
    // Of what a back end has, too, the whole copy may go.
    const garbage = this.#garbage = new Garbage(() => store.usage(), (segment) => store.isHere(segment) && !isStored(segment))
    this.#compactor = new Compactor({ db, chunks, store, journal, writing: flusher, isStored, isPaused: () => host.tiering?.isPaused ?? false, removed: (path) => pool.forget(path), measured: (used) => {
      this.#scannedMs = this.#timers.nowMs()
      garbage.measured(used)
    } })
    this.#index = new IndexCompactor({ db, journal })
    this.#removals = new RecentRemovals(db, host.tree.rows, host.replica.history)
    chunks.useChanged.on((segment, bytes, isUsed) => garbage.note(segment, bytes, isUsed))
  }

  /** As RoomMaker.reclaimableBytes. */
  reclaimableBytes(): number {
    // What was removed a moment ago counts.
    if (!this.#p.journal.stopped) this.#p.tree.rows.flushReferences()
    return this.#garbage.reclaimable
  }

  /** The bytes of a segment that nothing refers to. */
  garbageIn(segment: number): number { return this.#garbage.bytesIn([segment]) }

  /** As Compactor.duplicateBytes. */
  get duplicateBytes(): number { return this.#compactor.duplicateBytes }

  start(): void {
    this.#seenOp = this.#roundAt = this.#p.journal.nextOpCounter
    this.#quietSince = this.#endedMs = this.#timers.nowMs()
    // What a former session has left.
    if (this.#p.chunks.dead(0, 1).length > 0) this.rouse()
    this.#ticker.every(IDLE_MS, () => this.#p.tasks.run('gc', () => this.#look()))
  }

  async stop(): Promise<void> {
    this.#stopped = true
    this.#compactor.stop()
    this.#ticker.close()
    await this.#running?.catch(() => {})
  }

  /** Something has become useless without an op: a round is made when it is quiet. */
  rouse(): void { this.#isRoused = true }

  /** One full round. It follows a round that is under way, which may have missed the latest deletions. */
  async run(onProgress?: OnProgress): Promise<GcReport> {
    while (this.#running) await this.#running.catch(() => {})
    if (this.#stopped) throw fail('STORE_STOPPED', 'the store is closed')
    return this.#occupy(() => this.#round(true, onProgress))
  }

  /** Runs `round` as the current one. No other may be running. */
  #occupy<T>(round: () => Promise<T>): Promise<T> {
    this.#garbage.newBytes = 0
    return (this.#running = this.#p.tasks.track('gc', round).finally(() => {
      this.#running = null
      // Garbage counts as impossible to free only if it was there before this round, and is still there.
      const { bytes, reclaimable, newBytes } = this.#garbage
      const oldBytes = Math.max(0, bytes - newBytes)
      this.#leftBytes = Math.min(this.#leftBytes, oldBytes)
      this.#stuckBytes = Math.min(this.#stuckBytes, oldBytes)
      this.#futileBytes = Math.min(this.#futileBytes, Math.max(0, reclaimable - newBytes))
    }))
  }

  /** Gives the disk back what chunks took that are elsewhere now. Runs after what runs. */
  async shrink(): Promise<void> {
    while (this.#running) await this.#running.catch(() => {})
    if (this.#stopped || this.#p.journal.stopped || this.#p.tasks.isSuspended('gc')) return
    await this.#occupy(() => this.#shrink())
  }

  /** Small content is in the index. */
  get hasInline(): boolean { return this.#p.db.sql.prepare('SELECT 1 FROM chunk_inline LIMIT 1').get() !== undefined }

  /** Small content goes from the index into segments. Runs after what runs. */
  async spill(): Promise<void> {
    while (this.#running) await this.#running.catch(() => {})
    if (this.#stopped || this.#p.journal.stopped || this.#p.tasks.isSuspended('gc')) return
    await this.#occupy(() => this.#spill(true))
  }

  async #shrink(): Promise<GcReport> {
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    await this.#drop(report)
    await this.#segments('shrink', report)
    return report
  }

  /**
   * The disk is full for a writer: gives back what nothing needs. Undefined: there is nothing; false: nothing could be
   * given back.
   */
  makeRoom(): Promise<boolean> | undefined {
    const { files } = this.#p
    if (this.#stopped || this.#p.journal.stopped) return undefined
    // What is being stored counts as unflushed until all of its flush is: there may be more room than it seems.
    if (files.dirtyBytes > 0) return files.flushAll().then(() => true, () => false)
    if (this.#p.tasks.isSuspended('gc')) return undefined
    if (this.#makingRoom) return this.#makingRoom
    const isThere = !this.#garbage.isMeasured || this.#isMore
    if (!isThere && (this.#timers.nowMs() < this.#inVainUntilMs || !this.isMuchRemoved)) return undefined
    return (this.#makingRoom = new Promise<boolean>((done, fail) => {
      const cancel = this.#timers.after(MAKE_ROOM_MS, () => done(false))
      ;(isThere ? this.#reclaim() : this.#awaitFinal()).finally(() => {
        cancel()
        this.#makingRoom = null
      }).then(done, fail)
    }))
  }

  /** Collects the garbage now if that may free `bytes`. Unlike `makeRoom`, it neither flushes files nor waits for other devices. */
  async reclaim(bytes: number): Promise<void> {
    if (this.#stopped || this.#p.journal.stopped || this.#p.tasks.isSuspended('gc')) return
    if (!this.#garbage.isMeasured || (this.#isMore && this.reclaimableBytes() >= bytes)) await this.#reclaim()
  }

  get #isMore(): boolean { return this.reclaimableBytes() > this.#futileBytes }

  /** Much was removed that goes as soon as all devices have said that they know. */
  get isMuchRemoved(): boolean {
    return this.#p.replica.isShared && this.#removals.isMuch
  }

  async #awaitFinal(): Promise<boolean> {
    const untilMs = this.#timers.nowMs() + MAKE_ROOM_MS - FREED_MS
    while (!this.#isMore) {
      if (this.#stopped || this.#p.journal.stopped) return false
      if (this.#timers.nowMs() >= untilMs) {
        this.#inVainUntilMs = this.#timers.nowMs() + IN_VAIN_MS
        return false
      }
      await delay(this.#timers, FINAL_STEP_MS)
    }
    return this.#reclaim()
  }

  async #reclaim(): Promise<boolean> {
    const { space, files, journal } = this.#p
    const atFirst = this.#running ? space.freeBytes(files.dirtyBytes) : Infinity
    while (this.#running) await this.#running.catch(() => {})
    if (this.#stopped || journal.stopped) return false
    const before = space.freeBytes(files.dirtyBytes)
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    await this.#occupy(async () => {
      const triedBytes = this.reclaimableBytes()
      await this.#p.tasks.track('gc', () => this.#give('full', report)).catch((e: Error) => { if (!journal.stopped) process.emitWarning(`cannot free disk space: ${e.message}`) })
      // The history may have given up more meanwhile, and the freed space may allow rewriting another segment.
      this.#futileBytes = report.segmentsDropped > 0 ? 0 : Math.min(triedBytes, this.#garbage.reclaimable)
    })
    // The round that was running may have made the room.
    if (report.segmentsDropped === 0) return space.freeBytes(files.dirtyBytes) > atFirst || (this.#garbage.isMeasured && this.#isMore && this.#reclaim())
    // Readers close the files a moment later.
    for (let waited = 0; waited < FREED_MS && space.freeBytes(files.dirtyBytes) <= before; waited += FREED_STEP_MS) {
      await delay(this.#timers, FREED_STEP_MS)
    }
    return true
  }

  /** What nothing needs goes; where the disk is too full to copy, as far as that goes without. */
  async #give(why: Round, report: GcReport): Promise<void> {
    await this.#drop(report)
    await this.#segments(why, report).catch((e: unknown) => { if (!isDfsError(e, 'ENOSPC')) throw e })
  }

  #look(): void {
    const { journal, files } = this.#p
    this.#refill().catch((e: Error) => process.emitWarning(`cannot refill the disk space reserve: ${e.message}`))
    const now = this.#timers.nowMs()
    const op = journal.nextOpCounter
    if (op !== this.#seenOp || files.dirtyBytes > 0) {
      this.#seenOp = op
      this.#quietSince = now
    }
    if (this.#running || journal.stopped) return
    if (now - this.#quietSince >= QUIET_MS && (op !== this.#roundAt || this.#isRoused)) this.#begin(() => this.#round(false))
    else if (now >= this.#restUntilMs && this.#isWorthIt(now)) this.#begin(() => this.#tidy(this.#p.space.isTight ? 'full' : 'idle'))
    else if (now >= this.#restUntilMs && now - this.#quietSince >= REST_MS && this.#isWasteful) this.#begin(() => this.#rest())
    else if (now - this.#quietSince >= QUIET_MS && this.#index.isWorthIt) this.#begin(() => this.#shrinkIndex())
  }

  /** Whether there is more garbage than the last round has left: others make some too, and some write all the time. */
  #isWorthIt(nowMs: number): boolean {
    const more = this.#garbage.bytes - this.#leftBytes
    if (more <= 0) return false
    return more >= MUCH_GARBAGE_BYTES || nowMs - this.#endedMs >= MAX_WAIT_MS || (this.#p.space.isTight && this.#garbage.reclaimable > this.#futileBytes)
  }

  /** Whether much of the store is garbage, and more of it than could be given back the last time. */
  get #isWasteful(): boolean { return this.#garbage.bytes > Math.max(this.#compactor.totalBytes * MOST_GARBAGE, this.#stuckBytes) }

  async #tidy(why: Round): Promise<GcReport> {
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    await this.#give(why, report)
    return report
  }

  async #rest(): Promise<GcReport> {
    const report = await this.#tidy('rest')
    this.#stuckBytes = this.#garbage.bytes
    return report
  }

  /** While programs write nothing: they come first. */
  async #shrinkIndex(): Promise<void> {
    const { journal, files } = this.#p
    const op = journal.nextOpCounter
    await this.#index.run(() => this.#stopped || journal.nextOpCounter !== op || files.dirtyBytes > 0)
  }

  /** A round that nobody has asked for. */
  #begin(round: () => Promise<unknown>): void {
    const { journal } = this.#p
    const startedMs = this.#timers.nowMs()
    this.#isRoused = false
    this.#occupy(() => round().finally(() => {
      // What the round itself changed is no reason for the next.
      this.#roundAt = this.#seenOp = journal.nextOpCounter
      this.#endedMs = this.#timers.nowMs()
      this.#restUntilMs = this.#endedMs + (this.#endedMs - startedMs) * REST_TIMES
      this.#leftBytes = this.#garbage.bytes - this.#garbage.bytesIn(this.#compactor.postponed)
    })).catch((e: Error) => { if (!journal.stopped) process.emitWarning(`garbage collection failed: ${e.message}`) })
  }

  async #refill(): Promise<void> {
    if (await this.#p.space.refill()) await this.#p.store.endKept()
  }

  async #round(full: boolean, onProgress?: OnProgress): Promise<GcReport> {
    const report: GcReport = { chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 }
    const before = this.#compactor.totalBytes
    if (full) await this.#p.posix.sync()
    await this.#drop(report, onProgress)
    await this.#spill(full, onProgress)
    if (this.#stopped) return report
    await this.#drop(report, onProgress)
    await this.#segments(full ? 'full' : 'idle', report, onProgress)
    if (full && this.#index.isWorthIt) await this.#index.run(() => this.#stopped)
    report.bytesFreed = Math.max(0, before - this.#compactor.totalBytes)
    return report
  }

  /** Chunks that nothing names. */
  async #drop(report: GcReport, onProgress?: OnProgress): Promise<void> {
    const { db, tree, chunks, journal, flusher, reader, space } = this.#p
    // After a resync nothing names what only this device had, until that is reapplied (join/resync.ts).
    if (db.getMeta('anew') === 1 || hasLostRows(db)) return
    const dead = db.sql.prepare('SELECT num FROM chunk WHERE refs = 0 AND num > ? ORDER BY num LIMIT ?').raw(true)
    // A held journal has taken back its latest ops, and will name their chunks again (replica/local-log.ts).
    for (let from = 0; !this.#stopped && !journal.isHeld;) {
      tree.rows.flush()
      // A commit that does not fit on a full disk would stop the store.
      let limit = BATCH_ROWS.value
      while (limit > 1 && space.isLow && !space.fitsCommit(limit * DROP_BYTES)) limit >>= 1
      const rows = dead.all(from, limit) as [number][]
      for (const [num] of rows) {
        from = num
        if (flusher.pinned.has(num) || chunks.isHeld(num)) continue
        chunks.remove(num)
        reader.forget(num)
        report.chunksDropped++
      }
      if (rows.length > 0) journal.touched()
      onProgress?.({ phase: 'removing unused chunks', done: report.chunksDropped, total: 0, unit: 'chunks' })
      if (rows.length < limit) return
      await (limit < BATCH_ROWS.value ? journal.durable() : turn())
    }
  }

  /** From the index into segments. */
  async #spill(full: boolean, onProgress?: OnProgress): Promise<void> {
    const { db, chunks, store, journal, space, files } = this.#p
    if (!full) {
      const { n } = db.sql.prepare('SELECT ifnull(sum(length(data)),0) AS n FROM chunk_inline').get() as { n: number }
      if (n < 1 << 20) return
    }
    const list = db.sql.prepare(`SELECT i.num, c.id, c.len, i.data FROM chunk_inline i JOIN chunk c ON c.num = i.num WHERE c.seg = 0 AND i.num > ? ORDER BY i.num LIMIT ${SPILL_ROWS.value}`)
    let from = 0
    let done = 0
    while (!this.#stopped) {
      const rows = list.all(from) as { num: number; id: Buffer; len: number; data: Buffer }[]
      if (rows.length === 0) return
      let bytes = 0
      const batch = rows.filter((r) => (bytes += r.data.length) <= BATCH_BYTES.value || r === rows[0])
      from = batch[batch.length - 1]!.num
      // For a while the content is on the disk twice, and the index needs the margin.
      if (space.freeBytes(files.dirtyBytes) < Math.min(bytes, BATCH_BYTES.value)) return
      for (const r of batch) if (!chunkId(r.data).equals(r.id)) chunks.bad.add(r.num)
      const places = await store.append(batch.map((r) => ({ id: r.id, plainLength: r.len, sealed: r.data })))
      await store.sync()
      batch.forEach((r, i) => {
        if (chunks.get(r.num)?.seg !== 0) return
        chunks.relocate(r.num, places[i]!.segment, places[i]!.offset)
        chunks.stored.emit(r.num)
      })
      journal.touched()
      done += batch.length
      onProgress?.({ phase: 'moving small chunks out of the index', done, total: 0, unit: 'chunks' })
    }
  }

  async #segments(why: Round, report: GcReport, onProgress?: OnProgress): Promise<void> {
    // Chunks whose rows are lost look like garbage.
    if (hasLostRows(this.#p.db)) return
    if (!this.#p.tree.rows.dirtyCount) await turn()
    if (why === 'idle' && this.#maySkipScan) this.#compactor.postponed = []
    else await this.#compactor.run(why, report, onProgress)
  }

  /** Compaction reads the rows of all chunks. On a large drive, it waits until the running totals show that it is needed. */
  get #maySkipScan(): boolean {
    const { chunks, space } = this.#p
    if (chunks.last <= ALWAYS_SCANNED_CHUNKS.value || space.isLow || this.#timers.nowMs() - this.#scannedMs >= RESCAN_MS) return false
    return !this.#compactor.isDue((segment) => this.garbageIn(segment))
  }
}
