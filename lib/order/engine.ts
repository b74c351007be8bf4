/**
 * What decides the order of changes in a drive, as the rest of lib/ knows it; engines.ts has the list of engines.
 *
 * A program's change is an op. The engine applies it to the tree here, and puts it into this device's signed log. Other devices follow
 * that log, and the engine here follows theirs.
 */
import type { Timers } from '../clock.js'
import type { Epochs } from '../keys/epochs.js'
import type { AsideOp, ChunkRef, ContentOp, Op } from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import type { Database } from '../store/index/database.js'
import type { MetaKey, MetaValue } from '../store/index/meta.js'
import type { OpApplier } from '../tree/apply.js'
import type { ChangeSet } from '../tree/changes.js'
import type { History } from '../tree/history.js'
import type { Outcome, Tree, TreeSealer } from '../tree/tree.js'
import type { UndoRecord } from '../tree/undo-record.js'

/** Decides the order of changes. */
export interface OrderEngine {
  readonly name: string
  /** Whether ops that are applied may yet be taken back: then undo records are kept. */
  readonly revises: boolean
  /** An op of this device. An outcome now: it is applied and in the log, or refused. A promise: it waits, or others decide. */
  submit(op: Op): Outcome | Promise<Outcome>
  /**
   * Something that was local so far (a file without a name) becomes known: `apply` makes it so in the tree, as the op with the id
   * that it gets; `ops` then says the same to others.
   */
  introduce(apply: (id: number) => Outcome, ops: () => Iterable<Op>): Outcome | Promise<Outcome>
  /** Whether nothing can come back of an inode without a name: neither its removal will be taken back, nor what was written to it since. */
  mayReap(ino: number): boolean
  /** Until what was submitted so far is decided, so that its durability can be promised; undefined: it is. */
  settled(): Promise<void> | undefined
  /** May be called twice. */
  close(): Promise<void>
}

/** An entry of another device: verified, in the log, and all of its context applied or before it in the same batch. */
export interface Arrived {
  inc: number
  seq: number
  clockMs: number
  first: number
  /** What it had seen, as a difference to the entry before. */
  context: [inc: number, seq: number][]
  ops: Op[]
}

/** Follows other devices' logs. Logs are named by the local index of their incarnation (`inc`). */
export interface LogFollower {
  /** Whether other devices take part. */
  readonly isShared: boolean
  /** Applies entries of others, in the order in which they may be applied. Ends committed. Gives what has changed. */
  receive(batch: Arrived[], nowMs?: number): ChangeSet
  /** Of each log, the last entry that is applied. */
  has(): Vector
  applied(inc: number): number
  /** What the last entry of a log had seen. */
  seen(inc: number): ReadonlyMap<number, number> | undefined
  /** Counter of the op that the next entry of a log begins with. */
  nextOp(inc: number): number
  /** Of each log, the last entry that keeps its place for good. */
  final(): Vector
  finalSeq(inc: number): number
  /** Entries that all devices have keep their places from now on. `members`: the logs of each device that may write. Gives how many did. */
  settle(members: number[][], maxOps?: number): number
  /** Whether `settle` has to be called again before the tables are fit for a merge or a snapshot. */
  readonly isSettling?: boolean
  /** Whether the order will change even if no entry arrives, so that other devices may have another tree. */
  readonly awaitsReordering?: boolean
  /** Does a slice of the work that `receive` would need for an entry. Returns true if there is more. */
  prepareFor?(next: Arrived): boolean
  /** Forgets what it can read from the tables again. */
  releaseCache?(): void
  /** The entry at `index` of those that may yet change their places: its ops, each with its id and record, and its key. Undefined: there is none. */
  unsettled(index: number): { key: number; ops: { op: Op; id: number; record: UndoRecord }[] } | undefined
  /** The same entries without their ops, whose ids begin at counter `first` of the log `inc`. */
  readonly unsettledEntries?: readonly { key: number; inc: number; first: number; count: number }[]
  /** Between the first and the last of them. */
  readonly unsettledMs: number
  /** The first of them that has ops. */
  readonly firstUnsettled?: { inc: number; seq: number } | undefined
  /** What our own last entry says that is here; empty before the first. */
  stated(): Vector
  /** Whether others wait to hear that: since `sinceMs`, or for `entries` of theirs. */
  owesStatement(entries: number, sinceMs: number): boolean
  /** Rises when the order has changed other than at its end. */
  readonly revision: number
  /** Ops that were taken back and applied anew so far. */
  readonly redone: number
}

/** An entry of this device that was closed just now. */
export interface Closed { seq: number; clockMs: number; first: number; count: number }

