/** Records which segments a back end has. tiering.ts describes their states, and the invariants. */
import type { Timers } from '../../clock.js'
import { turn } from '../../clock.js'
import { fail } from '../../errors.js'
import { knob } from '../../knobs.js'
import type { TrafficRules } from '../../traffic/traffic-rules.js'
import type { Lifetime } from '../../util/lifetime.js'
import type { ChunkTable } from '../chunk-table.js'
import type { Database } from '../index/database.js'
import type { ObjectTable, SegmentObject } from '../object-table.js'
import type { Room } from '../room.js'
import type { SegmentStore } from '../segments/segments.js'
import type { RemoteSegments } from './remote-segments.js'
import { repairCopy } from './repair-copy.js'
import type { EpochKey } from '../../keys/epochs.js'
import { damagedChunksIn } from './verify-object.js'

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
  readonly space: { readonly isLow: boolean }
  readonly room: Pick<Room, 'require' | 'excessBytes'>
  readonly warnings: { set(key: string, text: string): void; clear(key: string): void }
  readonly trafficRules: TrafficRules
  /** `forget` is called when the file at `path` is removed. */
  readonly pool?: { forget(path: string): void }
}

export class SegmentObjects {
  readonly #p: TieringHost
  /** The store has become a separate device. */
  readonly #isCopy: boolean
  table: ObjectTable | undefined
  remote: RemoteSegments | undefined
  /** The objects that the index has durably recorded as stored, by segment. */
  readonly stored = new Map<number, SegmentObject>()
  readonly planned = new Map<number, SegmentObject>()
  readonly dropped = new Map<string, SegmentObject>()
  /** Segments whose object is lost. Their chunks are fetched from other devices, after which they are garbage. */
  readonly lost = new Set<number>()
  /** When the provider last confirmed each stored object. */
  readonly confirmedMs = new WeakMap<SegmentObject, number>()
  /** Objects whose local copies are to be removed once the provider has confirmed them. */
  readonly unconfirmed = new Set<SegmentObject>()
  /** Id of the back end that segments are moved to, or 0 for this disk. */
  target = 0

  constructor(host: TieringHost) {
    this.#p = host
    this.#isCopy = (host.db.getMeta('copy_of') ?? host.db.getMeta('formerly')) !== undefined
  }

  /**
   * Adopts objects that the target already has, because it is the same provider under a new address, or a copy of it.
   * They are read from the target from now on. They are not removed at the former address, which may lead to the same
   * place. A local copy stays until its object has been verified.
   */
  adopt(names: ReadonlySet<string>): void {
    const adopted = [...this.stored.values()].filter(({ name }) => names.has(name))
    for (const object of adopted.filter(({ backend }) => backend !== this.target)) {
      this.remote!.forget(object)
      this.confirmedMs.delete(object)
      object.isUnverified = true
    }
    const former = new Set(adopted.map(({ backend }) => backend))
    const recovered = new Set(
      adopted.filter((o) => this.lost.delete(o.segment) || o.backend !== this.target).map((o) => o.segment),
    )
    for (const object of [...adopted, ...[...this.dropped.values()].filter(({ backend }) => former.has(backend))]) {
      object.backend = this.target
      this.table!.set(object)
    }
    if (recovered.size > 0) this.#retry(recovered)
  }

