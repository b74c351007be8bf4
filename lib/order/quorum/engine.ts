/**
 * Strong order: a quorum assigns each call its place, and every device applies all calls in that order. Nothing is
 * merged or undone. An op that is invalid at its place is refused in the same way on every device.
 *
 * All devices follow one log. Each builds the entries from the calls (services/shared-log.ts), or gets them from other
 * devices. So the tree is the result of applying that log to the drive's initial tree.
 *
 * The leftovers of a refused op, unnamed inodes and chunk numbers are local to this device. No outcome on another
 * device depends on them.
 */
import type { Epochs } from '../../keys/epochs.js'
import type { ChunkRef, ContentOp, CreateOp, LocalChunk, LockOp, Op } from '../../log/ops.js'
import { INO_HIGH } from '../../log/ops.js'
import { faultOf } from '../../log/ranges.js'
import type { Vector } from '../../log/version-vector.js'
import { CALL_CONTENT_BYTES } from '../../limits.js'
import { ELSEWHERE } from '../../store/chunk-table.js'
import type { Statement } from '../../store/index/database.js'
import { ChangeSet } from '../../tree/changes.js'
import { NEVER_LINKED, ROOT_INO } from '../../tree/inode.js'
import { isReservedXattr } from '../../tree/settings.js'
import { TEMPORARY } from '../../tree/system-folder.js'
import type { Outcome } from '../../tree/tree.js'
import { UndoRecorder } from '../../tree/undo-record.js'
import { Alarm } from '../../util/alarm.js'
import { MAX_INT, Reader, Writer } from '../../util/codec.js'
import type { Arrived, CallHost, DriveEngine, EngineHost } from '../engine.js'
import { AttributesAhead, MAX_AHEAD, type AttributeOp } from './attributes-ahead.js'
import { LockTable, type Lock } from './lock-table.js'
import type { CallKeys } from './call-keys.js'
import { encodeCall, type CallChunk } from './call.js'
import { QUORUM_LOG } from './identity.js'
import { epochCheck, isKeyChange, logEpochIn, type LogEpoch } from './log-epoch.js'
import { Proposer } from './proposer.js'
import type { Sequencer } from './sequencer.js'
import { StagedLinks } from './staged-links.js'
import { SubmissionOrder } from './submission-order.js'
import { UndecidedChunks } from './undecided-chunks.js'
import { Port } from '../../util/port.js'
import { Signal } from '../../util/signal.js'

/** Replaces the number of the last call of a session that has ended. Older versions store a larger one. */
const ENDED = MAX_INT
/** How long an unlock is delayed. A program that locks again right away does so within this time. */
const LET_GO_MS = 1
/** Counted for each chunk in a call, so that thousands of tiny ones cannot make it too large. */
const CHUNK_OVERHEAD_BYTES = 64
/** The index key for the locks of all devices. */
const LOCKS = 'locks'
/**
 * A call of a former session may arrive this long after the device has caught up. The data that it refers to is kept
 * until then.
 */
const LATE_CALL_MS = 60_000

/** See DriveEngine.defersUpkeep. */
export interface UpkeepPolicy {
  isDeferred(): boolean
}

