/**
 * Completes the repacks of all devices on this one. It builds each new chunk from the old ones, which also checks it,
 * and releases the old ones once the new one is replicated (docs/internals/repacking.md).
 */
import type { Pins } from '../../cache/pins.js'
import { slicer, type Clock } from '../../clock.js'
import { fail } from '../../errors.js'
import { isBug } from '../../faults/causes.js'
import type { Tasks } from '../../faults/tasks.js'
import { knob } from '../../knobs.js'
import type { KnownCopies } from '../../placement/known-copies.js'
import type { Replica } from '../../replica/replica.js'
import type { Repack, RepackTable } from '../../tree/repack-table.js'
import { endOf } from '../../tree/repack.js'
import type { Extent } from '../../tree/rows.js'
import { Alarm } from '../../util/alarm.js'
import { Signal } from '../../util/signal.js'
import { delay } from '../../util/wait.js'
import type { Warnings } from '../../util/warnings.js'
import { ChunkBuilder, type ChunkBuilderHost } from './chunk-builder.js'
import { restoreSources, type RestoreSourcesHost } from './restore-sources.js'

/** The interval between attempts, while any repack is pending. It grows with the time that an attempt takes. */
const RETRY_MS = 5000
const RETRY_TIMES = 100
/** A read waits this long for a new chunk before it asks other devices for the old ones too. */
const FALLBACK_MS = 2000
/** New chunks that are stored with one sync. */
const STORED_CHUNKS = knob('pending-repacks.STORED_CHUNKS', 16)

export interface PendingRepacksHost extends ChunkBuilderHost, RestoreSourcesHost {
  readonly tasks: Tasks
  readonly clock: Clock
  readonly replica: Replica
  readonly warnings: Warnings
  readonly arrivals: { keep(num: number, sealed: Buffer, use?: 'user'): Promise<boolean> }
  readonly copies: Pick<KnownCopies, 'awaitedHolders' | 'isOwed' | 'isThisKeeper'>
  readonly pins: Pick<Pins, 'changed' | 'settle' | 'hasChunk'>
  readonly collector: { rouse(): void }
  readonly trafficRules: { readonly holdsDownloads: boolean }
}

/** A repack without a state has not been looked at since the drive was opened. */
type State = 'unchecked' | 'matches' | 'differs'

export class PendingRepacks {
  /** Emitted when a new chunk has to be downloaded after all. */
  readonly gaveUp = new Signal()
  /** The keys of the devices for which the last attempt has kept old chunks. */
  awaited: Buffer[] = []
  readonly #host: PendingRepacksHost
  readonly #table: RepackTable
  readonly #builder: ChunkBuilder
  readonly #states = new WeakMap<Repack, State>()
  readonly #alarm: Alarm
  #running: Promise<void> | undefined
  #isClosed = false

  constructor(host: PendingRepacksHost) {
    this.#host = host
    this.#table = host.replica.tree.rows.repacks
    this.#builder = new ChunkBuilder(host)
    this.#alarm = new Alarm(host.timers)
  }

  start(): void {
    this.#table.added.on(() => this.#schedule(0))
    this.#schedule(0)
  }

  /** The repacks that are expected to complete. */
  all(): Repack[] {
    return this.#table.all().filter((repack) => this.#states.get(repack) !== 'differs')
  }

  readonly isFinal = ({ op }: Repack): boolean => {
    const { isShared, applier } = this.#host.replica
    return !isShared || applier.order.to.unsettled.isFinal(op)
  }

  /** Whether a download of this chunk should wait, because this device is about to build it. */
  isBuilding(id: Buffer): boolean {
    const repack = this.#repackOf(id)
    return repack !== undefined && !this.#states.has(repack) && !this.#host.tasks.isSuspended('gc')
  }

