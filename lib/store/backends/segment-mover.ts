/** Uploads, downloads and removes objects in the background, until every segment is at the target (tiering.ts). */
import { fail, isDfsError } from '../../errors.js'
import type { SegmentObject } from '../object-table.js'
import { eraseForeignChunks } from './foreign-chunks.js'
import { faultOf, type Backend } from './backend.js'
import { refuseOwnDrive } from './folder-place.js'
import { isMissing } from './missing-objects.js'
import type { Providers } from './providers.js'
import { backoffMs } from './retry.js'
import type { SegmentObjects, TieringHost } from './segment-objects.js'
import { Signal } from '../../util/signal.js'
import { open, rename, rm } from '../../util/store-fs.js'

/** Number of concurrent transfers. */
const LANES = 3
/** Retry interval for failures that the user has to fix. */
const STUCK_MS = 60_000

/** Work on a segment, given by its number, or on an object, given by its name. */
interface Job {
  of: number | string
  run(): Promise<void>
}

export class SegmentMover {
  readonly jobEnded = new Signal()
  /** The target is this disk, and no back end has an object any more. */
  readonly emptied = new Signal()
  isClosed = false
  readonly #p: TieringHost
  readonly #objects: SegmentObjects
  readonly #providers: Providers
  /** The segment numbers and object names that lanes are working on. */
  readonly busy = new Set<number | string>()
  /** The folders that the drive has been mounted on since it was opened. */
  readonly mountDirs = new Set<string>()
  lanes = 0
  failures = 0
  retryAtMs = 0
  /** The kind of job that has failed last goes second. A full back end refuses uploads until objects are removed. */
  #removesFirst = false
  /** Callbacks that run when a transfer or removal has finished or failed. */
  readonly #waiting = new Set<() => void>()

  constructor(host: TieringHost, objects: SegmentObjects, providers: Providers) {
    this.#p = host
    this.#objects = objects
    this.#providers = providers
  }

  /** Links and mounts can change after a folder was chosen, so this runs before each upload and confirmation. */
  #refuseOwnDrive(backend: number, signal: AbortSignal): Promise<void> {
    return refuseOwnDrive(this.#providers.addressOf(backend)!, this.mountDirs, signal)
  }