export class QuorumEngine implements DriveEngine {
  readonly name: string
  readonly rules = { namesBindInodes: false, mergesContent: false, keepsWriteOrder: true }
  readonly ownLog = undefined
  readonly isShared = true
  readonly revises = false
  /** The outcome of a submitted op is asynchronous. */
  readonly isHeld = true
  readonly revision = 0
  readonly redone = 0
  readonly unsettledMs = 0
  readonly proposer: Proposer
  readonly submissions: SubmissionOrder
  readonly stagedLinks: StagedLinks
  readonly upkeep = new Port<UpkeepPolicy>({ isDeferred: () => false })
  readonly #host: EngineHost
  readonly #calls: CallHost
  readonly #undecided: UndecidedChunks
  readonly #ahead = new AttributesAhead()
  readonly #setSeen: Statement
  /**
   * For each session: its last applied call, and the total number of ops in its calls. For the shared log: the counter
   * of its next op.
   */
  readonly #counted = new Map<number, { last: number; ops: number }>()
  /** The keys of `#counted` whose rows are out of date. The place and the locks are written together with them. */
  readonly #unwritten = new Set<number>()
  /** The place of the last call that is applied. */
  #place: number
  #logEpoch: LogEpoch
  /** Set by `connect`. */
  #callKeys: CallKeys | undefined
  /** The session of this device, once it has begun. */
  #session = -1
  #isFounding = false
  /** Files that are about to get their first name. */
  readonly #introduced = new Set<number>()
  /** Whether the unnamed inodes of former sessions may be deleted. */
  #mayReapFormer = false
  readonly #reaping: Alarm
  readonly #locks: LockTable
  /** Set if the calls being applied have ended this session: the files that it had locked. */
  #lost: number[] | null = null
  /** Emitted when a lock request of this device is granted. */
  readonly lockGranted = new Signal<[ask: number]>()
  /** Emitted when this device's session has ended, with the files whose locks it lost. */
  readonly sessionEnded = new Signal<[inos: number[]]>()
  /** Emitted when calls of this device's session have been applied, with the number of its ops so far. */
  readonly sessionGrew = new Signal<[ops: number]>()
  /** Emitted when dfs on another device has replaced the last name of a file, as a restore or an upload does. */
  readonly fileReplaced = new Signal<[ino: number]>()
  /** The number of this device's calls that have come back from the quorum. */
  answered = 0
  /** The number of entries applied since the last `settle`. */
  #fresh = 0

