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
 * - An object that the user has copied to a new address is verified before the segment's file is removed.
 * - A copy that replaces an object is first verified, and repaired from that object.
 * - An object is removed only after the transaction that drops it is durable.
 * - A folder inside the drive's own mount neither receives nor confirms an object.
 * - Every step is idempotent: a crash at any point repeats at most one upload per lane.
 */
import { join } from 'node:path'
import type { BackendStatus, OnProgress, SetBackendOptions } from '../../api.js'
import { fail } from '../../errors.js'
import { Alarm } from '../../util/alarm.js'
import { hasBackend, ObjectTable, type SegmentObject } from '../object-table.js'
import { BLOCK_BYTES } from './block-cache.js'
import { checkBackendPlace, refuseHiddenBackend } from './folder-place.js'
import { missingObjects } from './missing-objects.js'
import { tryBackend } from './probe.js'
import { Providers, sealCredentials } from './providers.js'
import { RemoteSegments } from './remote-segments.js'
import { SegmentMover } from './segment-mover.js'
import { SegmentObjects, type TieringHost } from './segment-objects.js'

/** Default size limit of the local copies. */
export const CACHE_BYTES = 10 * 2 ** 30
const TICK_MS = 2000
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

export class Tiering {
  readonly #p: TieringHost
  readonly #providers: Providers
  readonly #objects: SegmentObjects
  readonly #mover: SegmentMover
  #cacheBytes = CACHE_BYTES
  #droppedCopies = 0
  #checkedMs = 0
  /** Runs only while there is a back end, to avoid needless wakeups. */
  readonly #ticker: Alarm
  readonly #giveUp: Alarm

