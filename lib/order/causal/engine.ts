/**
 * Causal order: every device applies its own ops at once, and merges those of
 * others where they belong.
 *
 * While a drive has a single device, its own order is the order and nothing is
 * ever revised. From `share` on each applied entry is kept with its undo records
 * until it is final. Entries of others are applied in one synchronous slice:
 * the later ops that depend on them are undone and applied again, own ones
 * too; the tree is exact before and after.
 *
 * Invariants: the tree is base, then `timeline.tail` in order, then the ops of
 * the open batch; an entry is applied only when all of its context is.
 */
import type { ContentOp, CreateOp, LinkOp, LocalChunk, Op } from '../../log/ops.js'
import { INO_HIGH } from '../../log/ops.js'
import { originOf } from '../../log/origin.js'
import { type PlacedEntry, UnstableEntries } from './unstable-entries.js'
import { faultOf } from '../../log/ranges.js'
import { decodeVector, encodeVector, type Vector } from '../../log/version-vector.js'
import { ChangeSet } from '../../tree/changes.js'
import { NEVER_LINKED } from '../../tree/inode.js'
import { closeWithoutFolder, formerPlace, opsIntroducing } from '../../tree/introduce.js'
import type { Outcome } from '../../tree/tree.js'
import { undo } from '../../tree/undo.js'
import { UndoRecorder, type UndoRecord } from '../../tree/undo-record.js'
import type { ChunkRef } from '../../log/ops.js'
import type { Arrived, Closed, DriveEngine, EngineHost, LocalOps } from '../engine.js'
import type { PlacedLogs, Places } from './places.js'
import type { Position } from '../../tree/merge-order.js'
import { footprintOf, type Footprint } from './footprints.js'
import { PlacedRecords } from './placed-records.js'
import { firstWith, stable, stableHeight, type StabilityParts } from './stability.js'
import { TailOps } from './tail-ops.js'
import { TailSearch } from './tail-search.js'
import { compare, Timeline } from './timeline.js'
import { EntryApplier, recording } from './entry-applier.js'

export class CausalEngine implements DriveEngine, LocalOps {
  readonly name: string
  readonly search: TailSearch
  readonly #host: EngineHost
  readonly #placed: UnstableEntries
  readonly #places: Places | undefined
  readonly timeline: Timeline
  #shared: boolean
  /** Records of the open batch's ops. */
  #batch: UndoRecord[] = []
  /** And the ops. */
  #batchOps: Op[] = []
  #batchFirst = 0
  #batchFootprints: Footprint[] = []
  #batchPosition: Position | undefined
  readonly #applier: EntryApplier
  readonly #kept: PlacedRecords
  readonly #tailOps: TailOps
  /** Set while nothing may be written, since part of our own log is on its way back: what programs want meanwhile. */
  #waiting: { op: Op; done: (outcome: Outcome) => void }[] | null = null
  /** Entries of others with ops since our last; those of an earlier session since the beginning of this one. */
  #owed = 0
  #owedSinceMs = 0
  /**
   * The entries at the start of the tail that are final, but still have their undo records. Concurrent entries become final
   * together, however many they are, and are then worked off in slices. No entry is merged meanwhile.
   */
  #settling = 0
  /** Last entry applied of each incarnation. */
  readonly #applied: Vector = new Map()
  /** What the last entry of each incarnation had seen. */
  readonly #seen = new Map<number, Vector>()