/** What an engine does with this device's own log. */
export interface LocalOps {
  /** Other devices take part from now on. What there is so far is the base of the order. `nextOp`: counter of the next op of our own. */
  share(nowMs: number, nextOp: number): void
  /** As `submit`, although the log is held. */
  submitNow(op: Op): Outcome
  /** Submits an op without the checks of a local file system: a name that is taken gives way, as in a merge. It keeps its basis. */
  submitMerged(op: Op): Outcome
  /** An op of our own that is in the log's batch again after a crash. */
  redo(op: Op, id: number): Outcome
  /** What the entry to come has seen, as a difference to our entry before. */
  context(): [inc: number, seq: number][]
  /** The batch has become an entry; within its transaction. */
  closed(entry: Closed): void
  /** This device begins a log of its own upon what it has taken in; nothing of it is known to others. With `nextOp`: a log from before `share`, which is final up to there. */
  begin(inc: number, nextOp?: number): void
  /** Takes back what is in the open batch; what is submitted from here on waits for `goOn`. */
  hold(): void
  /** The ops that wait for `goOn`. */
  waitingOps(): Op[]
  /** Ends `hold`; `submit` is called for each op in the order in which they came. */
  goOn(submit: (op: Op) => Outcome): void
}

/** How an order expects changes to be made. */
export interface OrderRules {
  /** An unlink or rename names the inode that had the name when it was submitted. Otherwise it applies to whichever has the name when it is decided. */
  readonly namesBindInodes: boolean
  /** Concurrent writes to a file are merged. Otherwise they are applied one after the other, as on one file system. */
  readonly mergesContent: boolean
  /** Other devices see writes to different files in the order in which they were made, and small content travels with its op. */
  readonly keepsWriteOrder: boolean
}

export interface DriveEngine extends OrderEngine, LogFollower {
  readonly rules: OrderRules
  /** The log that this device writes. Undefined if all devices share one log. */
  readonly ownLog: LocalOps | undefined
  /** Content for a file without a name: in the tree, and not in the log. */
  local(op: ContentOp, id: number): Outcome
  /** For a shared log: returns a check that each of its next entries is sealed in the right epoch. */
  entryCheck?(epochs: Epochs): (sealed: Buffer, ops: Op[]) => boolean
  /** Whether `submit` gives a promise at present. */
  readonly isHeld: boolean
  /** So many ops wait. */
  readonly waiting: number
  /** Whether a change has its outcome soon. */
  readonly answersSoon: boolean
  /** Whether changes fail at once, because no majority has answered for a while. */
  readonly isRefusing?: boolean
  /** Whether changes that no user has asked for must wait, because they could split the drive's history. */
  readonly defersUpkeep: boolean
}

/** What an engine needs that asks others before anything changes. */
export interface CallHost {
  readonly timers: Timers
  readonly driveId: Buffer
  /** This device's public key. */
  readonly device: Buffer
  deviceName(): string
  /** Local index of a number space; made if it is new. */
  index(id: Buffer): number
  /** From now on this device numbers inodes in a space that nobody has used. Gives its local index; the same for the rest of the session. */
  beginSession(): number
  /** A number for an inode, after `beginSession`. */
  newIno(): number
  /** As PendingContent.submitWritten. */
  submitWritten(): Promise<void> | undefined
  /** The open transaction has changed. */
  touched(): void
  /** Resolves when what the index holds now survives a power cut. */
  durable(): Promise<void>
}

/** What a chain needs to know of logs. */
export interface ChainLogs {
  readonly driveId: Buffer
  /** Local index of an incarnation; -1 if it is unknown. */
  find(incarnation: Buffer): number
  deviceOf(inc: number): Buffer
  hashAt(inc: number, seq: number): Buffer | undefined
  readonly sealer: Pick<TreeSealer, 'xattrKey' | 'sealValue' | 'openValue'>
}

/** What an engine needs of this device. All of it happens within the open transaction. */
export interface EngineHost {
  /** Absent where no engine is made that needs it. */
  readonly calls?: CallHost
  readonly chain?: ChainLogs
  readonly db: Database
  readonly tree: Tree
  readonly applier: OpApplier
  /** Local index of this device's incarnation. */
  readonly incarnation: number
  incarnationId(inc: number): Buffer
  /** A fresh id for an op of our own. */
  newId(): number
  /** Puts an op of our own into the batch for the log. */
  log(op: Op): void
  /** Applying an op of this device has thrown, so the tree may be changed halfway. */
  failed?(error: unknown): void
  /** Ends the open batch: its entry is in the log (`closed` was called), and it is committed. */
  commit(): void
  /** The ops of an entry that is in the log. */
  ops(inc: number, seq: number): Op[]
  /** Seq of the last entry of an incarnation that is in the log. */
  head(inc: number): number
  chunkNumber(ref: ChunkRef): number
  getMeta<Key extends MetaKey>(key: Key): MetaValue<Key> | undefined
  setMeta(key: MetaKey, value: number | string | Buffer): void
  /** An inode whose removal can not be taken back any more. */
  gone(ino: number): void
  /** Keeps what final ops have taken away, if it is to be kept. */
  readonly history?: History
  nowMs?(): number
  /** An entry with ops on devices was applied; within its transaction, once. */
  aside?(inc: number, seq: number, ops: AsideOp[]): void
}
