/**
 * Entries of other devices on their way into the tree:
 *
 *   check     drive, device, chain, signature, ops; before anything is kept
 *   wait      until all that an entry has seen is applied
 *   flush     what programs have written to the files that it concerns: so that
 *             they are judged as concurrent, not laid over
 *   apply     in slices (the engine), in the transaction that keeps the entries
 *   tell      mounts, of exactly what changed
 *
 * An entry is in the log exactly when it is applied. What waits is kept here,
 * and is bounded by whoever delivers: he gets no verdict before.
 */
import type { Timers } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { knob } from '../knobs.js'
import type { EntryHeader } from '../log/entry.js'
import { entryHash } from '../log/entry.js'
import type { Op } from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import type { Arrived } from '../order/engine.js'
import type { ChangeSet } from '../tree/changes.js'
import { countEdits } from '../tree/merged-edits.js'
import { nextTurn } from '../util/wait.js'
import type { Replica } from './replica.js'
import { Signal } from '../util/signal.js'
import { Port } from '../util/port.js'
import { OPEN_GATE } from './merge-gate.js'
import { NO_OPEN_FILES } from './open-files.js'
import type { Tasks } from '../faults/tasks.js'
import { activity } from '../faults/activity.js'

/** Applied in one go, the mount waiting meanwhile: as many ops as take about so long, but at least one entry. */
const SLICE_MS = 8
const MIN_SLICE_OPS = knob('inbox.MIN_SLICE_OPS', 100)
const MAX_SLICE_OPS = knob('inbox.MAX_SLICE_OPS', 2000)
/** After a slice that reapplied many ops, the next entries are gathered for this long, plus the time that it took. */
const GATHER_MS = 1000
const REDONE_PER_CONFLICT = 4
/** Interval between attempts while the disk has no room for the next entry. */
const NO_ROOM_MS = 1000

export interface InboxHost {
  readonly tasks: Tasks
  readonly keys: Pick<DriveKeys, 'driveId' | 'epochs'>
  readonly replica: Replica
  readonly timers: Timers
}

export interface Name { incarnation: Buffer; device: Buffer }
export interface Stored { signed: Buffer; sealed: Buffer }

/**
 * 'later': not to be judged yet; 'forked': they follow upon another entry than the one that is here; 'apart': not from this peer,
 * which has another history of a log that they refer to.
 */
export interface Verdict { accepted: number; then?: 'invalid' | 'forked' | 'later' | 'apart' }

/** Whoever gave entries: what they were written upon must be the same there and here. */
export interface Giver {
  /** Whether it has the same entry `seq` of a log as we do; false while that is not known. */
  agrees(log: Name, seq: number): boolean
  /** Its entry `seq` of a log is ours from here on. */
  took(log: Name, seq: number): void
  /** Whether it has a log that far. */
  holds(log: Name, seq: number): boolean
  /** Whether the drive has removed a member, and no connected device could serve a resync. */
  mustKeepOwnLog?(): boolean
}

/** An entry that was opened. */
export interface Waiting { arrived: Arrived; stored: Stored; name: Name }
interface Batch { entries: Waiting[]; by: Giver | undefined; taken: number; done: () => void }

export class Inbox {
  readonly #p: InboxHost
  /** Batches of logs, whose first entry waits for others. */
  readonly #batches: Batch[] = []
  #working: Promise<void> | null = null
  /** Ops of the next slice. */
  #sliceOps = Math.min(500, MAX_SLICE_OPS.value)
  #wanted = { bytes: 0, untilMs: 0 }
  #isAwaitingRoom = false
  readonly openFiles = new Port(NO_OPEN_FILES)
  readonly gate = new Port(OPEN_GATE)
  /** Told after each slice. */
  readonly applied = new Signal<[arrived: Arrived[], changes: ChangeSet]>()