  /** `makePlaces`: where entries do not stand by their keys alone; `name`: what the order is called then. */
  constructor(host: EngineHost, name = 'causal', makePlaces?: (logs: PlacedLogs) => Places) {
    this.name = name
    this.#host = host
    this.#placed = new UnstableEntries(host.db)
    this.#kept = new PlacedRecords(this.#placed, (inc, seq) => host.ops(inc, seq))
    this.#shared = host.getMeta('shared') === 1
    this.timeline = new Timeline((host.getMeta('base_key') as number | undefined) ?? 0)
    this.#tailOps = new TailOps(this.timeline, this.#kept)
    host.tree.shared = this.#shared
    this.#places = makePlaces?.({
      contextOf: (inc, seq) => this.contextAt(inc, seq),
      firstOp: (inc, seq) => this.timeline.find(inc, seq)!.first,
      applied: (inc) => this.applied(inc),
    })
    this.#applier = new EntryApplier(host, { timeline: this.timeline, kept: this.#kept, tailOps: this.#tailOps, places: this.#places })
    this.search = new TailSearch(this.timeline, this.#applier.index)
    if (this.#shared) this.reload()
    host.applier.order.bind({
      recordOf: (op) => this.#recordOf(op),
      openOp: (id) => this.#batchOps[id - host.incarnation * INO_HIGH - this.#batchFirst],
      originOf: (op) => originOf(this.#tailOps.opOf(op) ?? host.applier.order.to.openOp(op), op, host.incarnationId(Math.floor(op / INO_HIGH))),
      compare: (a, b) => this.timeline.compareOps(a, b),
      isReordered: makePlaces !== undefined,
      unsettled: this.#tailOps,
    })
  }

  get isShared(): boolean { return this.#shared }
  readonly rules = { namesBindInodes: true, mergesContent: true, keepsWriteOrder: false }
  readonly ownLog: LocalOps = this
  readonly answersSoon = true
  readonly defersUpkeep = false
  get revision(): number { return this.#applier.revision }
  get redone(): number { return this.#applier.redone }
  set appliesInPlace(isOn: boolean) { this.#applier.appliesInPlace = isOn }

  /** An entry of another device may come before what is applied. */
  get revises(): boolean { return this.#shared }

  /** An op has its outcome at once; merging never takes that back. */
  settled(): undefined { return undefined }

  /** Reads the order from the tables: at open, and after a snapshot was taken in. */
  reload(): void {
    const placed = this.#placed
    this.#shared = true
    this.#host.tree.shared = true
    this.timeline.baseKey = (this.#host.getMeta('base_key') as number | undefined) ?? 0
    for (const s of placed.allSeen()) {
      this.timeline.setFinalOps(s.inc, s.finalOp)
      this.#seen.set(s.inc, decodeVector(s.context))
      this.#applied.set(s.inc, this.#host.head(s.inc))
    }
    this.timeline.fill(this.#inPlace(placed.all()))
    const final = this.#host.getMeta('settling_to') as Buffer | undefined
    const finalSeqs = final && decodeVector(final)
    this.#settling = this.timeline.tail.findLastIndex((e) => e.seq <= (finalSeqs?.get(e.inc) ?? 0)) + 1
    this.#owed = this.#unstated()
    this.#kept.clear()
    this.#tailOps.clear()
    this.#applier.horizons.reset()
    this.#applier.index.clear()
  }

  /** `entries`, in order of their keys, where they stand. */
  #inPlace(entries: PlacedEntry[]): PlacedEntry[] {
    const places = this.#places
    if (!places) return entries
    places.reload()
    for (const e of entries) e.height = places.heightOf(e.inc, e.seq)
    return entries.sort(compare)
  }

  /**
   * Others take part from now on. What there is so far is the base of the order:
   * whoever joins begins with it. `nextOp`: counter of the next op of our own.
   */
  share(nowMs: number, nextOp: number): void {
    if (this.#shared) return
    const { incarnation } = this.#host
    this.#shared = true
    this.#host.tree.shared = true
    this.timeline.baseKey = Math.max(1, Math.floor(nowMs))
    this.#host.setMeta('shared', 1)
    this.#host.setMeta('base_key', this.timeline.baseKey)
    this.timeline.setFinalOps(incarnation, nextOp)
    this.#applied.set(incarnation, this.#host.head(incarnation))
    this.#seen.set(incarnation, new Map())
    this.#placed.setSeen(incarnation, nextOp, encodeVector(new Map()))
  }

  /** Takes back what is in the open batch; what is submitted from here on waits for `goOn`. */
  hold(): void {
    this.#waiting = []
    this.#host.applier.notes.forget()
    this.#host.tree.rows.pairs.takeBack(this.#host.incarnation * INO_HIGH + this.#batchFirst, this.#batch.length)
    for (let i = this.#batch.length - 1; i >= 0; i--) undo(this.#host.tree.rows, this.#batch[i]!)
    this.#batch = []
    this.#batchOps = []
    this.#batchFootprints = []
  }

  /** Ends `hold`; `submit` is called for each op in the order in which they came. */
  goOn(submit: (op: Op) => Outcome): void {
    const waiting = this.#waiting ?? []
    this.#waiting = null
    for (const { op, done } of waiting) done(submit(op))
  }

  /** This device begins a log of its own upon what it has taken in; nothing of it is known to others. */
  begin(inc: number, nextOp = 1): void {
    this.timeline.setFinalOps(inc, nextOp)
    this.#applied.set(inc, this.#host.head(inc))
    this.#seen.set(inc, new Map())
    this.#placed.setSeen(inc, nextOp, encodeVector(new Map()))
  }

  /** What is submitted waits. */
  get isHeld(): boolean { return this.#waiting !== null }

  /** So many ops do. */
  get waiting(): number { return this.#waiting?.length ?? 0 }

  waitingOps(): Op[] { return this.#waiting?.map(({ op }) => op) ?? [] }

  /** At once, unless held: then when that is over. */
  submit(op: Op): Outcome | Promise<Outcome> {
    if (this.#waiting) return new Promise((done) => this.#waiting!.push({ op, done }))
    return this.#guarded(() => this.submitNow(op))
  }

  /** An exception may leave an op half applied, and that state must not be committed. */
  #guarded(change: () => Outcome): Outcome {
    try {
      return change()
    } catch (error) {
      this.#host.failed?.(error)
      throw error
    }
  }

  submitNow(op: Op): Outcome {
    // What could not be read back must not be in the tree either.
    const fault = faultOf(op)
    if (fault) return fault
    const id = this.#host.newId()
    if (!this.#shared) {
      const outcome = this.#alone(op, id, () => this.#host.applier.apply(op, id, this.#chunk))
      if (outcome === '') this.#host.log(op)
      return outcome
    }
    if (this.#revivesTooLate(op)) return this.#createAgain(op) || (op.type === 'link' ? '' : this.submitNow(op))
    this.#host.applier.notes.add(op, id)
    this.#host.applier.notes.addRules(op)
    const recorder = new UndoRecorder()
    const outcome = recording(this.#host.tree.rows, recorder, () => this.#host.applier.apply(op, id, this.#chunk, this.#position))
    this.#host.applier.notes.complete(op, id, recorder.images)
    if (outcome === '') {
      this.#keep(op, id, recorder)
      for (const follower of this.#host.applier.notes.followers(op)) this.submitNow(follower)
    } else if (recorder.images.length > 0) throw new Error(`invariant: a refused ${op.type} has changed rows`)
    return outcome
  }

  submitMerged(op: Op): Outcome {
    return this.#waiting ? 'EBUSY' : this.#guarded(() => (this.#revivesTooLate(op) ? this.submitNow(op) : this.#merge(op)))
  }

  #merge(op: Op): Outcome {
    const { applier, tree } = this.#host
    const id = this.#host.newId()
    applier.notes.addRules(op)
    const recorder = new UndoRecorder()
    const outcome = recording(tree.rows, recorder, () => applier.merge(op, id, this.#chunk, this.#position))
    if (outcome === '') this.#keep(op, id, recorder)
    else undo(tree.rows, recorder.images)
    return outcome
  }

  /** The position of the open batch. */
  get #position(): Position {
    if (this.#batch.length === 0) this.#batchPosition = undefined
    return this.#batchPosition ??= this.#applier.horizons.positionOf(this.#applied)
  }

  /** Whether the op restores a file that other devices may have freed, because this one has acknowledged its removal. */
  #revivesTooLate(op: Op): op is LinkOp | ContentOp {
    const { applier, tree } = this.#host
    const removal = applier.notes.removalBefore(op)
    if (removal === 0 || (op.type === 'link' && !tree.rows.conflicts.has(op.ino))) return false
    const entry = this.timeline.findOp(removal)
    if (!entry) return this.isFinal(removal)
    // Before the first entry of a log, the device's former log may have acknowledged it.
    const stated = this.stated()
    return stated.size === 0 || entry.seq <= (stated.get(entry.inc) ?? 0)
  }

  /** Sends such a file whole. */
  #createAgain(op: LinkOp | ContentOp): Outcome {
    const { tree } = this.#host
    const inode = tree.get(op.ino)!
    const { parent, name } = op.type === 'link' ? op : formerPlace(tree, inode)
    if (!tree.get(parent)?.nlink) return 'ENOENT'
    const outcome = this.#create(() => (op.type === 'link' ? '' : closeWithoutFolder(tree, inode)), () => opsIntroducing(tree, inode, parent, name, this.#host.newId()))
    if (op.type === 'content') op.base = inode.version
    return outcome
  }

  /** Replaces a file without a name by the one that `ops` create, so that this device has the same rows as the others. `check` is undone. */
  #create(check: () => Outcome, ops: () => Iterable<Op>): Outcome {
    const { tree } = this.#host
    const recorder = new UndoRecorder()
    let all: Op[] = []
    const outcome = recording(tree.rows, recorder, () => check() || ((all = [...ops()]), ''))
    undo(tree.rows, recorder.images)
    if (outcome !== '') return outcome
    const create = all[0] as CreateOp
    const inode = tree.get(create.ino)!
    const { atime, atimeNs, mtime, mtimeNs } = inode
    if (tree.isPutAway(inode)) create.basis = { isCopy: true }
    // The pin keeps the object, which callers and open files refer to.
    inode.pins++
    if (inode.flags & NEVER_LINKED) tree.reap(inode.ino)
    for (const op of all) {
      if (op.type === 'content') op.base = inode.version
      if (this.#merge(op) !== '') throw new Error(`invariant: a ${op.type} of a new file was refused`)
    }
    inode.pins--
    Object.assign(inode, { atime, atimeNs, mtime, mtimeNs })
    return ''
  }

  /**
   * Something that was local so far becomes known: `apply` makes it so in the
   * tree, and `ops`, for the log, says the same to others.
   */
  introduce(apply: (id: number) => Outcome, ops: () => Iterable<Op>): Outcome {
    if (this.#waiting) return 'EBUSY'
    if (this.#shared) return this.#guarded(() => this.#create(() => apply(this.#host.newId()), ops))
    const recorder = new UndoRecorder()
    const id = this.#host.newId()
    const records = this.#isKept()
    const outcome = records ? recording(this.#host.tree.rows, recorder, () => apply(id)) : apply(id)
    if (outcome !== '') return outcome
    let { images } = recorder
    for (const op of [...ops()]) {
      if (records) this.#host.history!.note(op, this.#host.newId(), images, this.#nowMs())
      this.#host.log(op)
      images = []
    }
    return ''
  }

  /** An op that nothing will take back: what it takes away is kept for a while, if that is wanted. */
  #alone(op: Op, id: number, apply: () => Outcome): Outcome {
    if (!this.#isKept()) return apply()
    const recorder = new UndoRecorder()
    const outcome = recording(this.#host.tree.rows, recorder, apply)
    if (outcome === '') this.#host.history!.note(op, id, recorder.images, this.#nowMs())
    return outcome
  }

  #isKept(): boolean { return this.#host.history?.isOn() ?? false }
  #nowMs(): number { return this.#host.nowMs?.() ?? 0 }

  /** Content for a file without a name, on a drive with one device: in the tree, and not in the log. */
  local(op: ContentOp, id: number): Outcome {
    const apply = () => this.#host.applier.apply(op, id, this.#chunk)
    const inode = this.#host.tree.get(op.ino)
    return this.#shared || !inode || inode.flags & NEVER_LINKED ? apply() : this.#alone(op, id, apply)
  }

  /** An op of our own that is in the log's batch again after a crash. */
  redo(op: Op, id: number): Outcome {
    const recorder = new UndoRecorder()
    const apply = () => this.#host.applier.apply(op, id, this.#chunk, this.#shared ? this.#position : undefined)
    const outcome = this.#shared ? recording(this.#host.tree.rows, recorder, apply) : this.#alone(op, id, apply)
    if (outcome === '' && this.#shared) this.#remember(op, id, recorder)
    return outcome
  }

  #keep(op: Op, id: number, recorder: UndoRecorder): void {
    if (this.#shared) this.#remember(op, id, recorder)
    this.#host.log(op)
  }

  #remember(op: Op, id: number, recorder: UndoRecorder): void {
    if (this.#batch.length === 0) this.#batchFirst = id % INO_HIGH
    this.#batch.push(recorder.images)
    this.#batchFootprints.push(footprintOf(op, recorder))
    this.#batchOps.push(op)
    this.#host.tree.rows.pairs.add(op, id)
  }

  readonly #chunk = (ref: ChunkRef): number => this.#host.chunkNumber(ref)

  // --- own entries --------------------------------------------------------

  /** What the entry to come has seen, as a difference to our entry before. */
  context(): [inc: number, seq: number][] {
    if (!this.#shared) return []
    const { incarnation } = this.#host
    const last = this.#seen.get(incarnation)
    const out: [number, number][] = []
    for (const [inc, seq] of this.#applied) if (inc !== incarnation && seq > (last?.get(inc) ?? 0)) out.push([inc, seq])
    return out
  }

  /** The batch has become an entry; within its transaction. */
  closed(e: Closed): void {
    if (!this.#shared) return
    const { incarnation: inc } = this.#host
    const placed = this.#placed
    if (this.#batch.length !== e.count) throw new Error(`invariant: ${e.count} ops in the entry and ${this.#batch.length} undo records`)
    const context: Vector = new Map(this.#applied)
    context.set(inc, e.seq - 1)
    const entry: PlacedEntry = { key: this.timeline.keyOf(e.clockMs, context), id: this.#host.incarnationId(inc), inc, seq: e.seq, first: e.first, count: e.count }
    placed.setSeen(inc, this.timeline.finalOps(inc), encodeVector(context))
    this.timeline.insert(entry)
    if (this.timeline.tail[this.timeline.tail.length - 1] !== entry) throw new Error('invariant: a local entry is not the last in the timeline')
    this.#applied.set(inc, e.seq)
    this.#seen.set(inc, context)
    // Small content is in the index now, and would take many times the room of all else that is kept of an op.
    for (const op of this.#batchOps) if (op.type === 'content') for (const chunk of op.chunks as LocalChunk[]) chunk.data = undefined
    this.#applier.settleIn(entry, this.#batchOps, context, { records: this.#batch, footprints: this.#batchFootprints })
    this.#tellAsides(inc, e.seq, this.#batchOps)
    this.#places?.took(inc, e.seq, this.#batchOps, context)
    this.#batch = []
    this.#batchOps = []
    this.#batchFootprints = []
    this.#owed = 0
  }

  /** Entries of others with ops that our last has not seen. */
  #unstated(): number {
    const { incarnation } = this.#host
    const seen = this.#seen.get(incarnation)
    return this.timeline.tail.filter((e) => e.inc !== incarnation && e.count > 0 && (seen?.get(e.inc) ?? 0) < e.seq).length
  }

  #tellAsides(inc: number, seq: number, ops: Op[]): void {
    const fencing = ops.filter((op) => op.type === 'aside')
    if (fencing.length > 0) this.#host.aside?.(inc, seq, fencing)
  }

  // --- entries of others --------------------------------------------------

  /** Whether others wait to hear what we have: since `sinceMs`, or for `entries` of theirs. */
  owesStatement(entries: number, sinceMs: number): boolean {
    return this.#owed >= entries || (this.#owed > 0 && this.#owedSinceMs <= sinceMs)
  }

  /** Last entry of an incarnation that keeps its place for good. */
  finalSeq(inc: number): number {
    const e = this.timeline.first(inc)
    return e ? e.seq - 1 : this.applied(inc)
  }

  /** Counter of the op that the next entry of an incarnation begins with. */
  nextOp(inc: number): number {
    const e = this.timeline.find(inc, this.applied(inc))
    return e ? e.first + e.count : this.timeline.finalOps(inc)
  }

  /** Of each log, the last entry that is applied. */
  has(): Vector { return new Map(this.#applied) }

  /** Of each log, the last entry that keeps its place for good. */
  final(): Vector {
    const final: Vector = new Map()
    for (const inc of this.#applied.keys()) final.set(inc, this.finalSeq(inc))
    for (const e of this.timeline.tail.slice(0, this.#settling)) final.set(e.inc, e.seq)
    return final
  }

  get isSettling(): boolean { return this.#settling > 0 }

  /** What our own last entry says that is here, itself among it; empty before the first. */
  stated(): Vector {
    const { incarnation } = this.#host
    const seq = this.applied(incarnation)
    return seq > 0 ? new Map(this.#seen.get(incarnation)).set(incarnation, seq) : new Map()
  }

  /** What the last entry of an incarnation had seen. */
  seen(inc: number): ReadonlyMap<number, number> | undefined { return this.#seen.get(inc) }

  /** How long the end of the order is that is not final: from the last final entry to the last one, by their keys, milliseconds. */
  get unsettledMs(): number {
    const last = this.timeline.tail[this.timeline.tail.length - 1]
    return last ? last.key - this.timeline.baseKey : 0
  }

  get firstUnsettled(): { inc: number; seq: number } | undefined { return this.timeline.tail.find(({ count }) => count > 0) }

  /** Last entry of an incarnation that is applied. */
  applied(inc: number): number { return this.#applied.get(inc) ?? 0 }

  /**
   * Applies entries of others where they belong; in the order in which they may
   * be applied. Ends committed. Gives what has changed.
   */
  receive(batch: Arrived[], nowMs = 0): ChangeSet {
    if (!this.#shared) throw new Error('invariant: entries from other devices on a drive that is not shared')
    // Only our own batch: the entries themselves may be in the transaction already, and must not be committed before they are applied.
    if (this.#batch.length > 0) this.#host.commit()
    if (this.isSettling) this.settle([])
    const { tree } = this.#host
    const placed = this.#placed
    const { rows } = tree
    const news = new Map<PlacedEntry, { ops: Op[]; context: Vector }>()
    for (const a of batch) {
      const context = this.#contextOf(a)
      const entry: PlacedEntry = { key: this.timeline.keyOf(a.clockMs, context), id: this.#host.incarnationId(a.inc), inc: a.inc, seq: a.seq, first: a.first, count: a.ops.length }
      this.timeline.insert(entry)
      // Statements are not stated in turn, unless the ops after them could not become final otherwise.
      if ((entry.count > 0 || this.timeline.hasOpsAfter(entry)) && this.#owed++ === 0) this.#owedSinceMs = nowMs
      this.#applied.set(a.inc, a.seq)
      this.#seen.set(a.inc, context)
      placed.setSeen(a.inc, this.timeline.finalOps(a.inc), encodeVector(context))
      news.set(entry, { ops: a.ops, context })
      this.#tellAsides(a.inc, a.seq, a.ops)
    }
    const changes = new ChangeSet()
    rows.changes = changes
    try {
      this.#applier.place(news)
    } finally {
      rows.changes = null
    }
    this.#kept.flush()
    rows.clearLimbo()
    this.#host.commit()
    return changes
  }

  prepareFor(next: Arrived): boolean {
    const key = this.timeline.keyOf(next.clockMs, this.#contextOf(next))
    return this.search.prepare(this.timeline.after({ key, id: this.#host.incarnationId(next.inc) }))
  }

  #contextOf(next: Arrived): Vector {
    const context: Vector = new Map(this.#seen.get(next.inc) ?? [])
    for (const [inc, seq] of next.context) context.set(inc, Math.max(seq, context.get(inc) ?? 0))
    return next.seq > 1 ? context.set(next.inc, next.seq - 1) : context
  }

  #recordOf(op: number): UndoRecord | undefined {
    const inc = Math.floor(op / INO_HIGH)
    const counter = op % INO_HIGH
    const applying = this.#applier.recordBeingMade(inc, counter)
    if (applying) return applying
    if (inc === this.#host.incarnation && this.#batch.length > 0 && counter >= this.#batchFirst) return this.#batch[counter - this.#batchFirst]
    const e = this.timeline.findOp(op)
    return e && this.#kept.recordsOf(e)[counter - e.first]
  }

  // --- what is final ------------------------------------------------------

  /**
   * `members`: the incarnations of each device that may write. What all of them
   * have stated to have keeps its place: its undo records go. Gives the number of entries: those with the first `maxOps` ops or so.
   */
  settle(members: number[][], maxOps = Infinity): number {
    const { tail } = this.timeline
    const places = this.#places
    const parts: StabilityParts = { timeline: this.timeline, contextOf: (e) => this.#kept.contextOf(e), seen: (inc) => this.#seen.get(inc) }
    const limit = places && stableHeight(parts, places, members.map((incs) => this.#statedBy(incs)))
    const final = this.#settling || stable(parts, members, maxOps, limit)
    if (final === 0) return 0
    // A chain's entries become final with their blocks.
    const n = places ? final : firstWith(tail, final, maxOps)
    if (n < final && !this.isSettling) this.#host.setMeta('settling_to', encodeVector(new Map(tail.slice(0, final).map((e) => [e.inc, e.seq]))))
    this.#settling = final - n
    this.#applier.revision++
    const { tree, history } = this.#host
    const placed = this.#placed
    const { chunks } = tree.rows
    const graves = new Set<number>()
    // Of all that is not final yet it is known what was before.
    const isKept = history?.isOn(this.timeline.baseKey) ?? false
    for (const e of tail.slice(0, n)) {
      const records = this.#kept.recordsOf(e)
      for (const record of records) {
        for (const im of record) {
          if (im.t === 'extent' && im.old && !isKept) chunks.ref(im.old.chunk, -1)
          else if (im.t === 'run') tree.rows.appended.set(im.ino, im.op, null)
          else if (im.t === 'orphan' || im.t === 'inode') graves.add(im.ino)
        }
      }
      if (isKept && e.count > 0) this.#kept.opsOf(e).forEach((op, i) => history!.note(op, e.inc * INO_HIGH + e.first + i, records[i]!, e.key))
      placed.remove(e)
      this.#kept.letGo(e)
    }
    this.#applier.index.forget(tail.slice(0, n))
    this.#applier.horizons.reset()
    for (const e of this.timeline.settle(n)) placed.setSeen(e.inc, this.timeline.finalOps(e.inc), encodeVector(this.#seen.get(e.inc)!))
    if (!this.isSettling) this.#tailOps.settled()
    history?.flush()
    tree.rows.pairs.prune((op) => this.isFinal(op))
    this.#host.setMeta('base_key', this.timeline.baseKey)
    if (places) places.settle(Math.min(limit!, (tail[0]?.height ?? Infinity) - 1))
    for (const ino of graves) {
      if (this.mayReap(ino)) this.#host.gone(ino)
    }
    return n
  }

  /** What an entry had seen; empty if it is final. */
  contextAt(inc: number, seq: number): Vector {
    const e = this.timeline.find(inc, seq)
    return e ? this.#kept.contextOf(e) : new Map()
  }

  /** All that a device has stated to have, in whichever log. */
  #statedBy(incs: readonly number[]): Vector {
    const out: Vector = new Map()
    const raise = (inc: number, seq: number) => { if (seq > (out.get(inc) ?? 0)) out.set(inc, seq) }
    for (const inc of incs) {
      raise(inc, this.applied(inc))
      for (const [i, seq] of this.#seen.get(inc) ?? []) raise(i, seq)
    }
    return out
  }

  /** Whether the op keeps its place for good. */
  isFinal(op: number): boolean {
    return this.timeline.isFinal(op)
  }

  /** Of the entry at `index` of the tail: its ops, each with its id and record, and its key. Undefined: there is none. */
  unsettled(index: number): { key: number; ops: { op: Op; id: number; record: UndoRecord }[] } | undefined {
    const e = this.timeline.tail[index]
    if (!e) return undefined
    if (e.count === 0) return { key: e.key, ops: [] }
    const records = this.#kept.recordsOf(e)
    return { key: e.key, ops: this.#kept.opsOf(e).map((op, i) => ({ op, id: e.inc * INO_HIGH + e.first + i, record: records[i]! })) }
  }

  get unsettledEntries(): readonly { key: number; inc: number; first: number; count: number }[] { return this.timeline.tail }

  mayReap(ino: number): boolean {
    // A write to a removed file that is still open delays reaping until the write is final, too. Otherwise undoing it
    // would create an inode without a name that nobody removes.
    const { tree } = this.#host
    const grave = tree.rows.orphan(ino)
    if (!grave) return false
    const inode = tree.get(ino)
    if (!inode || inode.flags & NEVER_LINKED) return true
    if (this.#host.history?.holds(ino)) return false
    // What others never heard of.
    if (!this.#shared) return true
    return this.isFinal(grave.op) && this.isFinal(inode.version)
  }

  releaseCache(): void {
    this.#kept.clear()
    this.#applier.index.clear()
  }

  async close(): Promise<void> {}
}
