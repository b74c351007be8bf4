/** A tree and its order engine. Devices exchange encoded entries, and each has its own numbers for the logs. */
import { INO_HIGH, type ChunkRef, type InodeCodec, type Op } from '../../../lib/log/ops.js'
import type { Vector } from '../../../lib/log/version-vector.js'
import type { Noted } from '../../../lib/offline-work/notices.js'
import { Review } from '../../../lib/offline-work/review.js'
import type { CausalEngine } from '../../../lib/order/causal/engine.js'
import { stable, type StabilityParts } from '../../../lib/order/causal/stability.js'
import { widen, type Order } from '../../../lib/replica/concurrency.js'
import type { OpApplier } from '../../../lib/tree/apply.js'
import type { Tree } from '../../../lib/tree/tree.js'
import { Reader, Writer } from '../../../lib/util/codec.js'
import { pretendWrites } from '../device.js'
import { SaveFacts } from '../save-facts.js'
import { THIS_BUILD, type Build } from './build.js'
import { Store } from './store.js'

/** With the global numbers of logs, which are those of their devices. */
export interface Entry {
  log: number
  seq: number
  key: number
  clockMs: number
  first: number
  context: [log: number, seq: number][]
  ops: Buffer
}

/** Nothing here may affect the tree. */
export interface Traits {
  build?: Build
  /** The global number of each local one. */
  logs?: number[]
  /** It undoes later entries even for an unrelated one. */
  alwaysUndoes?: boolean
  /** It never frees a removed inode, as with a history. */
  keepsRemoved?: boolean
  /** All files have unflushed writes whenever it merges. */
  isWriting?: boolean
  /** It restarts before each merge. */
  restarts?: boolean
  /** It reviews offline work when a script says so. Unlike the other traits, this changes the tree, by further ops. */
  reviews?: boolean
}

export class Device {
  readonly id: number
  readonly store: Store
  readonly tree: Tree
  readonly applier: OpApplier
  readonly engine: CausalEngine
  /** In the order in which it has applied them. */
  readonly entries: Entry[] = []
  readonly saves = new SaveFacts()
  readonly notices: Noted[] = []
  clockMs = 0
  /** How far its clock is ahead of the others. */
  aheadMs = 0
  /** The file that a program has open, or 0. */
  handle = 0
  readonly #traits: Traits
  readonly #build: Build
  readonly #logs: number[]
  readonly #codec: InodeCodec
  readonly #batch = new Writer(512)
  /** The concurrent entries that it has not reviewed. */
  #window: Vector = new Map()
  /** A review that was interrupted after its first change. */
  #review: Review | undefined
  #first = 1
  #nextOp = 1
  #nextIno = 1