  /** Gets the sealed bytes of a chunk for a read, from its sources if it has any, or else with `download`. */
  supply(id: Buffer, signal: AbortSignal, download: (signal: AbortSignal) => Promise<Buffer>): Promise<Buffer> {
    const repack = this.#repackOf(id)
    if (!repack) return download(signal)
    const done = new AbortController()
    const wanted = AbortSignal.any([signal, done.signal])
    const build = async (): Promise<Buffer> => {
      wanted.throwIfAborted()
      const sealed = await this.#build(repack)
      if (!sealed) throw fail('EIO', 'a repacked chunk does not match its sources')
      if (this.#states.has(repack)) void this.#host.arrivals.keep(repack.chunk, sealed, 'user')
      return sealed
    }
    if (this.#table.sourcesOf(repack).every(this.#builder.isHere)) return build().catch(() => download(signal))
    const downloaded = download(wanted)
    const built = Promise.race([downloaded, delay(this.#host.timers, FALLBACK_MS)]).then((got) => got ?? build(), build)
    return Promise.any([downloaded, built])
      .catch(() => downloaded)
      .finally(() => done.abort())
  }

  /** Does all that is possible now. */
  async advance(): Promise<void> {
    while (this.#running) await this.#running.catch(() => {})
    if (this.#isOver || this.#table.size === 0) return
    this.#running = this.#host.tasks.track('gc', () => this.#buildNew().then(() => this.#release()))
    await this.#running.finally(() => (this.#running = undefined))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#alarm.close()
    this.#builder.close()
    await this.#running?.catch(() => {})
  }

  get #isOver(): boolean {
    return this.#isClosed || Boolean(this.#host.replica.journal.stopped)
  }

  #repackOf(id: Buffer): Repack | undefined {
    return this.#table.size > 0 ? this.#table.of(this.#host.chunks.findById(id)) : undefined
  }

  #schedule(delayMs: number): void {
    if (this.#table.size > 0 && !this.#isOver) this.#alarm.after(delayMs, () => void this.#attempt())
  }

  async #attempt(): Promise<void> {
    const { tasks, timers } = this.#host
    const [startMs, isRetry] = [timers.nowMs(), this.#table.all().every((repack) => this.#states.has(repack))]
    const size = this.#table.size
    // The fault log has any bug, and other errors are tried again.
    if (!tasks.isSuspended('gc')) await this.advance().catch(() => {})
    const wastedMs = isRetry && this.#table.size === size ? timers.nowMs() - startMs : 0
    if (!this.#alarm.isSet) this.#schedule(Math.max(RETRY_MS, wastedMs * RETRY_TIMES))
  }

  async #buildNew(): Promise<void> {
    const fresh = this.#table.all().filter((repack) => !this.#states.has(repack))
    if (fresh.length === 0) return
    // A full cache takes only the chunks that it knows to be pinned.
    this.#host.pins.changed()
    await this.#host.pins.settle()
    const pause = slicer()
    while (fresh.length > 0 && !this.#isOver) {
      await Promise.all(fresh.splice(0, STORED_CHUNKS.value).map((repack) => this.#buildIfPossible(repack)))
      await pause()
    }
    this.#host.pins.changed()
  }

  async #buildIfPossible(repack: Repack): Promise<void> {
    const { isHere } = this.#builder
    let state: State = 'unchecked'
    try {
      if (this.#table.sourcesOf(repack).every(isHere)) {
        const sealed = await this.#build(repack)
        state = sealed ? 'matches' : 'differs'
        if (sealed && !isHere(repack)) await this.#host.arrivals.keep(repack.chunk, sealed)
      }
    } catch (error) {
      if (isBug(error)) throw error
    }
    this.#states.set(repack, state)
    if (!this.#isOver && !isHere(repack)) this.gaveUp.emit()
  }

  /** Returns undefined if the sources do not yield the chunk. */
  async #build(repack: Repack): Promise<Buffer | undefined> {
    const ref = this.#host.chunks.identity(repack.chunk)
    return ref && this.#builder.sealAs(ref, await this.#builder.read(this.#table.sourcesOf(repack)))
  }

  async #release(): Promise<void> {
    const { chunks, copies, clock, replica, collector } = this.#host
    if (this.#isOver) return
    // The answers of `awaitedHolders` are only valid for ops that were in the log before the call.
    const final = this.all().filter(this.isFinal)
    const awaitedFor = final.length > 0 && replica.isShared ? await copies.awaitedHolders(clock.nowMs()) : () => []
    const [awaited, pause] = [new Set<Buffer>(), slicer()]
    for (const repack of final) {
      await pause()
      if (this.#isOver) return
      const { id, refs } = chunks.identity(repack.chunk)!
      // The repack itself holds one reference. Without another, the file has gone or has been overwritten.
      if (refs > 1) {
        const devices = awaitedFor(id)
        for (const key of devices) awaited.add(key)
        if (devices.length > 0 || !(await this.#isCompleteHere(repack, id)) || this.#isOver) continue
      }
      this.#table.remove(repack)
      replica.journal.touched()
      collector.rouse()
    }
    this.awaited = [...awaited]
    for (const repack of this.#table.all()) if (this.#states.get(repack) === 'differs') await this.#reject(repack)
  }

  /** Whether this device has the new chunk if it should, and has compared it with the old ones that it stores. */
  async #isCompleteHere(repack: Repack, id: Buffer): Promise<boolean> {
    const { copies, trafficRules, pins } = this.#host
    const { isHere } = this.#builder
    if (!this.#states.has(repack)) return false
    const isWanted = copies.isOwed(id) || pins.hasChunk(repack.chunk)
    if (!isHere(repack) && isWanted) await this.#buildIfPossible(repack)
    if (!isHere(repack) && isWanted) return false
    if (this.#states.get(repack) === 'unchecked') {
      const stored = this.#table.sourcesOf(repack).filter(isHere)
      // A cache downloads nothing for this.
      if (stored.length === 0 || (!isHere(repack) && !copies.isThisKeeper)) return true
      if (isHere(repack) || !trafficRules.holdsDownloads) this.#states.set(repack, await this.#compare(repack, stored))
    }
    return this.#states.get(repack) === 'matches'
  }

  async #compare({ chunk }: Repack, sources: readonly Extent[]): Promise<State> {
    try {
      const packed = await this.#builder.read([{ off: 0, len: endOf(sources.at(-1)!), chunk, coff: 0 }])
      const parts = sources.map((source) => packed.subarray(source.off, endOf(source)))
      return Buffer.concat(parts).equals(await this.#builder.read(sources)) ? 'matches' : 'differs'
    } catch (error) {
      if (isBug(error)) throw error
      return 'unchecked'
    }
  }

  async #reject(repack: Repack): Promise<void> {
    if (this.#isOver) return
    const { warnings, chunks } = this.#host
    const key = `repack ${repack.n}`
    // After a restart, the warning comes back only if something still uses the faulty chunk.
    if (warnings.has(key) || chunks.identity(repack.chunk)!.refs === 1) return
    const warning = await restoreSources(this.#host, repack)
    if (warning) warnings.set(key, warning)
  }
}
