/**
 * The index that a device had before a resync (resync.ts), opened for reading. It translates the numbers of its inodes
 * and ops to those of the new index, and tells which ops both have.
 */
import { isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { headerIn } from '../log/entry.js'
import { lastCommon } from '../log/last-common.js'
import { Log, type EntrySealer as LogSealer } from '../log/log.js'
import { INO_HIGH, type LocalChunk, type Op } from '../log/ops.js'
import { originOf } from '../log/origin.js'
import { recoveredIn, type Recovered } from '../log/recovered.js'
import { DroppedAttributes } from '../replica/dropped-attributes.js'
import { Forks } from '../replica/members/forks.js'
import type { Replica } from '../replica/replica.js'
import { EntrySealer } from '../seal/entry.js'
import { ChunkTable, ELSEWHERE } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { S_IFMT, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { IDENTITY_XATTR } from '../tree/repack.js'
import { Rows } from '../tree/rows.js'
import { Tree, type TreeSealer } from '../tree/tree.js'
import { isBeyond, sharedPrefix, type SharedPrefix } from './shared-prefix.js'

/** A log whose history differs on other devices. After entry `seq`, its numbers mean something else there. */
interface Split {
  seq: number
  firstOp: number
  /** Whether an inode of this log may have been created after `seq`. */
  isCreated(ino: number): boolean
  /** False if the other devices may have some of the ops from `firstOp` on. */
  isExact: boolean
}

export class FormerIndex {
  readonly db: Database
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly log: Log
  readonly droppedAttributes: DroppedAttributes
  readonly #recovered: readonly Recovered[]
  /** By incarnation, as numbered in the former index. */
  readonly splits = new Map<number, Split>()
  /** Inodes of the new index that must stay as they are. `now` never returns them. */
  readonly untouchable = new Set<number>()
  /**
   * Logs of other devices that show no sign of a fork, but are only proven to be shared in part. Their later changes
   * are kept apart (doubtful-files.ts), and this device's changes do not replace them.
   */
  readonly #unproven = new Map<number, SharedPrefix>()
  readonly #replica: Replica
  /** This device, and those whose store it has taken over. */
  readonly #own: Buffer[]
  /** For each incarnation, the first op that the former index had not seen. */
  readonly #bounds = new Map<number, number>()
  readonly #forks: Forks
  /** The logs of removed devices. */
  readonly #removed: Set<number>
  /** Those whose device no removal has named: the remover had not heard of it. */
  readonly #overlooked: Set<number>
  #sharedOrigins: Set<number> | undefined

  constructor(old: Database, replica: Replica, keys: DriveKeys, sealer: TreeSealer, device: Buffer) {
    this.db = old
    this.#replica = replica
    this.#recovered = recoveredIn(old)
    const former = old.getMeta('formerly') ?? Buffer.alloc(0)
    this.#own = [device]
    for (let at = 0; at < former.length; at += 32) this.#own.push(former.subarray(at, at + 32))
    this.chunks = new ChunkTable(old)
    const entries = new EntrySealer(keys)
    const opener: LogSealer = {
      openOps: (sealed, aad) => entries.openOps(sealed, aad),
      sealOps: never,
      sign: never,
      verify: never,
    }
    this.log = new Log(old, opener)
    // The store may have taken a new key since this index was closed.
    this.#own.push(this.log.deviceOf(old.getMeta('incarnation')!))
    this.tree = new Tree({ rows: new Rows(old, this.chunks), sealer, incarnationId: (i) => this.log.incarnationId(i) })
    this.droppedAttributes = new DroppedAttributes({ db: old, log: this.log, tree: this.tree, sealer })
    for (const [inc, bound] of old.sql
      .prepare('SELECT inc, final_op FROM seen UNION ALL SELECT inc, max(first + count) FROM placed GROUP BY inc')
      .raw(true)
      .all() as [number, number][]) {
      this.#bounds.set(inc, Math.max(bound, this.#bounds.get(inc) ?? 0))
    }
    this.#forks = new Forks(old)
    for (const inc of this.log.heads().keys()) this.#compare(inc)
    const isRemoved = (inc: number): boolean =>
      replica.removedLogs.endOf({ incarnation: this.log.incarnationId(inc), device: this.log.deviceOf(inc) }) < Infinity
    this.#removed = new Set([...this.log.heads().keys()].filter((inc) => isRemoved(inc) && !this.isOwn(inc)))
    this.#overlooked = new Set([...this.#removed].filter((inc) => !replica.removedLogs.isNamed(this.log.deviceOf(inc))))
  }

  get hasOverlookedLogs(): boolean {
    return this.#overlooked.size > 0
  }

  readonly isOverlooked = (op: number): boolean => this.#overlooked.has(Math.floor(op / INO_HIGH)) && !this.isThere(op)

  /** The ids of the logs in which an inode number may stand for another inode in the new index. */
  get forkedLogs(): Buffer[] {
    return [...this.splits.keys(), ...this.#unproven.keys()].map((inc) => this.log.incarnationId(inc))
  }

  get hasUnprovenLogs(): boolean {
    return this.#unproven.size > 0
  }

  /** Whether the other devices have an op with this number, which is not proven to be the same op. */
  isUnproven(op: number): boolean {
    return op % INO_HIGH > (this.#unproven.get(Math.floor(op / INO_HIGH))?.lastOp ?? Infinity) && this.isThere(op)
  }

  get hasRemovedLogs(): boolean {
    return this.#removed.size > 0
  }

  /** Whether an op of the former index is by a removed device, and the other devices do not have it. */
  readonly isRejected = (op: number): boolean => this.#removed.has(Math.floor(op / INO_HIGH)) && !this.isThere(op)

  /** Notes where a former log diverges from the copy that the other devices have. */
  #compare(inc: number): void {
    const known = this.#replica.log.find(this.log.incarnationId(inc))
    if (known < 0) return
    const { first, seq: last } = this.log.head(inc)
    const end = Math.min(last, this.#replica.log.head(known).seq)
    const { same, differs } = lastCommon({ log: this.log, inc }, { log: this.#replica.log, inc: known })
    if (same === end) return
    const isParted = this.#forks.partedAt(this.log.incarnationId(inc)) !== undefined
    const isSuspected = isParted || differs !== undefined || this.isOwn(inc)
    // The copies agree up to the last hash that has not been thinned out.
    if (same > 0 && !isSuspected) return
    // Without the entry where the histories part, any number of this log may mean something else.
    if (differs !== undefined && (differs < first || (same > 0 && same < first - 1)))
      return void this.splits.set(inc, { seq: first - 1, firstOp: 1, isCreated: () => true, isExact: false })
    const isExact = differs === same + 1
    // An entry of ours that may be shared is reapplied, because a needless copy is better than a lost change.
    const isBounded = isExact || (same > 0 && (differs !== undefined || this.isOwn(inc)))
    const shared = isBounded ? same : this.#notedAsShared(inc, differs)
    if (shared === undefined) this.#compareFiles(inc, known, isSuspected)
    else if (shared < end) this.#splitAfter(inc, Math.max(first - 1, shared), isExact)
  }

  /** The last shared entry of a log, if this device learned it from its peers and still has the entries after it. */
  #notedAsShared(inc: number, differs = Infinity): number | undefined {
    const id = this.log.incarnationId(inc)
    const parted = this.#forks.partedAt(id)
    // A third device may have confirmed entries that the sender of the snapshot does not have.
    if (parted === undefined && (!this.isOwn(inc) || this.#countDevices() > 2)) return undefined
    const shared = parted === undefined ? this.#forks.sharedUpTo(id) : parted - 1
    return shared >= this.log.head(inc).first - 1 && shared < differs ? shared : undefined
  }

  #countDevices(): number {
    const keysIn = ({ sql }: Database): unknown[] => sql.prepare('SELECT hex(key) FROM device').pluck().all()
    return new Set([this.db, this.#replica.db].flatMap(keysIn)).size
  }

  /** Handles a log whose entries cannot be compared. `known` is its incarnation in the new index. */
  #compareFiles(inc: number, known: number, isSuspected: boolean): void {
    const { db, tree } = this.#replica
    const [old, now] = [
      { db: this.db, tree: this.tree, inc },
      { db, tree, inc: known },
    ]
    const prefix = sharedPrefix(old, now, (was, is) => this.isEqual(was, is), isSuspected)
    if (!isSuspected && !prefix.isContradicted) return void this.#unproven.set(inc, prefix)
    const { first, seq: last } = this.log.head(inc)
    let seq = last
    while (seq >= first && this.#firstOpOf(inc, seq) > prefix.lastOp) seq--
    if (seq >= first) return this.#splitAfter(inc, seq, false)
    const isCreated = (ino: number): boolean => isBeyond(prefix, ino)
    this.splits.set(inc, { seq, firstOp: prefix.lastOp + 1, isCreated, isExact: false })
  }

  /** The former log must have all entries after `seq`. */
  #splitAfter(inc: number, seq: number, isExact: boolean): void {
    const last = this.log.head(inc).seq
    if (seq === last) return
    const inos = new Set<number>()
    for (let s = seq + 1; s <= last; s++) {
      for (const op of this.log.ops(inc, s)) if (op.type === 'create') inos.add(op.ino)
    }
    this.splits.set(inc, { seq, firstOp: this.#firstOpOf(inc, seq + 1), isCreated: (ino) => inos.has(ino), isExact })
  }

  #firstOpOf(inc: number, seq: number): number {
    return headerIn(this.log.stored(inc, seq, 1)[0].signed).firstOp
  }

  /** The id of the oldest op that a former log still has. All of its lower ids belong to dropped entries. */
  firstKeptOp(inc: number): number {
    const { first, seq } = this.log.head(inc)
    return inc * INO_HIGH + (first <= seq ? this.#firstOpOf(inc, first) : INO_HIGH)
  }

  /** Whether an incarnation of the former index belongs to this device. */
  isOwn(inc: number): boolean {
    return this.#own.some((device) => this.log.deviceOf(inc).equals(device))
  }

  /** Translates a former inode or op number. Undefined if the other devices do not know its incarnation. */
  number(n: number): number | undefined {
    if (n < INO_HIGH) return n
    const inc = this.#replica.log.find(this.log.incarnationId(Math.floor(n / INO_HIGH)))
    return inc < 0 ? undefined : inc * INO_HIGH + (n % INO_HIGH)
  }

  /** The inode of the new index for a former inode number, if it still has a name. */
  now(ino: number): Inode | undefined {
    const inc = Math.floor(ino / INO_HIGH)
    const prefix = this.#unproven.get(inc)
    const isUnproven = prefix && isBeyond(prefix, ino)
    const n = isUnproven || this.splits.get(inc)?.isCreated(ino) ? undefined : this.number(ino)
    const inode = n === undefined ? undefined : this.#replica.tree.get(n)
    return inode && inode.nlink > 0 && !this.untouchable.has(inode.ino) ? inode : undefined
  }

  /** The opposite of `now`. */
  former(ino: number): Inode | undefined {
    const inc = ino < INO_HIGH ? 0 : this.log.find(this.#replica.log.incarnationId(Math.floor(ino / INO_HIGH)))
    const was = inc < 0 ? undefined : this.tree.get(inc * INO_HIGH + (ino % INO_HIGH))
    return was && this.now(was.ino)?.ino === ino ? was : undefined
  }

  /** The range in which an op of the former index was recovered after a crash, if it was. */
  recoveryOf(op: number): Recovered | undefined {
    const [inc, counter] = [Math.floor(op / INO_HIGH), op % INO_HIGH]
    return this.#recovered.find(({ incarnation, from, to }) => incarnation === inc && from <= counter && counter <= to)
  }

  /** Whether an op was recovered in a log that has another history. That may be the one from which the store was copied. */
  mayBeInOriginal(op: number): boolean {
    return this.splits.has(Math.floor(op / INO_HIGH)) && this.recoveryOf(op) !== undefined
  }

  /** Whether an op was final in the former index. */
  isFinal(op: number): boolean {
    const bound = this.db.sql.prepare('SELECT final_op FROM seen WHERE inc = ?').pluck()
    return op % INO_HIGH < ((bound.get(Math.floor(op / INO_HIGH)) as number | undefined) ?? 0)
  }

  /** Whether the other devices have an op of the former index. */
  isThere(op: number): boolean {
    const n = this.number(op)
    if (op % INO_HIGH >= (this.splits.get(Math.floor(op / INO_HIGH))?.firstOp ?? Infinity)) return false
    return op === 0 || (n !== undefined && n % INO_HIGH < this.#replica.engine.nextOp(Math.floor(n / INO_HIGH)))
  }

  /** The origins of the appends in the former logs that the other devices are proven to have. */
  get sharedOrigins(): ReadonlySet<number> {
    if (this.#sharedOrigins) return this.#sharedOrigins
    const origins = new Set<number>()
    for (const [inc, last] of this.log.heads()) {
      for (let seq = this.log.head(inc).first; seq <= last; seq++) {
        const ops = this.readableOps(inc, seq)
        const first = ops.length > 0 ? inc * INO_HIGH + this.#firstOpOf(inc, seq) : 0
        for (const [i, op] of ops.entries()) {
          const origin = originOf(op, first + i, this.log.incarnationId(inc))
          if (origin !== undefined && this.isThere(first + i) && !this.isUnproven(first + i)) origins.add(origin)
        }
      }
    }
    return (this.#sharedOrigins = origins)
  }

  /** A resync does not depend on the entries that the other devices have, so their damage must not stop it. */
  readableOps(inc: number, seq: number): Op[] {
    try {
      return this.log.ops(inc, seq)
    } catch (error) {
      if (isDfsError(error)) return []
      throw error
    }
  }

  /** Whether an op of the new index was in the former one, or was written by this device since. */
  wasSeen(op: number): boolean {
    if (op === 0) return true
    const inc = Math.floor(op / INO_HIGH)
    if (inc === this.#replica.journal.incarnation) return true
    const before = this.log.find(this.#replica.log.incarnationId(inc))
    return (
      before >= 0 &&
      op % INO_HIGH <= (this.#unproven.get(before)?.lastOp ?? Infinity) &&
      op % INO_HIGH < Math.min(this.#bounds.get(before) ?? 0, this.splits.get(before)?.firstOp ?? Infinity)
    )
  }

  /** Whether this device has all contents of a former file. */
  isStored(ino: number): boolean {
    return this.tree.rows.allExtents(ino).every(({ chunk }) => this.chunks.get(chunk)!.seg !== ELSEWHERE)
  }

  /** A chunk of the former index, in the form that an op takes. */
  chunk(num: number): LocalChunk {
    const { seg, off } = this.chunks.get(num)!
    const data = seg === 0 ? this.chunks.inlineData(num) : undefined
    return { ...this.chunks.identity(num)!, num: 0, seg, off, ...(data && { data }) }
  }

  /** Whether a former file, symlink or device node has the same content as one of the new index. */
  isEqual(was: Inode, now: Inode): boolean {
    if ((was.mode & S_IFMT) !== (now.mode & S_IFMT) || was.isDir) return false
    if (was.isLink) return this.tree.readlink(was).equals(this.#replica.tree.readlink(now))
    if (!was.isFile) return was.rdev === now.rdev
    if (was.size !== now.size) return false
    if (this.#isRepacked(was, now)) return true
    const a = this.tree.rows.allExtents(was.ino)
    const b = this.#replica.tree.rows.allExtents(now.ino)
    return (
      a.length === b.length &&
      a.every((e, i) => {
        const o = b[i]
        return (
          e.off === o.off &&
          e.len === o.len &&
          e.coff === o.coff &&
          this.chunks.identity(e.chunk)?.h.equals(this.#replica.tree.rows.chunks.identity(o.chunk)!.h) === true
        )
      })
    )
  }

  /** Whether two files of one size can differ only by repacks. Two histories of a log do not write at the same instant. */
  #isRepacked(was: Inode, now: Inode): boolean {
    if (![this.tree.getXattr(was, IDENTITY_XATTR), this.#replica.tree.getXattr(now, IDENTITY_XATTR)].some(Boolean))
      return false
    const isSameWrite =
      this.number(was.version) === now.version && was.ctime === now.ctime && was.ctimeNs === now.ctimeNs
    return isSameWrite && !((was.flags | now.flags) & WAS_APPENDED_TO)
  }
}

function never(): never {
  throw new Error('invariant: the former index is read-only')
}