  /** If the back end has lost the object, or has a bad copy of it, the local copy is uploaded again. */
  async #confirm(object: SegmentObject): Promise<void> {
    const objects = this.#objects
    try {
      if (await isMissing(this.#providers, object, (signal) => this.#refuseOwnDrive(object.backend, signal))) {
        if (objects.stored.get(object.segment) === object && this.#p.store.isHere(object.segment)) objects.drop(object)
      } else if (object.isUnverified) await objects.verify(object)
      else objects.confirmedMs.set(object, this.#p.timers.nowMs())
    } finally {
      objects.unconfirmed.delete(object)
    }
  }

  work(): void {
    while (
      this.#objects.table &&
      !this.#providers.signal.aborted &&
      !this.#p.journal.stopped &&
      // Under a limit, more lanes would only add to what an interruption wastes.
      this.lanes < (this.#p.trafficRules.up.bytesPerS > 0 ? 1 : LANES) &&
      this.#p.timers.nowMs() >= this.retryAtMs
    ) {
      const job = this.#next()
      if (!job) break
      const signal = this.#providers.backgroundSignal
      this.lanes++
      this.busy.add(job.of)
      job
        .run()
        .then(
          () => {
            this.failures = 0
          },
          (error: unknown) => {
            if (!signal.aborted) this.#failed(error, job.of)
          },
        )
        .finally(() => {
          this.lanes--
          this.busy.delete(job.of)
          if (!this.isClosed && !this.#p.journal.stopped) this.jobEnded.emit()
          for (const told of this.#waiting) told()
          this.work()
        })
    }
  }

  #next(): Job | undefined {
    // This reads one byte of a verified object, so it also runs during a pause.
    for (const object of this.#objects.unconfirmed)
      if (!this.busy.has(object.name) && !(object.isUnverified && this.#p.trafficRules.isPaused))
        return { of: object.name, run: () => this.#confirm(object) }
    if (this.#p.trafficRules.isPaused) return undefined
    const job = (this.#removesFirst ? this.#nextRemoval() : undefined) ?? this.#nextMove() ?? this.#nextRemoval()
    if (!job && this.#objects.target === 0 && this.#objects.stored.size === 0 && this.lanes === 0) this.emptied.emit()
    return job
  }

  #nextMove(): Job | undefined {
    for (const segment of this.#objects.outstanding().keys())
      if (!this.busy.has(segment))
        return {
          of: segment,
          run: () =>
            this.#objects.target === 0 ? this.#bringBack(segment) : this.#upload(segment, this.#objects.target),
        }
    if (this.#objects.target === 0)
      for (const object of this.#objects.stored.values())
        if (!this.busy.has(object.segment) && this.#p.store.isHere(object.segment))
          return { of: object.segment, run: () => this.#keepCopyOnly(object) }
    return undefined
  }

  #nextRemoval(): Job | undefined {
    for (const object of this.#objects.dropped.values())
      if (!this.busy.has(object.name) && !this.busy.has(object.segment))
        return { of: object.name, run: () => this.#erase(object) }
    return undefined
  }

  #failed(error: unknown, of: number | string): void {
    if (this.isClosed || this.#p.journal.stopped) return
    if (typeof of === 'number' && isDfsError(error, 'EIO') && faultOf(error.cause) === 'missing') {
      this.#objects.lose(of).catch(() => {
        /* the store has stopped */
      })
      return
    }
    this.#removesFirst = typeof of === 'number'
    const fault = faultOf(error)
    this.retryAtMs = this.#p.timers.nowMs() + (fault === 'temporary' ? backoffMs(++this.failures, error) : STUCK_MS)
    if (!this.#providers.trouble) this.#p.warnings.set('backend', `cannot move a segment: ${(error as Error).message}`)
  }

  async #upload(segment: number, backend: number): Promise<void> {
    const { store } = this.#p
    const signal = this.#providers.backgroundSignal
    const { path, release } = await store.borrow(segment)
    const bytes = store.bytesOf(segment)
    // The segment was garbage collected while it was downloaded from another back end.
    if (bytes === undefined) return release()
    const before = this.#objects.planned.get(segment)
    // The segment has grown since a restart.
    if (before && before.bytes !== bytes) this.#objects.drop(before)
    const object = this.#objects.planned.get(segment) ?? {
      name: this.#objects.table!.newName(),
      backend,
      segment,
      bytes,
      state: 'planned' as const,
    }
    try {
      this.#objects.planned.set(segment, object)
      await this.#objects.write(object)
      await this.#objects.repair(segment, path)
      signal.throwIfAborted()
      const throttle = this.#providers.throttleOf(backend)
      const put = async (to: Backend): Promise<void> => {
        await this.#refuseOwnDrive(backend, signal)
        await throttle.put(to, bytes, signal, (pace) => to.put(object.name, path, bytes, signal, pace))
      }
      await this.#providers.call(backend, 'put', put, signal)
    } finally {
      release()
    }
    if (this.#objects.planned.get(segment) !== object) return
    const former = this.#objects.stored.get(segment)
    const stored: SegmentObject = { ...object, state: 'stored' }
    await this.#objects.write(stored)
    // The segment may have been removed, or the target changed, during the commit.
    if (this.#objects.planned.get(segment) !== object) return this.#objects.drop(stored)
    this.#objects.planned.delete(segment)
    this.#objects.stored.set(segment, stored)
    this.#objects.confirmedMs.set(stored, this.#p.timers.nowMs())
    if (former) this.#objects.drop(former)
  }

  async #bringBack(segment: number): Promise<void> {
    const { store, room } = this.#p
    const object = this.#objects.stored.get(segment)
    if (!object) throw fail('EIO', `segment ${segment} is not in the back end either`)
    room.require('background', object.bytes)
    const from = await this.#intactCopy(object)
    const path = store.pathOf(segment)
    await rename(from, path)
    const directory = await open(store.dir)
    try {
      await directory.sync()
    } finally {
      await directory.close()
    }
    // The segment was garbage collected meanwhile.
    if (this.#objects.stored.get(segment) !== object) return rm(path, { force: true })
    store.tookBack(segment)
    if (this.#objects.target === 0) this.#objects.drop(object)
  }

  /** Drops the object of a segment that has stayed on this disk since its upload. */
  async #keepCopyOnly(object: SegmentObject): Promise<void> {
    const { path, release } = await this.#p.store.borrow(object.segment)
    await this.#objects.repair(object.segment, path).finally(release)
    if (this.#objects.target === 0 && this.#objects.stored.get(object.segment) === object) this.#objects.drop(object)
  }

  /**
   * Downloads an object, and retries once if it is damaged. Damage in both downloads is in the object itself, and those
   * chunks are fetched from other devices when they are read.
   */
  async #intactCopy(object: SegmentObject): Promise<string> {
    const { db, chunks } = this.#p
    for (let isRetry = false; ; isRetry = true) {
      const path = await this.#objects.remote!.download(object)
      const erased = await eraseForeignChunks(db, object.segment, path)
      if (isRetry) for (const num of erased) if (chunks.get(num)?.seg === object.segment) chunks.bad.add(num)
      if (isRetry || erased.length === 0) return path
      await rm(path, { force: true })
    }
  }

  async #erase(object: SegmentObject): Promise<void> {
    const { journal } = this.#p
    await journal.durable()
    // Another store may refer to the same object: see ObjectTable.tag.
    if (
      object.name.startsWith(`${this.#objects.table!.tag}/`) &&
      this.#providers.addressOf(object.backend) !== undefined
    ) {
      await this.#providers.call(object.backend, 'remove', (backend, signal) => backend.remove(object.name, signal))
    }
    this.#objects.table!.delete(object.name)
    this.#objects.dropped.delete(object.name)
    journal.touched()
  }

  /** Resolves when the next job ends, or after `ms`. */
  change(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const told = () => {
        this.#waiting.delete(told)
        cancel()
        resolve()
      }
      const cancel = this.#p.timers.after(ms, told)
      this.#waiting.add(told)
    })
  }
}
