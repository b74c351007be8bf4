/**
 * The index that a device had before a resync (resync.ts), opened for reading. It translates the numbers of its inodes
 * and ops to those of the new index, and tells which ops both have.
 */
import type { DriveKeys } from '../keys/derive.js'
import { headerIn } from '../log/entry.js'
import { lastCommon } from '../log/last-common.js'
import { Log, type EntrySealer as LogSealer } from '../log/log.js'
import { INO_HIGH, type LocalChunk } from '../log/ops.js'
import { recoveredIn, type Recovered } from '../log/recovered.js'
import { Forks } from '../replica/members/forks.js'
import type { Replica } from '../replica/replica.js'
import { EntrySealer } from '../seal/entry.js'
import { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { S_IFMT, type Inode } from '../tree/inode.js'
import { Rows } from '../tree/rows.js'
import { Tree, type TreeSealer } from '../tree/tree.js'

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
  readonly recovered: readonly Recovered[]
  /** By incarnation, as numbered in the former index. */
  readonly splits = new Map<number, Split>()
  readonly #replica: Replica
  /** This device, and those whose store it has taken over. */
  readonly #own: Buffer[]
  /** For each incarnation, the first op that the former index had not seen. */
  readonly #bounds = new Map<number, number>()
  readonly #forks: Forks
  /** The logs of removed devices. */
  readonly #removed: Set<number>

  constructor(old: Database, replica: Replica, keys: DriveKeys, sealer: TreeSealer, device: Buffer) {
    this.db = old
    this.#replica = replica
    this.recovered = recoveredIn(old)
    const former = (old.getMeta('formerly') as Buffer | undefined) ?? Buffer.alloc(0)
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
    this.tree = new Tree({ rows: new Rows(old, this.chunks), sealer, incarnationId: (i) => this.log.incarnationId(i) })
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
    // Without the entry where the histories part, any number of this log may mean something else.
    if (differs !== undefined && (differs < first || (same > 0 && same < first - 1)))
      return void this.splits.set(inc, { seq: first - 1, firstOp: 1, isCreated: () => true, isExact: false })
    const isExact = differs === same + 1
    // An entry of ours that may be shared is reapplied, because a needless copy is better than a lost change.
    const shared =
      isExact || (same > 0 && (differs !== undefined || this.isOwn(inc))) ? same : this.#guess(inc, differs)
    const seq = Math.max(first - 1, shared)
    if (seq >= end) return
    const inos = new Set<number>()
    for (let s = seq + 1; s <= last; s++) {
      for (const op of this.log.ops(inc, s)) if (op.type === 'create') inos.add(op.ino)
    }
    const { firstOp } = headerIn(this.log.stored(inc, seq + 1, 1)[0].signed)
    this.splits.set(inc, { seq, firstOp, isCreated: (ino) => inos.has(ino), isExact })
  }

  /**
   * The last shared entry of a log whose hashes do not show it, because an older version of dfs dropped them. This is
   * the entry before a fork that was found earlier, or the last entry of our own log that others were known to have.
   */
  #guess(inc: number, differs = Infinity): number {
    const id = this.log.incarnationId(inc)
    const parted = this.#forks.partedAt(id)
    if (parted !== undefined) return Math.min(parted, differs) - 1
    const confirmed = this.isOwn(inc) ? Math.min(this.#forks.sharedUpTo(id), this.#forks.limitOf(id)) : Infinity
    return differs <= confirmed && differs < Infinity ? 0 : confirmed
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
    const n = this.splits.get(Math.floor(ino / INO_HIGH))?.isCreated(ino) ? undefined : this.number(ino)
    const inode = n === undefined ? undefined : this.#replica.tree.get(n)
    return inode && inode.nlink > 0 ? inode : undefined
  }

  /** Whether the other devices have an op of the former index. */
  isThere(op: number): boolean {
    const n = this.number(op)
    if (op % INO_HIGH >= (this.splits.get(Math.floor(op / INO_HIGH))?.firstOp ?? Infinity)) return false
    return op === 0 || (n !== undefined && n % INO_HIGH < this.#replica.engine.nextOp(Math.floor(n / INO_HIGH)))
  }

  /** Whether an op of the new index was in the former one, or was written by this device since. */
  wasSeen(op: number): boolean {
    if (op === 0) return true
    const inc = Math.floor(op / INO_HIGH)
    if (inc === this.#replica.journal.incarnation) return true
    const before = this.log.find(this.#replica.log.incarnationId(inc))
    return (
      before >= 0 &&
      op % INO_HIGH < Math.min(this.#bounds.get(before) ?? 0, this.splits.get(before)?.firstOp ?? Infinity)
    )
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
          this.chunks.identity(e.chunk)!.h.equals(this.#replica.tree.rows.chunks.identity(o.chunk)!.h)
        )
      })
    )
  }
}

function never(): never {
  throw new Error('invariant: the former index is read-only')
}