  constructor(id: number, traits: Traits) {
    const { build = THIS_BUILD, logs = [0, 1, 2, 3, 4] } = (this.#traits = traits)
    this.id = id
    this.#build = build
    this.#logs = logs
    this.#codec = { outgoing: (inc) => logs[inc], incoming: (log) => logs.indexOf(log) }
    const { db, rows, sealer } = (this.store = Store.of(build))
    const incarnationId = (inc: number) => Buffer.alloc(16, logs[inc])
    this.tree = new build.Tree({ rows, sealer, incarnationId })
    this.tree.makeRoot(0, 0, { sec: 1, nsec: 0 })
    // Releases up to 1.2 ask which marks the drive uses.
    this.applier = Reflect.construct(build.OpApplier, [this.tree, sealer, () => true]) as OpApplier
    const meta = new Map<string, unknown>()
    this.engine = new build.CausalEngine({
      tree: this.tree,
      applier: this.applier,
      db,
      incarnation: logs.indexOf(id),
      incarnationId,
      newId: () => this.nextId,
      log: (op) => {
        build.encodeOp(this.#batch, op, this.#codec)
        this.#nextOp++
      },
      commit: () => this.commit(),
      ops: (inc, seq) => this.opsOf(this.entries.find((e) => e.log === logs[inc] && e.seq === seq)!),
      head: (inc) => this.head(logs[inc]),
      chunkNumber: this.chunkNumber,
      getMeta: (key) => meta.get(key) as never,
      setMeta: (key, value) => meta.set(key, value),
      gone: (ino) => this.free(ino),
    })
    logs.forEach((log, inc) => rows.setAuthor(inc, `device ${log}`))
    this.engine.share(1, 1)
    this.engine.appliesInPlace = !traits.alwaysUndoes
  }

  get nextId(): number {
    return this.#logs.indexOf(this.id) * INO_HIGH + this.#nextOp
  }

  newIno(): number {
    return this.#logs.indexOf(this.id) * INO_HIGH + this.#nextIno++
  }

  readonly chunkNumber = (ref: ChunkRef): number =>
    this.store.chunks.findByHash(ref.h) || this.store.chunks.add({ ...ref, seg: 1, off: 64 })

  /** Frees a removed inode, unless something holds it. */
  free(ino: number): void {
    if (!this.#traits.keepsRemoved && ino !== this.handle && this.engine.mayReap(ino)) this.tree.reap(ino)
  }

  /** With `isForced`, it makes an entry even without ops, which acknowledges what the device has. */
  commit(isForced = false): void {
    const [first, count, { clockMs }] = [this.#first, this.#nextOp - this.#first, this]
    if (count === 0 && !isForced) return
    const context = this.engine.context().map(([inc, seq]): [number, number] => [this.#logs[inc], seq])
    const seq = this.head(this.id) + 1
    this.engine.closed({ seq, clockMs, first, count })
    const { key } = this.engine.timeline.tail.at(-1)!
    this.entries.push({ log: this.id, seq, key, clockMs, first, context, ops: this.#batch.take() })
    this.#batch.reset()
    this.#first = this.#nextOp
  }

  /** The entries that only the other device has, in an order in which they can be applied. */
  lacks(other: Device): Entry[] {
    other.commit()
    return other.entries.filter((entry) => !this.entries.includes(entry))
  }

  receive(entries: readonly Entry[]): void {
    const local = (log: number) => this.#logs.indexOf(log)
    if (this.#traits.restarts) this.restart()
    this.commit()
    this.entries.push(...entries)
    const restore = this.#traits.isWriting ? pretendWrites(this.store) : undefined
    this.engine.receive(
      entries.map((e) => ({
        ...e,
        inc: local(e.log),
        context: e.context.map(([log, seq]) => [local(log), seq]),
        ops: this.opsOf(e),
      })),
    )
    restore?.()
    if (this.#traits.reviews) for (const { log, seq } of entries) widen(this.#window, this.#order, local(log), seq)
  }

  /** Keeps offline work in its place, as a drive does after a merge. Returns whether that took any op. */
  review({ isInterrupted = false } = {}): boolean {
    if (this.#window.size === 0 && !this.#review) return false
    this.commit()
    const { tree, engine } = this
    const host = {
      tree,
      order: this.#order,
      now: () => ({ sec: Math.floor(this.clockMs / 1000), nsec: 0 }),
      newIno: () => this.newIno(),
      reserve: () => {},
      deviceOf: (log: number) => Buffer.alloc(32, this.tree.rows.author(log)),
      submit: (op: Op) => engine.submitNow(op),
      isBeingWritten: (ino: number) => ino === this.handle,
      knowsGit: true,
      versionOf: this.applier.versionOf.bind(this.applier),
      notice: (noted: Noted) => void this.notices.push(noted),
    }
    const before = this.#nextOp
    while (this.#review ?? this.#window.size > 0) {
      if (!this.#review) [this.#review, this.#window] = [new Review(host, this.#window), new Map<number, number>()]
      if (!this.#review.advance(() => isInterrupted && this.#nextOp > before)) break
      this.#review = undefined
    }
    this.commit()
    return this.#nextOp > before
  }

  get #order(): Order {
    const { engine, applier } = this
    return {
      timeline: engine.timeline,
      unsettled: applier.order.to.unsettled,
      contextAt: (inc, seq) => engine.contextAt(inc, seq),
    }
  }

  /** Each legal way to finalize further ops now, from the fewest to the most. */
  waysToFinalize(devices: readonly Device[]): (() => void)[] {
    if (this.#window.size > 0) return []
    const { engine } = this
    const { timeline } = engine
    const members = devices.map(({ id }) => [this.#logs.indexOf(id)])
    const parts: StabilityParts = {
      timeline,
      contextOf: (e) => engine.contextAt(e.inc, e.seq),
      seen: (inc) => engine.seen(inc),
    }
    const most = timeline.tail.slice(0, stable(parts, members, Infinity))
    const last = most.findLastIndex(({ count }) => count > 0)
    let sum = 0
    return most.flatMap(({ count }, i) => {
      const ops = i === last ? Infinity : (sum += count)
      const isLegal = i === last || (count > 0 && stable(parts, members, ops) === i + 1)
      return isLegal ? [() => void engine.settle(members, ops)] : []
    })
  }

  /** Empties all caches. */
  restart(): void {
    this.commit()
    this.store.rows.flush()
    this.store.rows.reload()
    this.engine.reload()
    if (this.#traits.reviews)
      for (const { inc, seq } of this.engine.timeline.tail) widen(this.#window, this.#order, inc, seq)
  }

  dump(): string[] {
    return this.store.dump(this.#logs)
  }

  /** An inode's number as all devices know it. */
  globalId(ino: number): string {
    return `${this.#logs[Math.floor(ino / INO_HIGH)]}.${ino % INO_HIGH}`
  }

  /** The number of entries of a log that this device has. */
  head(log: number): number {
    return this.entries.findLast((entry) => entry.log === log)?.seq ?? 0
  }

  opsOf(entry: Entry): Op[] {
    const ops: Op[] = []
    for (const reader = new Reader(entry.ops); reader.left > 0;) ops.push(this.#build.decodeOp(reader, this.#codec))
    return ops
  }
}