  /** `name` is shown in the status. */
  constructor(host: EngineHost, name: string) {
    this.#host = host
    this.name = name
    this.#setSeen = host.db.sql.prepare('INSERT OR REPLACE INTO seen VALUES (?,?,?)')
    if (host.getMeta('shared') !== 1) {
      host.setMeta('shared', 1)
      host.setMeta('base_key', 0)
    }
    this.#place = host.getMeta('base_key')!
    const seen = host.db.sql.prepare('SELECT inc, final_op, context FROM seen').raw(true)
    for (const [inc, last, ops] of seen.all() as [number, number, Buffer][]) {
      this.#counted.set(inc, { last: Math.min(last, ENDED), ops: new Reader(ops).uint() })
    }
    this.#locks = new LockTable(host.getMeta(LOCKS))
    this.#locks.granted.on((session, ask) => {
      if (session === this.#session) this.lockGranted.emit(ask)
    })
    this.#locks.waiterAdded.on(() => this.proposer.hurry())
    const { tree } = host
    this.#logEpoch = logEpochIn(tree)
    tree.rows.flushing.on(() => this.#writeCounts())
    const calls = (this.#calls = host.calls!)
    this.#reaping = new Alarm(calls.timers)
    this.#undecided = new UndecidedChunks({
      tree,
      chunkNumber: (chunk) => host.chunkNumber(chunk),
      newIno: () => {
        this.beginSession()
        return calls.newIno()
      },
    })
    this.proposer = new Proposer({
      timers: calls.timers,
      begin: () => {
        const session = host.incarnationId(this.beginSession())
        const table = {
          incarnationId: (inc: number) => host.incarnationId(inc),
          index: (id: Buffer) => calls.index(id),
        }
        return {
          introduction: { type: 'author', name: Buffer.from(calls.deviceName()) },
          seal: (number, ops, chunks) => {
            const call = { session, number, device: calls.device, clockMs: host.nowMs?.() ?? 0, ops, chunks }
            return this.#callKeys!.call(call, encodeCall(call, table))
          },
        }
      },
    })
    this.submissions = new SubmissionOrder(this.proposer, calls)
    this.stagedLinks = new StagedLinks({
      timers: calls.timers,
      propose: (ops, isPatient) => this.#propose(ops, isPatient),
      isTaken: (parent, name) => this.#inoAt(parent, name) !== 0,
    })
  }

  // --- the quorum -----------------------------------------------------------

  /** The place of the last call that is applied here. */
  get place(): number {
    return this.#place
  }

  /** The epoch that seals the next call. */
  get logEpoch(): LogEpoch {
    return this.#logEpoch
  }

  entryCheck(epochs: Epochs): (sealed: Buffer, ops: Op[]) => boolean {
    return epochCheck(epochs, this.#logEpoch)
  }

  get waiting(): number {
    return this.proposer.waiting
  }

  get answersSoon(): boolean {
    return this.proposer.isUp
  }

  get isRefusing(): boolean {
    return this.proposer.isRefusing
  }

  get defersUpkeep(): boolean {
    return this.upkeep.to.isDeferred()
  }

  /** Starts sending changes to the quorum. See Proposer.connect. */
  connect(sequencer: Sequencer, callKeys: CallKeys, maySend: () => boolean): void {
    this.#callKeys = callKeys
    this.proposer.connect(sequencer, maySend)
  }

  /** Called when all calls that were decided while this device was offline are applied. */
  caughtUp(): void {
    this.proposer.changed(true)
    if (this.#mayReapFormer || this.#reaping.isSet) return
    this.#reaping.after(LATE_CALL_MS, () => {
      this.#mayReapFormer = true
      for (const ino of this.#host.tree.rows.orphans()) this.#host.gone(ino)
    })
  }

  /**
   * Builds the drive's initial state. No call describes it: other devices get it with the metadata. The drive's calls
   * come after `place`.
   */
  found(place: number, make: () => void): void {
    this.#isFounding = true
    try {
      make()
    } finally {
      this.#isFounding = false
    }
    this.#place = place
    this.#host.setMeta('base_key', place)
  }

  /** Whether a newly decided call is the next one of its session, and so takes effect. */
  isNext(session: number, number: number): boolean {
    return number === (this.#counted.get(session)?.last ?? 0) + 1
  }

  /** Whether a call is the last one of its session that took effect. */
  isLast(session: number, number: number): boolean {
    const last = this.#counted.get(session)?.last
    return last === number || last === ENDED
  }

  /** Called when a new era begins. Calls in flight will not take effect, so their ops are resent in a new session. */
  eraBegan(): void {
    if (this.proposer.hasSent) this.#renew(this.lockedFiles())
  }

  /** Returns the session's local index. The session begins on first use, with the first change. */
  beginSession(): number {
    return this.#session < 0 ? (this.#session = this.#calls.beginSession()) : this.#session
  }

  // --- locks ----------------------------------------------------------------

  /** Id of this device's session, in hex. */
  get sessionId(): string {
    return this.#host.incarnationId(this.beginSession()).toString('hex')
  }

  /** Files on which this session has locks. */
  lockedFiles(): number[] {
    return this.#session < 0 ? [] : this.#locks.heldBy(this.#session)
  }

  /** Other sessions that have locks or wait for them, in hex. */
  othersWithLocks(): string[] {
    return [...this.#locks.sessions()]
      .filter((s) => s !== this.#session)
      .map((s) => this.#host.incarnationId(s).toString('hex'))
  }

  isLocked(ino: number): boolean {
    return this.#locks.isLocked(ino)
  }

  /** Returns a lock that conflicts with one that this device wants. */
  lockAgainst(lock: Omit<Lock, 'session'> & { ino: number }): (Lock & { isHere: boolean }) | undefined {
    const found = this.#locks.conflict(lock.ino, { ...lock, session: this.beginSession() })
    return found && { ...found, isHere: found.session === this.#session }
  }

  /**
   * Resolves with '' if the lock is granted (see `lockGranted`), queued or released, and otherwise with an error code.
   */
  submitLock(op: LockOp): Promise<Outcome> {
    const isAnswered = op.mode === 'none' || op.mode === 'withdraw'
    const submit = () => {
      const done = this.proposer.submit([op], [], isAnswered)
      // Delay an unlock so that it shares a call with the program's next change, unless the lock has a waiter.
      if (op.mode !== 'none' || this.#locks.isWaitedFor(op.ino)) this.proposer.hurry()
      else this.#calls.timers.after(LET_GO_MS, () => this.proposer.hurry())
      return done
    }
    // Wait without a timeout: a later request of the same program must not overtake this one.
    return this.submissions.afterWritten(true, () => this.submissions.inTurn([op], undefined, submit))
  }

  /** Ends the session `id` (hex), by default this device's own. */
  endSession(id = this.sessionId): Promise<Outcome> {
    const session = this.#calls.index(Buffer.from(id, 'hex'))
    const done = this.proposer.submit([{ type: 'end', session }], [], true).then(([outcome]) => outcome)
    this.proposer.hurry()
    return done
  }

  #end(session: number): Outcome {
    if (this.#counted.get(session)?.last === ENDED) return 'ENOENT'
    const inos = this.#locks.end(session)
    this.#count(session, ENDED, this.#counted.get(session)?.ops ?? 0)
    if (session === this.#session) this.#lost = inos
    return ''
  }

  // --- ops of this device ---------------------------------------------------

  submit(op: Op): Outcome | Promise<Outcome> {
    const fault = faultOf(op)
    if (fault) return fault
    if (this.#isFounding) return this.#host.applier.apply(op, 0, this.#chunk)
    const sending = 'ino' in op && this.stagedLinks.sending(op.ino)
    if (sending) return sending.then(() => this.submit(op))
    if (this.#isLocal(op)) {
      this.#calls.touched()
      return this.#host.applier.apply(op, this.#host.newId(), this.#chunk)
    }
    if (op.type === 'setattr' || op.type === 'xattr') return this.#setAhead(op)
    if (op.type === 'content') return this.#propose([op])
    return this.submissions.afterWritten(
      false,
      () => (op.type === 'link' && this.stagedLinks.link(op.ino, op)) || this.#propose([op]),
    )
  }

  /** The program need not wait. It sees the attributes at once, and other devices see them before its next change. */
  #setAhead(op: AttributeOp): Outcome | Promise<Outcome> {
    const inode = this.#host.tree.get(op.ino)
    if (!inode) return 'ENOENT'
    // A caller that changes a setting needs to know that it has taken effect.
    const isSetting = op.type === 'xattr' && (op.ino === ROOT_INO || isReservedXattr(op.name))
    if (isSetting) return this.submissions.afterWritten(false, () => this.#propose([op]))
    if (this.proposer.isRefusing) return 'EROFS'
    this.#ahead.add(inode, op)
    const done = this.submissions
      .afterWritten(true, () => this.#propose([op], true))
      .then((outcome) => {
        // It was not applied, and never will be.
        if (this.#ahead.has(op)) {
          this.#ahead.lower()
          this.#ahead.end(op)
          this.#ahead.raise()
        }
        return outcome
      })
    return this.#ahead.size < MAX_AHEAD ? '' : done
  }

  async #propose(ops: Op[], isAnswered = false): Promise<Outcome> {
    const chunks: CallChunk[] = []
    let room = CALL_CONTENT_BYTES
    for (const chunk of ops.flatMap((op) => (op.type === 'content' ? (op.chunks as LocalChunk[]) : []))) {
      // Include small chunks even if they are known: other devices may have dropped them, or never had them.
      const data =
        chunk.data ??
        (chunk.num > 0 && chunk.len <= room ? this.#host.tree.rows.chunks.inlineData(chunk.num) : undefined)
      if (!data) continue
      chunks.push({ id: chunk.id, data })
      room -= chunk.len + CHUNK_OVERHEAD_BYTES
    }
    const release = this.#undecided.keep(ops)
    try {
      return await this.submissions.inTurn(ops, release && this.#calls.durable(), () =>
        this.proposer.submit(ops, chunks, isAnswered),
      )
    } finally {
      release?.()
    }
  }

  /** Whether the op changes an unnamed file, which no other device knows. */
  #isLocal(op: Op): boolean {
    if (op.type !== 'content' && op.type !== 'setattr' && op.type !== 'xattr') return false
    return this.#host.tree.get(op.ino)?.nlink === 0 && !this.#introduced.has(op.ino)
  }

  /**
   * Links an unnamed file, which keeps its inode number. When the call is applied, this device adds the name, and other
   * devices create the file.
   */
  introduce(_apply: (id: number) => Outcome, ops: () => Iterable<Op>): Promise<Outcome> {
    return this.submissions.afterWritten(false, () => this.#introduce(ops))
  }

  async #introduce(ops: () => Iterable<Op>): Promise<Outcome> {
    const all: Op[] = []
    for (const op of ops()) {
      // The file was unlinked, so other devices no longer have its data.
      if (op.type === 'create' && !((this.#host.tree.get(op.ino)?.flags ?? 0) & NEVER_LINKED)) return 'ENOENT'
      all.push(op)
    }
    const { ino } = all[0] as CreateOp
    const sending = this.stagedLinks.sending(ino)
    if (sending) return sending.then(() => this.#introduce(ops))
    // From now on, writes to the file go to the quorum, after this call.
    this.#introduced.add(ino)
    try {
      return await this.stagedLinks.introduce(all)
    } finally {
      this.#introduced.delete(ino)
    }
  }

  /** Returns 0 if nothing has that name. */
  #inoAt(parent: number, name: Buffer): number {
    const { tree } = this.#host
    const dir = tree.get(parent)
    return dir?.isDir ? tree.lookup(dir, name) : 0
  }

  local(op: ContentOp, id: number): Outcome {
    return this.#host.applier.apply(op, id, this.#chunk)
  }

  settled(): Promise<void> | undefined {
    return this.submissions.settled()
  }

  // --- applying decided calls -----------------------------------------------

  receive(batch: Arrived[]): ChangeSet {
    const {
      tree: { rows },
    } = this.#host
    const changes = new ChangeSet()
    const own = new ChangeSet()
    const settled: (() => void)[] = []
    const logEpoch = this.#logEpoch
    this.#ahead.lower()
    try {
      for (const arrived of batch) {
        const call = arrived.ops[0]
        const mine =
          call?.type === 'call' && call.session === this.#session ? this.proposer.decided(call.number) : undefined
        // The local caller already knows what its own call has changed.
        rows.changes = mine ? own : changes
        const ops = arrived.ops.slice(1)
        // An op's id attributes it to the session that proposed it.
        const session = call?.type === 'call' ? call.session : arrived.inc
        const before = this.#counted.get(session)?.ops ?? 0
        const outcomes = ops.map((op, i) => {
          const id = session * INO_HIGH + before + 1 + i
          if (!mine) return this.#applyForeign(op, id, arrived.clockMs)
          this.#ahead.end(mine.ops[i])
          return this.#applyOwn(mine.ops[i], id, arrived.clockMs)
        })
        if (mine) {
          settled.push(() => mine.settle(outcomes))
          this.answered++
        }
        this.#count(arrived.inc, arrived.first + arrived.ops.length, 0)
        if (call?.type === 'call') {
          if (this.#counted.get(session)?.last !== ENDED) this.#count(session, call.number, before + ops.length)
          this.#place = call.place
        }
        if (ops.some(isKeyChange)) this.#logEpoch = logEpochIn(this.#host.tree)
        this.#seqs.set(arrived.inc, arrived.seq)
        this.#fresh++
      }
    } finally {
      rows.changes = null
      this.#ahead.raise()
    }
    this.#calls.touched()
    for (const ino of [...own.inodes.keys(), ...changes.inodes.keys()]) {
      if (rows.get(ino)?.nlink === 0) this.#host.gone(ino)
    }
    for (const settle of settled) settle()
    if (this.#lost) this.#renew(this.#lost)
    if (this.#logEpoch !== logEpoch) this.proposer.resend()
    if (settled.length > 0 && this.#session >= 0) this.sessionGrew.emit(this.#counted.get(this.#session)?.ops ?? 0)
    return changes
  }

  /** Continues in a new session, after this device was declared dead or gave up its locks. */
  #renew(lost: number[]): void {
    this.#lost = null
    this.submissions.sessionEnded(lost)
    this.#session = -1
    this.sessionEnded.emit(lost)
    this.proposer.renew(lost)
  }

  #count(inc: number, last: number, ops: number): void {
    this.#counted.set(inc, { last, ops })
    this.#unwritten.add(inc)
  }

  /** Runs before a commit instead of with each call, because a program is waiting while a call is applied. */
  #writeCounts(): void {
    if (this.#unwritten.size === 0) return
    const { db } = this.#host
    for (const inc of this.#unwritten) {
      const { last, ops } = this.#counted.get(inc)!
      const w = new Writer(8)
      w.uint(ops)
      this.#setSeen.run(inc, last, w.take())
    }
    db.setMeta('base_key', this.#place)
    if (this.#locks.isChanged) db.setMeta(LOCKS, this.#locks.save())
    this.#unwritten.clear()
  }

  #applyForeign(op: Op, id: number, clockMs: number): Outcome {
    const isReplacement = op.type === 'rename' && op.name.toString('latin1').startsWith(TEMPORARY)
    const former = isReplacement ? this.#inoAt(op.newParent, op.newName) : 0
    const outcome = this.#apply(op, id, clockMs)
    if (former !== 0 && this.#host.tree.get(former)?.nlink === 0) this.fileReplaced.emit(former)
    return outcome
  }

  /** Applies an op in the form in which it was submitted, which says where the data of its chunks is stored. */
  #applyOwn(op: Op, id: number, clockMs: number): Outcome {
    if (op.type === 'content') {
      // A known chunk may have moved to another row since the op was submitted.
      const chunks = (op.chunks as LocalChunk[]).map((c): LocalChunk => ({
        ...c,
        num: 0,
        seg: c.seg === 0 && !c.data ? ELSEWHERE : c.seg,
      }))
      const outcome = this.#apply({ ...op, chunks }, id, clockMs)
      chunks.forEach((c, i) => {
        ;(op.chunks[i] as LocalChunk).num = c.num
      })
      return outcome
    }
    if (op.type === 'create') {
      const { tree } = this.#host
      const unnamed = tree.get(op.ino)
      if (unnamed && unnamed.flags & NEVER_LINKED) {
        const { ino, parent, name, time } = op
        return this.#apply({ type: 'link', ino, parent, name, time }, id, clockMs)
      }
    }
    return this.#apply(op, id, clockMs)
  }

  #apply(op: Op, id: number, clockMs: number): Outcome {
    if (op.type === 'lock') return this.#locks.apply(Math.floor(id / INO_HIGH), op)
    if (op.type === 'end') return this.#end(op.session)
    const { applier, history, tree } = this.#host
    if (op.type === 'content') op = this.#fitted(op)
    // An unnamed inode does not count as existing, because other devices may have deleted it already.
    if (op.type === 'create' && (tree.get(op.ino)?.nlink ?? 0) > 0) return 'EEXIST'
    if (!history?.isOn()) return applier.apply(op, id, this.#chunk)
    const recorder = new UndoRecorder()
    tree.rows.recorder = recorder
    let outcome: Outcome
    try {
      outcome = applier.apply(op, id, this.#chunk)
    } finally {
      tree.rows.recorder = null
    }
    if (outcome === '') history.note(op, id, recorder.images, clockMs)
    return outcome
  }

  /** The writer may not have known that the file had grown. Keeps the data past its size, unless the op truncates. */
  #fitted(op: ContentOp): ContentOp {
    if (op.appends || op.cut !== Infinity) return op
    const inode = this.#host.tree.get(op.ino)
    const size = (inode?.pending ?? inode)?.size ?? 0
    return size > op.size ? { ...op, size } : op
  }

  readonly #chunk = (ref: ChunkRef): number => this.#host.chunkNumber(ref)

  // --- the state of the log, for replication --------------------------------

  /** The last applied entry of the shared log. */
  readonly #seqs: Vector = new Map()

  has(): Vector {
    return new Map(this.#heads())
  }
  applied(inc: number): number {
    return this.#seqs.get(inc) ?? this.#host.head(inc)
  }
  seen(): undefined {
    return undefined
  }
  nextOp(inc: number): number {
    return this.#host.incarnationId(inc).equals(QUORUM_LOG) ? (this.#counted.get(inc)?.last ?? 1) : 1
  }
  final(): Vector {
    return this.has()
  }
  finalSeq(inc: number): number {
    return this.applied(inc)
  }
  unsettled(): undefined {
    return undefined
  }
  stated(): Vector {
    return new Map()
  }
  owesStatement(): boolean {
    return false
  }

  /** Every applied entry is final at once. */
  settle(): number {
    const fresh = this.#fresh
    this.#fresh = 0
    return fresh
  }

  *#heads(): Generator<[inc: number, seq: number]> {
    for (const inc of this.#counted.keys()) {
      const seq = this.applied(inc)
      if (seq > 0) yield [inc, seq]
    }
  }

  mayReap(ino: number): boolean {
    const { tree, history } = this.#host
    if (!tree.rows.isOrphan(ino) || ino === this.#undecided.ino || history?.holds(ino)) return false
    const inode = tree.get(ino)
    return (
      this.#mayReapFormer || !inode || !(inode.flags & NEVER_LINKED) || Math.floor(ino / INO_HIGH) === this.#session
    )
  }

  async close(): Promise<void> {
    this.#reaping.close()
    this.stagedLinks.close()
    this.proposer.close()
  }
}
