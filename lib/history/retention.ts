/**
 * What was, on a device that reads the drive: told of a path, brought back, and let
 * go of when it is past the retention.
 */
import type { FileHandle, OnProgress, RestoreOptions, RestoreReport, RetentionLoss, VersionLog, Place } from '../api.js'
import { timeSlice, turn, type Clock, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import type { Collector } from '../maintenance/gc.js'
import type { Device } from '../keys/device.js'
import type { Replica } from '../replica/replica.js'
import { Alarm } from '../util/alarm.js'
import type { PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'
import type { ReadEngine } from '../file/read.js'
import type { FormerAvailability } from './former-availability.js'
import { FormerFile } from './former-file.js'
import { contentAt, restore, type RestoreParts } from './restore.js'
import { retentionLoss } from './retention-loss.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { Past } from '../tree/past.js'
import { listVersions, listVersionsBelow } from './versions.js'
import type { Tasks } from '../faults/tasks.js'

/** Of the loop, for what goes through many rows. */
const SLICE_MS = 10
/** How often it is looked what has passed out of the retention. */
const SWEEP_MS = 30_000
const SWEEP_SLICE_EVERY_MS = 100

export interface RetentionHost {
  readonly tasks: Tasks
  /** What is brought back is written through it. */
  paths: PathApi
  db: Database
  replica: Replica
  posix: Posix
  files: Files
  chunks: ChunkTable
  collector: Collector
  reader: ReadEngine
  clock: Clock
  timers: Timers
  device: Device
  keys: { readonly canWrite: boolean }
  content: Pick<FormerAvailability, 'unavailable'>
}

export class Retention {
  readonly #p: RetentionHost
  readonly #ticker: Alarm
  #isClosed = false

  /** Sweeps from now on, until it is closed. */
  constructor(p: RetentionHost) {
    this.#p = p
    this.#ticker = new Alarm(p.timers).every(SWEEP_MS, () => this.#slice())
  }

  /** As DriveApi.versions. */
  async versions(path: Buffer, limit?: number, placeOf?: (op: number) => Place | null, isRecursive = false): Promise<VersionLog> {
    const { db, replica: { tree, log, history, engine, journal }, posix, device, timers, keys } = this.#p
    // What programs have written so far has happened.
    if (keys.canWrite) await posix.sync()
    const past = this.#past()
    while (!past.sync(timeSlice(SLICE_MS, timers))) await turn()
    history.isOn()
    return (isRecursive ? listVersionsBelow : listVersions)({ tree, log, device, history, past, timers, placeOf, db, engine, journal }, path, limit)
  }

  /** The time that the history gives to an op, which has changed one of these files or folders. */
  async timeOf(op: number, inos: number[]): Promise<number | undefined> {
    const past = this.#past()
    while (!this.#isClosed && !past.sync(timeSlice(SLICE_MS, this.#p.timers))) await turn()
    return this.#isClosed ? undefined : inos.flatMap((ino) => past.stepsOf(ino)).find((step) => step.op === op)?.tMs
  }

  /** As DriveApi.restore. */
  restore(path: Buffer, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport> {
    return restore(this.#p.paths, this.#restoreParts(), path, options, onProgress)
  }

  /** As DriveApi.openThen. */
  async open(path: Buffer, when: number | { version: string }): Promise<FileHandle> {
    return new FormerFile(await contentAt(this.#restoreParts(), path, when), this.#p.reader)
  }

  #restoreParts(): RestoreParts {
    const { replica: { tree, history }, keys } = this.#p
    return { ...this.#p, tree, history, past: this.#past(), canWrite: keys.canWrite }
  }

  /** As DriveApi.previewRetention. */
  async preview(value: string): Promise<RetentionLoss | null> {
    const { replica, posix, clock, keys } = this.#p
    // The latest changes have no rows in the history yet.
    if (keys.canWrite) await posix.sync()
    await replica.finalize()
    return retentionLoss(replica, value, clock.nowMs())
  }

  /** Makes all devices drop their history. `sweep` frees it here. Throws EROFS without the full key. */
  async purge(): Promise<void> {
    const { replica: { settings, history }, posix, clock, keys } = this.#p
    if (!keys.canWrite) throw fail('EROFS', 'purging the history requires a device with the full key')
    const before = settings.purgeMark
    settings.purgeHistory(clock.nowMs())
    await posix.sync()
    if (settings.purgeMark === before) throw fail('EROFS', 'cannot purge the history, because the drive cannot be changed at the moment')
    history.isOn()
  }

  /** What is past the retention goes, all of it. */
  async sweep(): Promise<void> {
    while (this.#p.replica.history.sweep(timeSlice(SLICE_MS, this.#p.timers))) await turn()
  }

  /** The same, a slice at a time. */
  #slice(): void {
    const { replica: { history, journal }, collector, timers } = this.#p
    if (journal.stopped || this.#isClosed) return
    this.#p.tasks.run('history', () => {
      const before = history.dropped
      if (history.sweep(timeSlice(SLICE_MS, timers))) timers.after(SWEEP_SLICE_EVERY_MS, () => this.#slice())
      if (history.dropped !== before) collector.rouse()
    })
  }

  /** What is not final yet is looked through once for each: it may change places. */
  #past(): Past {
    const { replica: { tree, engine, journal, history }, clock } = this.#p
    return new Past({ tree, engine, history, nowMs: () => clock.nowMs(), commit: () => journal.commit() })
  }

  close(): void {
    this.#isClosed = true
    this.#ticker.close()
  }
}