  constructor(host: TieringHost) {
    this.#p = host
    this.#ticker = new Alarm(host.timers)
    this.#providers = new Providers(host.keys.backendKey, host.trafficRules)
    this.#objects = new SegmentObjects(host)
    this.#mover = new SegmentMover(host, this.#objects, this.#providers)
    this.#mover.jobEnded.on(() => this.#trim())
    this.#mover.emptied.on(() => this.#end())
    this.#giveUp = new Alarm(host.timers)
    host.life.closing.on(() => {
      if (this.#objects.table) this.#giveUp.after(CLOSING_MS, () => this.#providers.abort())
    })
    host.trafficRules.changed.on(() => (this.isPaused ? this.#providers.interrupt() : this.#mover.work()))
    this.#providers.troubled.on(() => this.#warn())
    host.chunks.bad.found.on((num) => {
      const object = this.#objects.remote && this.#objects.stored.get(host.chunks.get(num)?.seg ?? 0)
      if (object) this.#objects.remote?.blocks.forget(object.name, object.bytes)
    })
    host.store.elsewhere = {
      isShared: (segment) => this.#objects.isShared(segment),
      read: (segment, offset, length) =>
        this.#objects.remoteOf(segment).then(([remote, object]) => remote.read(object, offset, length)),
      reread: (segment, offset, length) =>
        this.#objects.remoteOf(segment).then(([remote, object]) => remote.reread(object, offset, length)),
      borrow: (segment) => this.#objects.remoteOf(segment).then(([remote, object]) => remote.borrow(object)),
      removed: (segment) => this.#objects.removed(segment),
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
    const table = (this.#objects.table = new ObjectTable(db))
    this.#objects.remote = new RemoteSegments(join(this.#p.dir, 'backend-cache'), this.#providers)
    this.#begin()
    for (const backend of table.backends()) this.#providers.know(backend)
    this.#objects.target = table.target
    this.#cacheBytes = table.cacheBytes ?? CACHE_BYTES
    if (isReplaced) this.disown()
    const segments = store.usage()
    for (const object of table.all()) {
      const other = this.#objects.stored.get(object.segment)
      if (object.state === 'stored' && segments.has(object.segment) && other?.backend !== this.#objects.target) {
        this.#objects.stored.set(object.segment, object)
        // The segment was being moved from one back end to another.
        if (other) this.#objects.drop(other)
      } else if (object.state === 'planned' && segments.has(object.segment) && object.backend === this.#objects.target)
        this.#objects.planned.set(object.segment, object)
      else this.#objects.drop(object)
    }
  }

  /** Segments are not moved during a pause. Ranges that programs read are still fetched. */
  get isPaused(): boolean {
    return this.#p.trafficRules.isPaused
  }

  /** Whether a back end has the segment, with or without a local copy. */
  has(segment: number): boolean {
    return this.#objects.stored.has(segment)
  }

  /** Ensures that the existing objects are never removed, because another store may refer to them. */
  disown(): void {
    if (!this.#objects.table || this.#p.journal.stopped) return
    this.#objects.table.renewTag()
    this.#p.journal.touched()
  }

  /** Call before mounting the drive on `dir`. Throws USAGE if the mount would hide a back end that is in use. */
  async admitMount(dir: string, { isAutomount }: { isAutomount: boolean }): Promise<void> {
    const used = new Set([this.#objects.target, ...[...this.#objects.stored.values()].map(({ backend }) => backend)])
    // An automount point hides its folder already, and a look inside would wait for this mount.
    for (const id of isAutomount ? [] : used) {
      const address = this.#providers.addressOf(id)
      if (address !== undefined) await refuseHiddenBackend(address, dir, this.#providers.signal)
    }
    this.#mover.mountDirs.add(dir)
  }

  // --- commands -------------------------------------------------------------

  /** Returns undefined if the store has no back end. */
  status(): BackendStatus | undefined {
    if (!this.#objects.table) return undefined
    const { store } = this.#p
    const waiting = this.#objects.outstanding()
    let storedBytes = 0
    let copyBytes = this.#objects.remote!.blocks.bytes
    for (const { segment, bytes } of this.#objects.stored.values()) {
      storedBytes += bytes
      if (store.isHere(segment)) copyBytes += bytes
    }
    const { trouble, requests } = this.#providers
    return {
      address: this.#objects.target === 0 ? null : this.#providers.addressOf(this.#objects.target)!,
      storedBytes,
      objects: this.#objects.stored.size,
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
    if (address === null && !this.#objects.table) return
    if (address !== null) await checkBackendPlace(address, this.#p.dir, this.#providers.signal)
    const probed =
      address === null
        ? undefined
        : await tryBackend(address, credentials, [...this.#objects.stored.values()], this.#providers.signal)
    if (probed) {
      this.#objects.table ??= new ObjectTable(db)
      this.#objects.remote ??= new RemoteSegments(join(this.#p.dir, 'backend-cache'), this.#providers)
      this.#begin()
    }
    // Set the target without yielding: work that still saw the former target could drop the tables (#end).
    const target = (this.#objects.target = this.#objects.table!.choose(
      address === null ? null : { address, credentials: sealCredentials(this.#p.keys.backendKey, credentials) },
      cacheBytes,
    ))
    this.#cacheBytes = cacheBytes ?? this.#cacheBytes
    for (const backend of this.#objects.table!.backends()) if (backend.id === target) this.#providers.know(backend)
    for (const object of this.#objects.planned.values()) if (object.backend !== target) this.#objects.drop(object)
    if (probed) this.#objects.adopt(probed.found)
    this.#mover.retryAtMs = this.#mover.failures = 0
    this.#providers.trouble = undefined
    this.#warn()
    journal.touched()
    await journal.durable()
    this.#mover.work()
  }

  /**
   * Resolves when all segments are at the target and verified, including those that are being written now. Rejects on a failure that
   * the user has to fix, and with EBUSY during a pause.
   */
  async move(onProgress?: OnProgress): Promise<void> {
    const { store, journal } = this.#p
    if (!this.#objects.table) return
    if (this.#objects.target !== 0) await store.sealHeads()
    const isCopied = (object: SegmentObject): boolean =>
      object.isUnverified === true && object.backend === this.#objects.target
    if (this.isPaused && [...this.#objects.stored.values()].some(isCopied))
      await this.#p.trafficRules.checkRunning('move the data')
    const badCopies = await this.#verify(isCopied, onProgress)
    const total = sum(this.#objects.outstanding().values())
    const mine = new Set(this.#objects.outstanding().keys())
    this.#mover.retryAtMs = 0
    for (;;) {
      this.#mover.work()
      if (this.#mover.isClosed || journal.stopped)
        throw fail('STORE_STOPPED', 'the store is closed; the remaining data will be moved when it is next opened')
      const left = this.#objects.outstanding()
      for (const segment of mine) if (!left.has(segment)) mine.delete(segment)
      const { trouble } = this.#providers
      const isVerifying =
        this.#objects.target === 0 && [...this.#objects.stored.keys()].some((segment) => store.isHere(segment))
      if (mine.size === 0 && ((this.#objects.dropped.size === 0 && !isVerifying) || trouble)) break
      if (this.isPaused) await this.#p.trafficRules.checkRunning('move the data')
      if (trouble && trouble.fault !== 'temporary' && this.#mover.lanes === 0)
        throw fail('EIO', `${trouble.why}; the remaining data stays where it is, and dfs will retry`)
      onProgress?.({
        phase: trouble ? 'waiting for the back end' : 'segments',
        done: Math.max(0, total - sum([...mine].map((segment) => left.get(segment)!))),
        total,
        unit: 'bytes',
      })
      await this.#mover.change(PROGRESS_MS)
    }
    onProgress?.({ phase: 'segments', done: total, total, unit: 'bytes' })
    if (badCopies > 0)
      throw fail(
        'EIO',
        `${badCopies} of the objects at the new address are damaged; keep the originals, copy them again, then repeat dfs backend move`,
      )
    const lost = [...this.#objects.lost].filter((segment) =>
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
    if (!this.#objects.table) return []
    this.#checkedMs = this.#p.timers.nowMs()
    // The checks that follow must see the objects as they are now.
    for (const object of this.#objects.stored.values()) this.#objects.remote!.forgetDownload(object)
    const lost: number[] = []
    for (const object of await missingObjects(this.#providers, [...this.#objects.stored.values()])) {
      const { segment } = object
      if (this.#objects.stored.get(segment) !== object) continue
      lost.push(segment)
      if (this.#p.store.isHere(segment)) this.#objects.drop(object)
      else await this.#objects.lose(segment)
    }
    this.#mover.work()
    return lost
  }

  /**
   * Verifies the objects that have a local copy, which reads never reach. A damaged one is uploaded again. Rejects if the
   * back end cannot be used.
   */
  async verifyCached(onProgress?: OnProgress): Promise<void> {
    await this.#verify((object) => this.#p.store.isHere(object.segment), onProgress)
    this.#mover.work()
  }

  /** Returns the number of damaged objects that have no local copy. */
  async #verify(isWanted: (object: SegmentObject) => boolean | undefined, onProgress?: OnProgress): Promise<number> {
    const objects = [...this.#objects.stored.values()].filter(isWanted)
    const total = sum(objects.map(({ bytes }) => bytes))
    let [done, damaged] = [0, 0]
    for (const object of objects) {
      onProgress?.({ phase: 'segments', done, total, unit: 'bytes' })
      done += object.bytes
      if (this.#objects.stored.get(object.segment) === object && !(await this.#objects.verify(object))) damaged++
    }
    return damaged
  }

  // --- room on this disk ----------------------------------------------------

  /**
   * Frees space for a writer on a full disk by removing a local copy, now or as soon as it is uploaded. Returns
   * undefined if neither is possible.
   */
  makeRoom(): Promise<boolean> | undefined {
    if (this.#objects.target === 0 || this.#mover.isClosed) return undefined
    if (this.#dropCopies(TIGHT_BYTES)) return this.#freed()
    const isUploading = !this.isPaused && this.#objects.outstanding().size > 0
    this.#mover.work()
    return !this.#providers.trouble && (isUploading || this.#objects.unconfirmed.size > 0)
      ? this.#awaitCopy()
      : undefined
  }

  async #awaitCopy(): Promise<boolean> {
    const untilMs = this.#p.timers.nowMs() + MAKE_ROOM_MS
    const before = this.#droppedCopies
    while (!this.#mover.isClosed && !this.#providers.trouble && this.#p.timers.nowMs() < untilMs) {
      await this.#mover.change(PROGRESS_MS)
      if (this.#dropCopies(TIGHT_BYTES) || this.#droppedCopies > before) return this.#freed()
    }
    return false
  }

  /** Waits a moment for readers to close the removed files. */
  #freed(): Promise<boolean> {
    return new Promise((resolve) => void this.#p.timers.after(FREED_MS, () => resolve(true)))
  }

  get droppableBytes(): number {
    if (this.#objects.target === 0) return 0
    let bytes = this.#objects.remote?.blocks.bytes ?? 0
    for (const { segment, bytes: size } of this.#objects.stored.values()) if (this.#mayGo(segment)) bytes += size
    return bytes
  }

  #mayGo(segment: number): boolean {
    const { store } = this.#p
    return (
      this.#objects.target !== 0 &&
      this.#objects.stored.get(segment)?.backend === this.#objects.target &&
      store.isHere(segment) &&
      !this.#mover.busy.has(segment)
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
      const object = this.#objects.stored.get(segment)!
      if (timers.nowMs() - (this.#objects.confirmedMs.get(object) ?? -Infinity) > CONFIRMED_MS) {
        this.#objects.unconfirmed.add(object)
        awaited += object.bytes
      } else if (store.letGo(segment)) {
        pool?.forget(store.pathOf(segment))
        this.#droppedCopies++
        freed += object.bytes
      }
    }
    if (this.#providers.trouble) awaited = 0
    while (freed + awaited < bytes && this.#objects.remote?.blocks.dropOldest()) freed += BLOCK_BYTES
    return freed > 0
  }

  #trim(): void {
    if (!this.#objects.remote) return
    while (this.#objects.remote.blocks.bytes > this.#cacheBytes / 2) this.#objects.remote.blocks.dropOldest()
    const over = this.droppableBytes - this.#cacheBytes
    if (over > 0) this.#dropCopies(over)
    const neededBytes = Math.max(this.#p.room.excessBytes, this.#p.space.isLow ? TIGHT_BYTES : 0)
    if (neededBytes > 0) this.#dropCopies(neededBytes)
  }

  // --- upkeep ---------------------------------------------------------------

  #tick(): void {
    if (!this.#objects.table || this.#p.journal.stopped) return
    this.#trim()
    this.#mover.work()
    if (this.#objects.stored.size > 0 && !this.isPaused && this.#p.timers.nowMs() - this.#checkedMs > CHECK_EVERY_MS)
      this.check().catch(() => {
        /* recorded in `trouble` */
      })
  }

  /** Forgets the back ends once all segments are on this disk again. */
  #end(): void {
    const table = this.#objects.table!
    for (const { id } of table.backends()) this.#providers.forget(table, id)
    table.end()
    this.#p.journal.touched()
    this.#objects.table = undefined
    this.#ticker.cancel()
    this.#objects.remote?.close()
    this.#objects.remote = undefined
    this.#p.warnings.clear('backend')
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

  /** Aborts running transfers, which are repeated after the next start. May be called twice. */
  async close(): Promise<void> {
    if (this.#mover.isClosed) return
    this.#mover.isClosed = true
    this.#ticker.close()
    this.#giveUp.close()
    const ending = this.#providers.close()
    while (this.#mover.lanes > 0) await this.#mover.change(PROGRESS_MS)
    await ending
  }
}

function sum(bytes: Iterable<number>): number {
  let total = 0
  for (const n of bytes) total += n
  return total
}