  constructor(host: InboxHost) {
    this.#p = host
    // An entry that is waiting already may need more of a log that has just been ended.
    host.replica.fencing.added.on(() => {
      for (const { entries } of this.#batches) for (const { arrived } of entries) this.#raise(arrived.inc, arrived.context)
    })
  }

  /**
   * How many bytes of entries should be delivered together, if more are on their way. While entries arrive late, every
   * delivery reapplies the ops that follow them, so the work would grow with the square of their number.
   */
  get wantedBytes(): number { return this.#p.timers.nowMs() < this.#wanted.untilMs ? this.#wanted.bytes : 0 }

  /** Entries from, from + 1, ... of a log, given `by` somebody. Resolves when they are applied, or why not. */
  async deliver(name: Name, from: number, entries: Stored[], by?: Giver): Promise<Verdict> {
    const { replica, keys } = this.#p
    const { log, journal, engine, fencing } = replica
    if (journal.stopped || replica.members.author(name.device)?.role !== 'full') return { accepted: from - 1, then: 'later' }
    let inc = log.find(name.incarnation)
    if (inc >= 0 && !log.deviceOf(inc).equals(name.device)) return { accepted: from - 1, then: 'invalid' }
    const good: Waiting[] = []
    let then: Verdict['then']
    const head = inc < 0 ? undefined : log.head(inc)
    let previous = head?.hash ?? Buffer.alloc(32)
    let seq = head?.seq ?? 0
    let nextOp = inc < 0 ? 1 : engine.nextOp(inc)
    const isInEpoch = engine.entryCheck?.(keys.epochs)
    for (let i = 0; i < entries.length; i++) {
      if (from + i <= seq && i === good.length) {
        const known = log.hashAt(inc, from + i)
        if (known && !known.equals(entryHash(entries[i]!.signed))) {
          then = 'forked'
          break
        }
        good.push(undefined as never)
        continue
      }
      if (from + i !== seq + 1) return { accepted: from - 1, then: 'later' }
      if (from + i > (inc >= 0 ? fencing.cap(inc) : replica.removedLogs.endOf(name))) {
        then = 'later'
        break
      }
      let opened: { header: EntryHeader; ops: Op[]; context: [inc: number, seq: number][] }
      try {
        opened = log.openForeign(entries[i]!.signed, entries[i]!.sealed, name.device, !engine.ownLog)
      } catch (e) {
        if (!isDfsError(e)) throw e
        then = isDfsError(e, 'ENOENT') ? 'later' : 'invalid'
        break
      }
      const { header, ops, context } = opened
      const isOurs = header.drive.equals(keys.driveId) && header.incarnation.equals(name.incarnation) && header.seq === seq + 1
      if (!isOurs) {
        then = 'invalid'
        break
      }
      // Of another history the ops are numbered otherwise, too. Nothing is before the first entry.
      if (!header.previous.equals(previous) && seq > 0) {
        then = 'forked'
        break
      }
      if (!header.previous.equals(previous) || header.firstOp !== nextOp) {
        then = 'invalid'
        break
      }
      // The giver may be a storage device, which cannot tell.
      if (isInEpoch?.(entries[i]!.sealed, ops) === false || replica.removedLogs.keyChanges.contradict(name.incarnation, header.seq, entries[i]!.signed)) {
        then = 'later'
        break
      }
      // Its author may have been on a thief's side. It then has to resync from this device, whose log must go on for that.
      const endsOwnLog = (op: Op): boolean => op.type === 'aside' && op.logs.some(({ id }) => replica.localLog.lineage.includes(log.find(id)))
      if (ops.some(endsOwnLog) && by?.mustKeepOwnLog?.()) {
        then = 'later'
        break
      }
      inc = log.find(header.incarnation)
      // The entry names the hash of our last one, so the giver has the same log up to there.
      if (seq > 0) by?.took(name, seq)
      // Those that follow have seen as much.
      if (!good.some((g) => g !== undefined) && !replica.roster.takes(inc, name.device, contextOf(engine.seen(inc), context, inc, seq))) {
        then = 'later'
        break
      }
      for (const [i, seen] of context) {
        const has = log.head(i).seq
        if (has === 0) replica.admission.name(i, inc)
        else if (seen > has && !log.deviceOf(i).equals(name.device)) replica.admission.buildOn(i, seen)
      }
      this.#raise(inc, context)
      good.push({
        name, stored: entries[i]!,
        arrived: { inc, seq: header.seq, clockMs: header.clockMs, first: header.firstOp, context, ops },
      })
      previous = entryHash(entries[i]!.signed)
      seq++
      nextOp += ops.length
    }
    const fresh = good.filter((g) => g !== undefined)
    if (fresh.length > 0) {
      const batch: Batch = { entries: fresh.slice(), by, taken: 0, done: () => {} }
      await new Promise<void>((done) => {
        batch.done = done
        this.#batches.push(batch)
        this.#work()
      })
      if (batch.taken < fresh.length) return { accepted: from + good.length - fresh.length + batch.taken - 1, then: 'apart' }
    }
    return { accepted: from + good.length - 1, ...(then ? { then } : {}) }
  }

  /** Applies entries of the log that all devices share, which were made here. */
  made(entries: Waiting[]): void {
    const { tasks } = this.#p
    if (entries.length > 0 && tasks.isSuspended('receiving')) throw fail('EROFS', 'receiving changes is suspended after an error')
    try {
      activity.during('receiving', () => this.#apply(entries))
    } catch (error) {
      tasks.fail('receiving', error)
      throw error
    }
  }

  /** The devices whose next entry builds on entries of a removed device that do not count. They have to resync. */
  builtOnRemoved(): Buffer[] {
    const { removedLogs } = this.#p.replica
    const isBlocked = ({ arrived }: Waiting): boolean => arrived.context.some(([inc, seq]) => seq > removedLogs.endAt(inc))
    return this.#batches.flatMap(({ entries: [next] }) => (next && isBlocked(next) ? [next.name.device] : []))
  }

  /** What somebody has given and was not applied yet is not taken from there. */
  abandon(by: Giver): void {
    for (const b of this.#batches.filter((one) => one.by === by)) {
      b.entries.length = 0
      this.#end(b)
    }
  }

  #end(b: Batch): void {
    this.#batches.splice(this.#batches.indexOf(b), 1)
    b.done()
  }

  /** Resolves when nothing more can be applied for now. */
  async idle(): Promise<void> { await this.#working?.catch(() => {}) }

  /** Something may be ready that was not (a snapshot, entries that came by another way). */
  kick(): void { this.#work() }

  #work(): void {
    this.#working ??= this.#run()
    this.#working.catch((e: Error) => this.#p.tasks.fail('receiving', e))
  }

  async #run(): Promise<void> {
    try {
      // A turn for others who have something that belongs with it.
      await nextTurn(this.#p.timers)
      while (!this.#p.replica.journal.stopped) {
        if (this.#p.replica.engine.isSettling) await this.#p.replica.finishSettling()
        if (this.#p.replica.journal.stopped) return
        if (this.#prepare()) {
          await nextTurn(this.#p.timers)
          continue
        }
        const sources: Batch[] = []
        const slice = this.#next(sources)
        for (const b of [...this.#batches]) if (b.entries.length === 0 && slice.length === 0) this.#end(b)
        if (slice.length === 0) {
          const preparing = this.gate.to.prepare()
          if (!preparing) return
          await preparing
          continue
        }
        // Files that programs are making here just now are not to be cut off from their content.
        let hasWaited = false
        const taking = this.#p.replica.journal.whole(() => this.#take(slice, () => !hasWaited || this.#passesGate(slice)))
        hasWaited = true
        if (!await taking) this.#putBack(slice, sources)
        if (this.#p.replica.journal.stopped) return
        for (const b of [...this.#batches]) if (b.entries.length === 0) this.#end(b)
        await nextTurn(this.#p.timers)
      }
    } finally {
      // With nothing in between: what is delivered from here on begins anew.
      this.#working = null
    }
  }

  /** Returns true if the engine needs another turn to prepare for the entries that wait. */
  #prepare(): boolean {
    return this.#batches.some(({ entries }) => {
      const next = entries.find(({ arrived }) => arrived.ops.length > 0)
      return next !== undefined && this.#p.replica.engine.prepareFor?.(next.arrived)
    })
  }

  /** What the writer of an entry had of a log before it knew that it ends, is taken. */
  #raise(inc: number, context: [inc: number, seq: number][]): void {
    const { fencing } = this.#p.replica
    if (fencing.mayRaise(inc)) for (const [i, s] of context) fencing.raise(i, s, inc)
  }

  /** Programs may have changed what the gate protects while the slice was waiting. */
  #passesGate(slice: Waiting[]): boolean {
    const mayApply = this.gate.to.check()
    return !mayApply || slice.every(({ arrived }) => mayApply(arrived))
  }

  #putBack(slice: Waiting[], sources: Batch[]): void {
    for (const [i, b] of [...sources.entries()].reverse()) {
      b.entries.unshift(slice[i]!)
      b.taken--
      if (this.#batches.includes(b)) continue
      // It was abandoned meanwhile, and its giver has been told that these entries were taken.
      b.by = undefined
      this.#batches.push(b)
    }
  }

  /** What can be applied now, up to a slice, each after all that it has seen. `sources` gets the batch of each. */
  #next(sources: Batch[]): Waiting[] {
    const { engine, log, journal } = this.#p.replica
    const own = log.deviceOf(journal.incarnation)
    const slice: Waiting[] = []
    let bytes = 0
    const applied = new Map<number, number>()
    const has = (inc: number) => applied.get(inc) ?? engine.applied(inc)
    const mayApply = this.gate.to.check()
    let ops = 0
    for (let progress = true; progress;) {
      progress = false
      for (const b of this.#batches) {
        for (let w = b.entries[0]; w; w = b.entries[0]) {
          const { inc, seq, context } = w.arrived
          // It has come by another way since it was checked: all devices make the same entries of the shared log.
          if (seq <= engine.applied(inc) && log.hashAt(inc, seq)?.equals(entryHash(w.stored.signed))) {
            b.entries.shift()
            b.taken++
            progress = true
            continue
          }
          // It was ended meanwhile.
          if (seq > this.#p.replica.fencing.cap(inc)) break
          if (has(inc) !== seq - 1) break
          const missing = context.filter(([i, s]) => has(i) < s && !this.#isNowhere(b, i, s))
          // Of a log that was ended while this waited, too.
          this.#raise(inc, missing)
          if (missing.length > 0 || !this.#isAgreed(b, context)) break
          if (slice.length > 0 && ops + w.arrived.ops.length > this.#sliceOps) return slice
          bytes += w.stored.signed.length + w.stored.sealed.length
          if (slice.length > 0 && !journal.fitsOneCommit(ops + w.arrived.ops.length, bytes)) return slice
          if (slice.length === 0 && !journal.hasRoomFor(w.arrived.ops.length, bytes)) {
            this.#awaitRoom()
            return slice
          }
          // Who waits for one of them is to see the tree as it is then.
          if (slice.length > 0 && !engine.ownLog && (engine.waiting > 0 || this.#p.tasks.log.isOnTrial('receiving'))) return slice
          // Entries that this device takes back may leave a journal, whose database must have a view before others move it.
          if (slice.at(-1)?.name.device.equals(own) && !w.name.device.equals(own)) return slice
          if (mayApply?.(w.arrived) === false) break
          slice.push(w)
          sources.push(b)
          b.entries.shift()
          b.taken++
          b.by?.took(w.name, seq)
          applied.set(inc, seq)
          ops += w.arrived.ops.length
          progress = true
        }
      }
    }
    return slice
  }

  #awaitRoom(): void {
    if (this.#isAwaitingRoom) return
    this.#isAwaitingRoom = true
    this.#p.timers.after(NO_ROOM_MS, () => {
      this.#isAwaitingRoom = false
      this.#work()
    })
  }

  /** Some devices take nothing more of a log with two histories, but what others have written upon it: that can be had without it. */
  #isNowhere({ by }: Batch, inc: number, seq: number): boolean {
    const { replica } = this.#p
    const { log } = replica
    return by !== undefined && replica.isForked(inc) && !by.holds({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc) }, seq)
  }

  /** Whether all that an entry has seen is the same where it comes from. */
  #isAgreed({ by }: Batch, context: [inc: number, seq: number][]): boolean {
    const { log } = this.#p.replica
    return !by || context.every(([i, s]) => by.agrees({ incarnation: log.incarnationId(i), device: log.deviceOf(i) }, s))
  }

  /**
   * Flushes local writes to the files that the slice changes, and applies it. With nothing to wait for, this is synchronous.
   * Returns false if `mayApply` refuses the slice.
   */
  async #take(slice: Waiting[], mayApply: () => boolean): Promise<boolean> {
    const { journal, engine, localLog } = this.#p.replica
    // The turn lets the calls that waited finish: one that has created a file has yet to open it.
    const released = () => new Promise<void>((resolve) => localLog.whenReady(resolve)).then(() => nextTurn(this.#p.timers))
    while (this.#isHeldBack(slice)) await released()
    const files = this.openFiles.to
    // Where a quorum decides, it is later than these entries, and has no part in them.
    const inos = new Set(engine.rules.mergesContent && files.areDirty ? slice.flatMap((w) => w.arrived.ops.flatMap((op) => this.#touched(op))) : [])
    const flushing = files.flush(inos)
    if (flushing) {
      await flushing
      while (this.#isHeldBack(slice)) await released()
      // What a program has written while the disk worked.
      files.flushNow(inos)
    }
    if (journal.stopped) return true
    if (!mayApply()) return false
    activity.during('receiving', () => this.#apply(slice))
    return true
  }

  /** Whether the log is held, and ops wait that fit only the present version of a file which the slice would change. */
  #isHeldBack(slice: Waiting[]): boolean {
    const waiting = this.#p.replica.localLog.waitingOps()
    if (waiting.length === 0) return false
    const rewritten = new Set(waiting.flatMap((op) => (op.type === 'content' ? op.ino : [])))
    for (const op of waiting) if (op.type === 'create') rewritten.delete(op.ino)
    const arrived = slice.map((w) => w.arrived)
    return arrived.some(({ ops }) => ops.some((op) => this.#touched(op).some((ino) => rewritten.has(ino)))) ||
      this.openFiles.to.mustFollow(arrived, waiting)
  }

  /** Inodes whose content the op may change, take away, or compare with another's. */
  #touched(op: Op): number[] {
    switch (op.type) {
      case 'content': return [op.ino]
      case 'create': return [this.#at(op.parent, op.name)]
      case 'link': return [this.#at(op.parent, op.name)]
      case 'unlink': return [op.ino]
      case 'rename': return [op.ino, op.over, this.#at(op.newParent, op.newName)]
      default: return []
    }
  }

  #at(parent: number, name: Buffer): number {
    const dir = this.#p.replica.tree.get(parent)
    return dir?.isDir ? this.#p.replica.tree.lookup(dir, name) : 0
  }

  /** What is taken back and applied anew costs the same for few and for many: then a slice has as many of others' ops. */
  #pace(slice: Waiting[], redone: number, tookMs: number): void {
    const ops = slice.reduce((n, w) => n + w.arrived.ops.length, 0)
    // Each conflict reapplies a few ops of its own, and a larger slice would save none of that.
    if (ops <= MAX_SLICE_OPS.value && redone <= ops * REDONE_PER_CONFLICT) redone = 0
    const inTime = this.#sliceOps * (tookMs > SLICE_MS ? 0.7 : ops >= this.#sliceOps / 2 ? 1.2 : 1)
    this.#sliceOps = Math.max(MIN_SLICE_OPS.value, redone, Math.min(MAX_SLICE_OPS.value, inTime))
    const bytes = slice.reduce((n, { stored }) => n + stored.signed.length + stored.sealed.length, 0)
    this.#wanted = { bytes: redone > MAX_SLICE_OPS.value ? redone * bytes / Math.max(1, ops) : 0, untilMs: this.#p.timers.nowMs() + GATHER_MS + tookMs }
  }

  #apply(slice: Waiting[]): void {
    const { engine, log, journal } = this.#p.replica
    // Ends our own batch first: what comes next has not seen it, and the other way round. Where a quorum decides, there is none.
    if (engine.ownLog) journal.end()
    // If this entry fails again, the earlier ones must stay: they may hold synced writes of this device.
    else if (this.#p.tasks.log.isOnTrial('receiving')) journal.commit()
    const afterMerge = this.openFiles.to.beforeMerge(slice.map((w) => w.arrived))
    for (const { arrived, stored } of slice) log.keep(arrived.inc, arrived.seq, stored.signed, stored.sealed)
    journal.touched()
    this.#p.replica.history.arriving(slice.map((w) => w.arrived))
    const before = engine.redone
    const started = this.#p.timers.nowMs()
    const changes = engine.receive(slice.map((w) => w.arrived), started)
    countEdits(this.#p.replica.tree.rows, changes)
    this.#pace(slice, engine.redone - before, this.#p.timers.nowMs() - started)
    afterMerge?.()
    this.applied.emit(slice.map((w) => w.arrived), changes)
  }
}


/** All that an entry behind `seq` had seen: `more` than the one before it. */
function contextOf(before: Vector | ReadonlyMap<number, number> | undefined, more: [inc: number, seq: number][], inc: number, seq: number): Vector {
  const context: Vector = new Map(before)
  for (const [i, s] of more) context.set(i, Math.max(s, context.get(i) ?? 0))
  if (seq > 0) context.set(inc, seq)
  return context
}