  /** Chunks that could not be read from an earlier object of these segments get another chance. */
  #retry(segments: ReadonlySet<number>): void {
    const { chunks } = this.#p
    for (const num of [...chunks.bad]) if (segments.has(chunks.get(num)?.seg ?? 0)) chunks.bad.delete(num)
  }

  async lose(segment: number): Promise<void> {
    const { db, chunks } = this.#p
    this.lost.add(segment)
    const rows = db.sql.prepare('SELECT num, seg FROM chunk WHERE num > ? ORDER BY num LIMIT ?').raw(true)
    for (let from = 0; ;) {
      const list = rows.all(from, BATCH_ROWS.value) as [number, number][]
      for (const [num, seg] of list) if (seg === segment) chunks.bad.add(num)
      if (list.length < BATCH_ROWS.value) return
      from = list.at(-1)![0]
      await turn()
    }
  }

  /**
   * Whether the segment's object may belong to the device that this store is a copy of. That device may remove it at
   * any time, so it is no second copy, and is uploaded again.
   */
  isShared(segment: number): boolean {
    const object = this.stored.get(segment)
    return this.#isCopy && object !== undefined && !object.name.startsWith(`${this.table!.tag}/`)
  }

  /** Sizes of the segments that are not at the target yet, excluding those that are still being written. */
  outstanding(): Map<number, number> {
    const { store } = this.#p
    const left = new Map<number, number>()
    for (const [segment, bytes] of store.usage()) {
      if (this.lost.has(segment)) continue
      if (
        this.target === 0
          ? !store.isHere(segment)
          : (this.stored.get(segment)?.backend !== this.target || this.isShared(segment)) && store.isComplete(segment)
      )
        left.set(segment, bytes)
    }
    return left
  }

  /** Repairs a copy of a segment from its object, if it has one. */
  async repair(segment: number, path: string): Promise<void> {
    const { db, chunks } = this.#p
    const object = this.stored.get(segment)
    if (!object) return
    const read = (offset: number, length: number): Promise<Buffer> => this.remote!.readDirectly(object, offset, length)
    for (const num of await repairCopy(db, segment, path, read))
      if (chunks.get(num)?.seg === segment) chunks.bad.delete(num)
  }

  /**
   * Reads a stored object. A damaged one is dropped if the segment has a local copy, which is then uploaded again. Returns
   * false if there is none, so that only other devices have the damaged chunks. Rejects if the back end cannot be used.
   */
  async verify(object: SegmentObject): Promise<boolean> {
    const { db, store, chunks, journal, timers } = this.#p
    const { segment } = object
    // A borrowed segment stays on this disk.
    const local = store.isHere(segment) ? await store.borrow(segment) : undefined
    try {
      const damaged = await damagedChunksIn(db, object, (...range) => this.remote!.readDirectly(object, ...range))
      if (damaged.length > 0 && local) await this.repair(segment, local.path)
      if (this.stored.get(segment) !== object) return true
      if (damaged.length === 0) {
        if (object.isUnverified && !local) this.#retry(new Set([segment]))
        object.isUnverified = false
        this.table!.set(object)
        this.confirmedMs.set(object, timers.nowMs())
        journal.touched()
      } else if (local) this.drop(object)
      const lost = local
        ? []
        : damaged.filter((num) => chunks.get(num)?.seg === segment && chunks.identity(num)!.isNeeded)
      for (const num of lost) chunks.bad.add(num)
      return lost.length === 0
    } catch (error) {
      if (this.stored.get(segment) === object) throw error
      return true
    } finally {
      local?.release()
    }
  }

  async write(object: SegmentObject): Promise<void> {
    this.table!.set(object)
    this.#p.journal.touched()
    await this.#p.journal.durable()
  }

  /** Marks an object for removal. The index stops referring to it with the next durable transaction. */
  drop(object: SegmentObject): void {
    const dropped: SegmentObject = { ...object, state: 'dropped' }
    if (this.stored.get(object.segment)?.name === object.name) this.stored.delete(object.segment)
    if (this.planned.get(object.segment)?.name === object.name) this.planned.delete(object.segment)
    this.dropped.set(object.name, dropped)
    this.unconfirmed.delete(object)
    this.table!.set(dropped)
    this.#p.journal.touched()
    this.remote?.blocks.forget(object.name, object.bytes)
  }

  removed(segment: number): void {
    this.lost.delete(segment)
    for (const object of [this.stored.get(segment), this.planned.get(segment)]) if (object) this.drop(object)
  }

  async remoteOf(segment: number): Promise<[RemoteSegments, SegmentObject]> {
    const object = this.stored.get(segment)
    if (!object || !this.remote) throw fail('EIO', `segment ${segment} no longer exists`)
    return [this.remote, object]
  }
}
