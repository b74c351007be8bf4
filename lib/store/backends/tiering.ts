/**
 * Moves segments between this disk and a back end. Writes always go to this disk first. A complete segment is then
 * uploaded to the chosen back end, and its file is removed when the local copies exceed the cache size or the disk
 * needs space. The index and recently written data stay on this disk.
 *
 *   here ──> planned ──> stored, and here ──> stored          the target is a back end
 *   stored ──> stored, and here ──> here                      the target is this disk
 *
 * Invariants:
 * - A segment's file is removed only after the transaction that records its object is durable. That record is written
 *   only after the provider has confirmed the object. If that was a while ago, the provider is asked again.
 * - A copy that replaces an object is first verified, and repaired from that object.
 * - An object is removed only after the transaction that drops it is durable.
 * - A folder inside the drive's own mount neither receives nor confirms an object.
 * - Every step is idempotent: a crash at any point repeats at most one upload per lane.
 */
import { open, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { BackendStatus, OnProgress, SetBackendOptions } from '../../api.js'
import type { Timers } from '../../clock.js'
import { turn } from '../../clock.js'
import { fail, isDfsError } from '../../errors.js'
import { knob } from '../../knobs.js'
import type { TrafficRules } from '../../traffic/traffic-rules.js'
import { Alarm } from '../../util/alarm.js'
import type { Lifetime } from '../../util/lifetime.js'
import type { ChunkTable } from '../chunk-table.js'
import type { Database } from '../index/database.js'
import { hasBackend, ObjectTable, type SegmentObject } from '../object-table.js'
import { eraseForeignChunks } from './foreign-chunks.js'
import type { SegmentStore } from '../segments/segments.js'
import { faultOf, type Backend } from './backend.js'
import { BLOCK_BYTES } from './block-cache.js'
import { checkBackendPlace, refuseHiddenBackend, refuseOwnDrive } from './folder-place.js'
import { isMissing, missingObjects } from './missing-objects.js'
import { tryBackend } from './probe.js'
import { Providers, sealCredentials } from './providers.js'
import { RemoteSegments } from './remote-segments.js'
import { repairCopy } from './repair-copy.js'
import { backoffMs } from './retry.js'
import type { EpochKey } from '../../keys/epochs.js'

/** Default size limit of the local copies. */
export const CACHE_BYTES = 10 * 2 ** 30
/** Number of concurrent transfers. */
const LANES = 3
const TICK_MS = 2000
/** Retry interval for failures that the user has to fix. */
const STUCK_MS = 60_000
/** How much is freed at a time on a full disk. */
const TIGHT_BYTES = 256 << 20
/** How long a writer on a full disk waits for an upload to free space. */
const MAKE_ROOM_MS = 15_000
const FREED_MS = 50
/** Interval between checks that all objects still exist. */
const CHECK_EVERY_MS = 24 * 3_600_000
/** For how long after the provider has confirmed an object its local copy may be removed. */
const CONFIRMED_MS = 10 * 60_000
/** How long a closing device may still use its back ends. Parts that close earlier wait for their reads. */
const CLOSING_MS = 5000
const PROGRESS_MS = 250
const BATCH_ROWS = knob('tiering.BATCH_ROWS', 2000)

export interface TieringHost {
  readonly dir: string
  readonly db: Database
  readonly keys: { readonly backendKey: EpochKey }
  readonly store: SegmentStore
  readonly chunks: ChunkTable
  readonly journal: { touched(): void; durable(): Promise<void>; readonly stopped: Error | null }
  readonly timers: Timers
  readonly life: Pick<Lifetime, 'closing'>
  readonly space: { readonly isLow: boolean; take(bytes: number, dirtyBytes: number): void }
  readonly warnings: { set(key: string, text: string): void; clear(key: string): void }
  readonly trafficRules: TrafficRules
  /** `forget` is called when the file at `path` is removed. */
  readonly pool?: { forget(path: string): void }
}

export class Tiering {
  readonly #p: TieringHost
  readonly #providers: Providers
  #table: ObjectTable | undefined
  #remote: RemoteSegments | undefined
  /** The objects that the index has durably recorded as stored, by segment. */
  readonly #stored = new Map<number, SegmentObject>()
  readonly #planned = new Map<number, SegmentObject>()
  readonly #dropped = new Map<string, SegmentObject>()
  /** Segments whose object is lost. Their chunks are fetched from other devices, after which they are garbage. */
  readonly #lost = new Set<number>()
  /** When the provider last confirmed each stored object. */
  readonly #confirmedMs = new WeakMap<SegmentObject, number>()
  /** Objects whose local copies are to be removed once the provider has confirmed them. */
  readonly #unconfirmed = new Set<SegmentObject>()
  /** Id of the back end that segments are moved to, or 0 for this disk. */
  #target = 0
  #cacheBytes = CACHE_BYTES
  /** The segment numbers and object names that lanes are working on. */
  readonly #busy = new Set<number | string>()
  /** The folders that the drive has been mounted on since it was opened. */
  readonly #mountDirs = new Set<string>()
  #lanes = 0
  #droppedCopies = 0
  #failures = 0
  #retryAtMs = 0
  #checkedMs = 0
  /** Callbacks that run when a transfer or removal has finished or failed. */
  readonly #waiting = new Set<() => void>()
  /** Runs only while there is a back end, to avoid needless wakeups. */
  readonly #ticker: Alarm
  readonly #giveUp: Alarm
  #isClosed = false

  constructor(host: TieringHost) {
    this.#p = host
    this.#ticker = new Alarm(host.timers)
    this.#providers = new Providers(host.keys.backendKey, host.trafficRules)
    this.#giveUp = new Alarm(host.timers)
    host.life.closing.on(() => {
      if (this.#table) this.#giveUp.after(CLOSING_MS, () => this.#providers.abort())
    })
    host.trafficRules.changed.on(() => (this.isPaused ? this.#providers.interrupt() : this.#work()))
    this.#providers.troubled.on(() => this.#warn())
    host.chunks.bad.found.on((num) => {
      const object = this.#remote && this.#stored.get(host.chunks.get(num)?.seg ?? 0)
      if (object) this.#remote?.blocks.forget(object.name, object.bytes)
    })
    host.store.elsewhere = {
      read: (segment, offset, length) =>
        this.#remoteOf(segment).then(([remote, object]) => remote.read(object, offset, length)),
      reread: (segment, offset, length) =>
        this.#remoteOf(segment).then(([remote, object]) => remote.reread(object, offset, length)),
      borrow: (segment) => this.#remoteOf(segment).then(([remote, object]) => remote.borrow(object)),
      removed: (segment) => this.#removed(segment),
    }
  }

  /** `isReplaced`: the index is a copy or a restored backup. */
  start(isReplaced: boolean): void {
    if (hasBackend(this.#p.db)) this.#load(isReplaced)
  }

  #begin(): void {
    if (this.#ticker.isSet) return
    this.#checkedMs = this.#p.timers.nowMs()
    this.#ticker.every(TICK_MS, () => this.#tick())
  }

  #load(isReplaced: boolean): void {
    const { db, store } = this.#p
    const table = (this.#table = new ObjectTable(db))
    this.#remote = new RemoteSegments(join(this.#p.dir, 'backend-cache'), this.#providers)
    this.#begin()
    for (const backend of table.backends()) this.#providers.know(backend)
    this.#target = table.target
    this.#cacheBytes = table.cacheBytes ?? CACHE_BYTES
    if (isReplaced) this.disown()
    const segments = store.usage()
    for (const object of table.all()) {
      const other = this.#stored.get(object.segment)
      if (object.state === 'stored' && segments.has(object.segment) && other?.backend !== this.#target) {
        this.#stored.set(object.segment, object)
        // The segment was being moved from one back end to another.
        if (other) this.#drop(other)
      } else if (object.state === 'planned' && segments.has(object.segment) && object.backend === this.#target)
        this.#planned.set(object.segment, object)
      else this.#drop(object)
    }
  }

  /** Segments are not moved during a pause. Ranges that programs read are still fetched. */
  get isPaused(): boolean {
    return this.#p.trafficRules.isPaused
  }

  /** Whether a back end has the segment, with or without a local copy. */
  has(segment: number): boolean {
    return this.#stored.has(segment)
  }

  /** Ensures that the existing objects are never removed, because another store may refer to them. */
  disown(): void {
    if (!this.#table || this.#p.journal.stopped) return
    this.#table.renewTag()
    this.#p.journal.touched()
  }

  /** Call before mounting the drive on `dir`. Throws USAGE if the mount would hide a back end that is in use. */
  async admitMount(dir: string, { isAutomount }: { isAutomount: boolean }): Promise<void> {
    const used = new Set([this.#target, ...[...this.#stored.values()].map(({ backend }) => backend)])
    // An automount point hides its folder already, and a look inside would wait for this mount.
    for (const id of isAutomount ? [] : used) {
      const address = this.#providers.addressOf(id)
      if (address !== undefined) await refuseHiddenBackend(address, dir, this.#providers.signal)
    }
    this.#mountDirs.add(dir)
  }

  /** Links and mounts can change after a folder was chosen, so this runs before each upload and confirmation. */
  #refuseOwnDrive(backend: number, signal: AbortSignal): Promise<void> {
    return refuseOwnDrive(this.#providers.addressOf(backend)!, this.#mountDirs, signal)
  }

  // --- commands -------------------------------------------------------------

  /** Returns undefined if the store has no back end. */
  status(): BackendStatus | undefined {
    if (!this.#table) return undefined
    const { store } = this.#p
    const waiting = this.#outstanding()
    let storedBytes = 0
    let copyBytes = this.#remote!.blocks.bytes
    for (const { segment, bytes } of this.#stored.values()) {
      storedBytes += bytes
      if (store.isHere(segment)) copyBytes += bytes
    }
    const { trouble, requests } = this.#providers
    return {
      address: this.#target === 0 ? null : this.#providers.addressOf(this.#target)!,
      storedBytes,
      objects: this.#stored.size,
      waitingBytes: sum(waiting.values()),
      cacheBytes: this.#cacheBytes,
      copyBytes,
      trouble: trouble ? { ...trouble } : null,
      requests: { ...requests },
    }
  }

  /**
   * Sets the target for segments and starts moving them. If the back end cannot be used, throws and changes nothing.
   */
  async set({ address, credentials = {}, cacheBytes }: SetBackendOptions): Promise<void> {
    const { db, journal } = this.#p
    if (address === null && !this.#table) return
    if (address !== null) await checkBackendPlace(address, this.#p.dir, this.#providers.signal)
    const probed =
      address === null
        ? undefined
        : await tryBackend(address, credentials, [...this.#stored.values()], this.#providers.signal)
    if (probed) {
      this.#table ??= new ObjectTable(db)
      this.#remote ??= new RemoteSegments(join(this.#p.dir, 'backend-cache'), this.#providers)
      this.#begin()
    }
    // Set the target without yielding: work that still saw the former target could drop the tables (#end).
    const target = (this.#target = this.#table!.choose(
      address === null ? null : { address, credentials: sealCredentials(this.#p.keys.backendKey, credentials) },
      cacheBytes,
    ))
    this.#cacheBytes = cacheBytes ?? this.#cacheBytes
    for (const backend of this.#table!.backends()) if (backend.id === target) this.#providers.know(backend)
    for (const object of this.#planned.values()) if (object.backend !== target) this.#drop(object)
    if (probed) this.#adopt(probed.found)
    this.#retryAtMs = this.#failures = 0
    this.#providers.trouble = undefined
    this.#warn()
    journal.touched()
    await journal.durable()
    this.#work()
  }

  /**
   * Adopts objects that the target already has, because it is the same provider under a new address, or a copy of it.
   * They are read from the target from now on. They are not removed at the former address, which may lead to the same
   * place.
   */
  #adopt(names: ReadonlySet<string>): void {
    const adopted = [...this.#stored.values()].filter(({ name }) => names.has(name))
    for (const object of adopted) if (object.backend !== this.#target) this.#remote!.forget(object)
    const former = new Set(adopted.map(({ backend }) => backend))
    const recovered = new Set(
      adopted.filter((o) => this.#lost.delete(o.segment) || o.backend !== this.#target).map((o) => o.segment),
    )
    for (const object of [...adopted, ...[...this.#dropped.values()].filter(({ backend }) => former.has(backend))]) {
      object.backend = this.#target
      this.#table!.set(object)
    }
    // Chunks that could not be read at the former address get another chance.
    const { chunks } = this.#p
    if (recovered.size > 0)
      for (const num of [...chunks.bad]) if (recovered.has(chunks.get(num)?.seg ?? 0)) chunks.bad.delete(num)
  }

  /**
   * Resolves when all segments are at the target, including those that are being written now. Rejects on a failure that
   * the user has to fix, and with EBUSY during a pause.
   */
  async move(onProgress?: OnProgress): Promise<void> {
    const { store, journal } = this.#p
    if (!this.#table) return
    if (this.#target !== 0) await store.sealHeads()
    const total = sum(this.#outstanding().values())
    const mine = new Set(this.#outstanding().keys())
    this.#retryAtMs = 0
    for (;;) {
      this.#work()
      if (this.#isClosed || journal.stopped)
        throw fail('STORE_STOPPED', 'the store is closed; the remaining data will be moved when it is next opened')
      const left = this.#outstanding()
      for (const segment of mine) if (!left.has(segment)) mine.delete(segment)
      const { trouble } = this.#providers
      const isVerifying = this.#target === 0 && [...this.#stored.keys()].some((segment) => store.isHere(segment))
      if (mine.size === 0 && ((this.#dropped.size === 0 && !isVerifying) || trouble)) break
      if (this.isPaused) await this.#p.trafficRules.checkRunning('move the data')
      if (trouble && trouble.fault !== 'temporary' && this.#lanes === 0)
        throw fail('EIO', `${trouble.why}; the remaining data stays where it is, and dfs will retry`)
      onProgress?.({
        phase: trouble ? 'waiting for the back end' : 'segments',
        done: Math.max(0, total - sum([...mine].map((segment) => left.get(segment)!))),
        total,
        unit: 'bytes',
      })
      await this.#change(PROGRESS_MS)
    }
    onProgress?.({ phase: 'segments', done: total, total, unit: 'bytes' })
    const lost = [...this.#lost].filter((segment) =>
      this.#p.db.sql.prepare('SELECT 1 FROM chunk WHERE seg = ? AND refs > 0').get(segment),
    ).length
    if (lost > 0)
      throw fail(
        'EIO',
        `the back end has lost ${lost} of its objects; run dfs repair to recover the data that other devices have`,
      )
  }

  /**
   * Checks that every object exists and is complete. If one is not, its segment is uploaded again from the local copy,
   * or else its chunks are fetched from other devices. Returns the affected segments. Rejects if the back end cannot be
   * used.
   */
  async check(): Promise<number[]> {
    if (!this.#table) return []
    this.#checkedMs = this.#p.timers.nowMs()
    // The checks that follow must see the objects as they are now.
    for (const object of this.#stored.values()) this.#remote!.forgetDownload(object)
    const lost: number[] = []
    for (const object of await missingObjects(this.#providers, [...this.#stored.values()])) {
      const { segment } = object
      if (this.#stored.get(segment) !== object) continue
      lost.push(segment)
      if (this.#p.store.isHere(segment)) this.#drop(object)
      else await this.#lose(segment)
    }
    this.#work()
    return lost
  }

  /**
   * Verifies the objects that have a local copy, which reads never reach. A damaged one is uploaded again. Rejects if the
   * back end cannot be used.
   */
  async verifyCached(onProgress?: OnProgress): Promise<void> {
    const { db, store } = this.#p
    const cached = [...this.#stored.values()].filter(({ segment }) => store.isHere(segment))
    const isCurrent = (object: SegmentObject): boolean => this.#stored.get(object.segment) === object
    const total = sum(cached.map(({ bytes }) => bytes))
    let done = 0
    for (const object of cached) {
      onProgress?.({ phase: 'segments', done, total, unit: 'bytes' })
      done += object.bytes
      if (!isCurrent(object) || !store.isHere(object.segment)) continue
      // A borrowed segment stays on this disk.
      const local = await store.borrow(object.segment)
      try {
        const path = await this.#remote!.download(object)
        const damaged = await eraseForeignChunks(db, object.segment, path).finally(() => rm(path, { force: true }))
        if (damaged.length === 0) continue
        await this.#repair(object.segment, local.path)
        if (isCurrent(object)) this.#drop(object)
      } catch (error) {
        if (isCurrent(object)) throw error
      } finally {
        local.release()
      }
    }
    this.#work()
  }

  async #lose(segment: number): Promise<void> {
    const { db, chunks } = this.#p
    this.#lost.add(segment)
    const rows = db.sql.prepare('SELECT num, seg FROM chunk WHERE num > ? ORDER BY num LIMIT ?').raw(true)
    for (let from = 0; ;) {
      const list = rows.all(from, BATCH_ROWS.value) as [number, number][]
      for (const [num, seg] of list) if (seg === segment) chunks.bad.add(num)
      if (list.length < BATCH_ROWS.value) return
      from = list.at(-1)![0]
      await turn()
    }
  }

  // --- room on this disk ----------------------------------------------------

  /**
   * Frees space for a writer on a full disk by removing a local copy, now or as soon as it is uploaded. Returns
   * undefined if neither is possible.
   */
  makeRoom(): Promise<boolean> | undefined {
    if (this.#target === 0 || this.#isClosed) return undefined
    if (this.#dropCopies(TIGHT_BYTES)) return this.#freed()
    const isUploading = !this.isPaused && this.#outstanding().size > 0
    this.#work()
    return !this.#providers.trouble && (isUploading || this.#unconfirmed.size > 0) ? this.#awaitCopy() : undefined
  }

  async #awaitCopy(): Promise<boolean> {
    const untilMs = this.#p.timers.nowMs() + MAKE_ROOM_MS
    const before = this.#droppedCopies
    while (!this.#isClosed && !this.#providers.trouble && this.#p.timers.nowMs() < untilMs) {
      await this.#change(PROGRESS_MS)
      if (this.#dropCopies(TIGHT_BYTES) || this.#droppedCopies > before) return this.#freed()
    }
    return false
  }

  /** Waits a moment for readers to close the removed files. */
  #freed(): Promise<boolean> {
    return new Promise((resolve) => void this.#p.timers.after(FREED_MS, () => resolve(true)))
  }

  get droppableBytes(): number {
    if (this.#target === 0) return 0
    let bytes = this.#remote?.blocks.bytes ?? 0
    for (const { segment, bytes: size } of this.#stored.values()) if (this.#mayGo(segment)) bytes += size
    return bytes
  }

  #mayGo(segment: number): boolean {
    const { store } = this.#p
    return (
      this.#target !== 0 &&
      this.#stored.get(segment)?.backend === this.#target &&
      store.isHere(segment) &&
      !this.#busy.has(segment)
    )
  }

  /**
   * Removes local copies, least recently used first, until `bytes` are freed or wait for a confirmation. Returns false if
   * nothing was freed.
   */
  #dropCopies(bytes: number): boolean {
    const { store, pool, timers } = this.#p
    let [freed, awaited] = [0, 0]
    for (const segment of store.leastUsed()) {
      if (freed + awaited >= bytes) break
      if (!this.#mayGo(segment)) continue
      const object = this.#stored.get(segment)!
      if (timers.nowMs() - (this.#confirmedMs.get(object) ?? -Infinity) > CONFIRMED_MS) {
        this.#unconfirmed.add(object)
        awaited += object.bytes
      } else if (store.letGo(segment)) {
        pool?.forget(store.pathOf(segment))
        this.#droppedCopies++
        freed += object.bytes
      }
    }
    if (this.#providers.trouble) awaited = 0
    while (freed + awaited < bytes && this.#remote?.blocks.dropOldest()) freed += BLOCK_BYTES
    return freed > 0
  }

  /** If the back end has lost the object, the local copy is uploaded again. */
  async #confirm(object: SegmentObject): Promise<void> {
    const isLost = await isMissing(this.#providers, object, (signal) =>
      this.#refuseOwnDrive(object.backend, signal),
    ).finally(() => this.#unconfirmed.delete(object))
    if (!isLost) this.#confirmedMs.set(object, this.#p.timers.nowMs())
    else if (this.#stored.get(object.segment) === object && this.#p.store.isHere(object.segment)) this.#drop(object)
  }

  #trim(): void {
    if (!this.#remote) return
    while (this.#remote.blocks.bytes > this.#cacheBytes / 2) this.#remote.blocks.dropOldest()
    const over = this.droppableBytes - this.#cacheBytes
    if (over > 0) this.#dropCopies(over)
    if (this.#p.space.isLow) this.#dropCopies(TIGHT_BYTES)
  }

  // --- moving ---------------------------------------------------------------

  #tick(): void {
    if (!this.#table || this.#p.journal.stopped) return
    this.#trim()
    this.#work()
    if (this.#stored.size > 0 && !this.isPaused && this.#p.timers.nowMs() - this.#checkedMs > CHECK_EVERY_MS)
      this.check().catch(() => {
        /* recorded in `trouble` */
      })
  }

  /** Sizes of the segments that are not at the target yet, excluding those that are still being written. */
  #outstanding(): Map<number, number> {
    const { store } = this.#p
    const left = new Map<number, number>()
    for (const [segment, bytes] of store.usage()) {
      if (this.#lost.has(segment)) continue
      if (
        this.#target === 0
          ? !store.isHere(segment)
          : this.#stored.get(segment)?.backend !== this.#target && store.isComplete(segment)
      )
        left.set(segment, bytes)
    }
    return left
  }

  #work(): void {
    while (
      this.#table &&
      !this.#providers.signal.aborted &&
      !this.#p.journal.stopped &&
      // Under a limit, more lanes would only add to what an interruption wastes.
      this.#lanes < (this.#p.trafficRules.up.bytesPerS > 0 ? 1 : LANES) &&
      this.#p.timers.nowMs() >= this.#retryAtMs
    ) {
      const job = this.#next()
      if (!job) break
      const signal = this.#providers.backgroundSignal
      this.#lanes++
      this.#busy.add(job.of)
      job
        .run()
        .then(
          () => {
            this.#failures = 0
          },
          (error: unknown) => {
            if (!signal.aborted) this.#failed(error, job.of)
          },
        )
        .finally(() => {
          this.#lanes--
          this.#busy.delete(job.of)
          if (!this.#isClosed && !this.#p.journal.stopped) this.#trim()
          for (const told of this.#waiting) told()
          this.#work()
        })
    }
  }

  #next(): { of: number | string; run(): Promise<void> } | undefined {
    // This reads one byte, so it also runs during a pause.
    for (const object of this.#unconfirmed)
      if (!this.#busy.has(object.name)) return { of: object.name, run: () => this.#confirm(object) }
    if (this.isPaused) return undefined
    for (const segment of this.#outstanding().keys())
      if (!this.#busy.has(segment))
        return {
          of: segment,
          run: () => (this.#target === 0 ? this.#bringBack(segment) : this.#upload(segment, this.#target)),
        }
    if (this.#target === 0)
      for (const object of this.#stored.values())
        if (!this.#busy.has(object.segment) && this.#p.store.isHere(object.segment))
          return { of: object.segment, run: () => this.#keepCopyOnly(object) }
    for (const object of this.#dropped.values())
      if (!this.#busy.has(object.name) && !this.#busy.has(object.segment))
        return { of: object.name, run: () => this.#erase(object) }
    if (this.#target === 0 && this.#stored.size === 0 && this.#lanes === 0) this.#end()
    return undefined
  }

  #failed(error: unknown, of: number | string): void {
    if (this.#isClosed || this.#p.journal.stopped) return
    if (typeof of === 'number' && isDfsError(error, 'EIO') && faultOf(error.cause) === 'missing') {
      this.#lose(of).catch(() => {
        /* the store has stopped */
      })
      return
    }
    const fault = faultOf(error)
    this.#retryAtMs = this.#p.timers.nowMs() + (fault === 'temporary' ? backoffMs(++this.#failures, error) : STUCK_MS)
    if (!this.#providers.trouble) this.#p.warnings.set('backend', `cannot move a segment: ${(error as Error).message}`)
  }

  async #upload(segment: number, backend: number): Promise<void> {
    const { store } = this.#p
    const signal = this.#providers.backgroundSignal
    const { path, release } = await store.borrow(segment)
    const bytes = store.bytesOf(segment)
    // The segment was garbage collected while it was downloaded from another back end.
    if (bytes === undefined) return release()
    const before = this.#planned.get(segment)
    // The segment has grown since a restart.
    if (before && before.bytes !== bytes) this.#drop(before)
    const object = this.#planned.get(segment) ?? {
      name: this.#table!.newName(),
      backend,
      segment,
      bytes,
      state: 'planned' as const,
    }
    try {
      this.#planned.set(segment, object)
      await this.#write(object)
      await this.#repair(segment, path)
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
    if (this.#planned.get(segment) !== object) return
    const former = this.#stored.get(segment)
    const stored: SegmentObject = { ...object, state: 'stored' }
    await this.#write(stored)
    // The segment may have been removed, or the target changed, during the commit.
    if (this.#planned.get(segment) !== object) return this.#drop(stored)
    this.#planned.delete(segment)
    this.#stored.set(segment, stored)
    this.#confirmedMs.set(stored, this.#p.timers.nowMs())
    if (former) this.#drop(former)
  }

  async #bringBack(segment: number): Promise<void> {
    const { store, space } = this.#p
    const object = this.#stored.get(segment)
    if (!object) throw fail('EIO', `segment ${segment} is not in the back end either`)
    space.take(object.bytes, 0)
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
    if (this.#stored.get(segment) !== object) return rm(path, { force: true })
    store.tookBack(segment)
    if (this.#target === 0) this.#drop(object)
  }

  /** Drops the object of a segment that has stayed on this disk since its upload. */
  async #keepCopyOnly(object: SegmentObject): Promise<void> {
    const { path, release } = await this.#p.store.borrow(object.segment)
    await this.#repair(object.segment, path).finally(release)
    if (this.#target === 0 && this.#stored.get(object.segment) === object) this.#drop(object)
  }

  /** Repairs a copy of a segment from its object, if it has one. */
  async #repair(segment: number, path: string): Promise<void> {
    const { db, chunks } = this.#p
    const object = this.#stored.get(segment)
    if (!object) return
    const read = (offset: number, length: number): Promise<Buffer> => this.#remote!.readDirectly(object, offset, length)
    for (const num of await repairCopy(db, segment, path, read))
      if (chunks.get(num)?.seg === segment) chunks.bad.delete(num)
  }

  /**
   * Downloads an object, and retries once if it is damaged. Damage in both downloads is in the object itself, and those
   * chunks are fetched from other devices when they are read.
   */
  async #intactCopy(object: SegmentObject): Promise<string> {
    const { db, chunks } = this.#p
    for (let isRetry = false; ; isRetry = true) {
      const path = await this.#remote!.download(object)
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
    if (object.name.startsWith(`${this.#table!.tag}/`) && this.#providers.addressOf(object.backend) !== undefined) {
      await this.#providers.call(object.backend, 'remove', (backend, signal) => backend.remove(object.name, signal))
    }
    this.#table!.delete(object.name)
    this.#dropped.delete(object.name)
    journal.touched()
  }

  /** Forgets the back ends once all segments are on this disk again. */
  #end(): void {
    const table = this.#table!
    for (const { id } of table.backends()) this.#providers.forget(table, id)
    table.end()
    this.#p.journal.touched()
    this.#table = undefined
    this.#ticker.cancel()
    this.#remote?.close()
    this.#remote = undefined
    this.#p.warnings.clear('backend')
  }

  async #write(object: SegmentObject): Promise<void> {
    this.#table!.set(object)
    this.#p.journal.touched()
    await this.#p.journal.durable()
  }

  /** Marks an object for removal. The index stops referring to it with the next durable transaction. */
  #drop(object: SegmentObject): void {
    const dropped: SegmentObject = { ...object, state: 'dropped' }
    if (this.#stored.get(object.segment)?.name === object.name) this.#stored.delete(object.segment)
    if (this.#planned.get(object.segment)?.name === object.name) this.#planned.delete(object.segment)
    this.#dropped.set(object.name, dropped)
    this.#unconfirmed.delete(object)
    this.#table!.set(dropped)
    this.#p.journal.touched()
    this.#remote?.blocks.forget(object.name, object.bytes)
  }

  #removed(segment: number): void {
    this.#lost.delete(segment)
    for (const object of [this.#stored.get(segment), this.#planned.get(segment)]) if (object) this.#drop(object)
  }

  async #remoteOf(segment: number): Promise<[RemoteSegments, SegmentObject]> {
    const object = this.#stored.get(segment)
    if (!object || !this.#remote) throw fail('EIO', `segment ${segment} no longer exists`)
    return [this.#remote, object]
  }

  #warn(): void {
    const { warnings } = this.#p
    const { trouble } = this.#providers
    if (!trouble) return warnings.clear('backend')
    warnings.set(
      'backend',
      `cannot use the back end: ${trouble.why}. New data stays on this disk until the back end works again${trouble.fault === 'denied' ? '; set new access keys with `dfs backend set`' : ''}`,
    )
  }

  /** Resolves when the next job ends, or after `ms`. */
  #change(ms: number): Promise<void> {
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

  /** Aborts running transfers, which are repeated after the next start. May be called twice. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#ticker.close()
    this.#giveUp.close()
    const ending = this.#providers.close()
    while (this.#lanes > 0) await this.#change(PROGRESS_MS)
    await ending
  }
}

function sum(bytes: Iterable<number>): number {
  let total = 0
  for (const n of bytes) total += n
  return total
}
