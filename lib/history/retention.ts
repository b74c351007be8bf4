/**
 * What was, on a device that reads the drive: told of a path, brought back, and let
 * go of when it is past the retention.
 */
import type { FileHandle, OnProgress, RestoreOptions, RestoreReport, VersionLog, Place } from '../api.js'
import { turn, type Clock, type Timers } from '../clock.js'
import type { Files } from '../file/files.js'
import type { Collector } from '../maintenance/gc.js'
import type { Device } from '../keys/device.js'
import type { Replica } from '../replica/replica.js'
import { Alarm } from '../util/alarm.js'
import type { PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'
import type { ReadEngine } from '../file/read.js'
import { FormerFile } from './former-file.js'
import { contentAt, restore } from './restore.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { Past } from '../tree/past.js'
import { listVersions } from './versions.js'

/** Of the loop, for what goes through many rows. */
const SLICE_MS = 10
/** How often it is looked what has passed out of the retention. */
const SWEEP_MS = 30_000
const SWEEP_SLICE_EVERY_MS = 100

export interface RetentionHost {
  /** What is brought back is written through it. */
  paths: PathApi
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
  async versions(path: Buffer, limit?: number, placeOf?: (op: number) => Place | null): Promise<VersionLog> {
    const { replica: { tree, log, history }, posix, device, timers, keys } = this.#p
    // What programs have written so far has happened.
    if (keys.canWrite) await posix.sync()
    const past = this.#past()
    while (!past.sync(this.#sliceOver())) await turn()
    history.isOn()
    return listVersions({ tree, log, device, history, past, timers, placeOf }, path, limit)
  }

  /** As DriveApi.restore. */
  restore(path: Buffer, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport> {
    const { replica: { tree, history }, posix, files, chunks, clock, timers, keys } = this.#p
    return restore(this.#p.paths, { tree, posix, files, chunks, clock, timers, history, past: this.#past(), canWrite: keys.canWrite }, path, options, onProgress)
  }

  /** As DriveApi.openThen. */
  async open(path: Buffer, atMs: number): Promise<FileHandle> {
    const { replica: { tree, history }, posix, files, chunks, clock, timers, keys, reader } = this.#p
    const found = await contentAt(this.#p.paths, { tree, posix, files, chunks, clock, timers, history, past: this.#past(), canWrite: keys.canWrite }, path, atMs)
    return new FormerFile(found, reader)
  }

  /** What is past the retention goes, all of it. */
  async sweep(): Promise<void> {
    while (this.#p.replica.history.sweep(this.#sliceOver())) await turn()
  }

  /** The same, a slice at a time. */
  #slice(): void {
    const { replica: { history, journal }, collector, timers } = this.#p
    if (journal.stopped || this.#isClosed) return
    try {
      const before = history.dropped
      if (history.sweep(this.#sliceOver())) timers.after(SWEEP_SLICE_EVERY_MS, () => this.#slice())
      if (history.dropped !== before) collector.rouse()
    } catch (e) {
      journal.stop(e as Error)
    }
  }

  /** What is not final yet is looked through once for each: it may change places. */
  #past(): Past {
    const { replica: { tree, engine, journal, history }, clock } = this.#p
    return new Past({ tree, engine, history, nowMs: () => clock.nowMs(), commit: () => journal.commit() })
  }

  #sliceOver(): () => boolean {
    const { timers } = this.#p
    const end = timers.nowMs() + SLICE_MS
    return () => timers.nowMs() > end
  }

  close(): void {
    this.#isClosed = true
    this.#ticker.close()
  }
}
