/**
 * What a device with the storage key knows of a drive, over one index:
 *
 *   log        entries as they came, each log from the first that anybody may yet
 *              need; checked by what is in the clear (inbox.ts)
 *   snapshot   of the drive, the newest that a device which may write has made and
 *              signed: who joins begins with it, and goes on with the entries
 *   chunks     those that entries and the snapshot name; a row's content hash is
 *              not known here, its length follows from the sealed bytes
 *
 * The two belong together: no entry is missing between what the snapshot has in
 * it and what is in the log. Which chunks are dead is in the tree: those who can read it are asked (garbage-collector.ts).
 *
 * Has no disk, network or clock but those it is given, as Metadata.
 */
import type { Clock, Timers } from '../clock.js'
import { fail, isDfsError, understood } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { knob } from '../knobs.js'
import { headerIn } from '../log/entry.js'
import { Forks } from '../replica/members/forks.js'
import { Journal, KEEP_LOG_BYTES } from '../log/journal.js'
import { Log } from '../log/log.js'
import { Members } from '../replica/members/members.js'
import { readHead, type SnapshotLog, type VerifiedHead } from '../replica/snapshot/manifest.js'
import { MAX_CHUNK_BYTES } from '../limits.js'
import { plainLength } from '../seal/chunk.js'
import { verifyEntry } from '../seal/entry.js'
import { Signal } from '../util/signal.js'
import { nextTurn } from '../util/wait.js'
import { SealedInbox } from './inbox.js'
import { metaOfKept, readChunks, type SnapshotGift, type SnapshotMeta } from '../replica/snapshot/snapshot.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { SealedSnapshots } from './kept-snapshots.js'
import { PIECE_KINDS, type PieceKind } from '../replica/snapshot/snapshot.js'
import { PiecesHash } from '../swarm/snapshots/transfer.js'
import { unreadable } from './unreadable.js'
import type { CommitRoom } from '../log/commit-size.js'
import type { Space } from '../store/space.js'
import { RemovedLogs } from '../replica/members/removed-logs.js'
import type { Membership } from '../membership/membership.js'
import { QUORUM_LOG } from '../order/quorum/identity.js'
import { KeptSide } from '../swarm/snapshots/kept-side.js'

/** Chunks of a snapshot that become known in one turn. */
const NAMED_CHUNKS = knob('sealed-replica.NAMED_CHUNKS', 500)
/** A newer snapshot is due when the entries since take as much as it does, and at least this: it costs no more than they did. */
const RENEW_BYTES = 1 << 20

export interface SealedParts {
  db: Database
  driveId: Buffer
  clock: Clock
  timers: Timers
  chunks: ChunkTable
  membership: Membership
  space: CommitRoom & Pick<Space, 'take'>
  /** Sealed bytes of each log that are kept when nobody needs them any more; default KEEP_LOG_BYTES. */
  keepLogBytes?: number
  /** Default RENEW_BYTES. */
  renewBytes?: number
}

export class SealedReplica {
  readonly log: Log
  readonly journal: Journal
  readonly members: Members
  readonly forks: Forks
  readonly side: KeptSide
  readonly removedLogs: RemovedLogs
  readonly inbox: SealedInbox
  /** These logs have become shorter. */
  readonly shortened = new Signal<[incs: number[]]>()
  readonly #p: SealedParts
  readonly #snapshots: SealedSnapshots
  #head: VerifiedHead | undefined
  /** Sealed bytes of the entries behind it. */
  #sinceBytes = 0
  #coming: { meta: SnapshotMeta; bytes: number } | null = null
  /** The snapshot stays until a good one replaces it, as a damaged chunk does. */
  #isDamaged: boolean
  #isWorking = false
  #isClosed = false

  constructor(p: SealedParts) {
    this.#p = p
    const { db, chunks } = p
    chunks.indexIds()
    this.forks = new Forks(db)
    this.#snapshots = new SealedSnapshots(db)
    const never = () => { throw unreadable() }
    const sealer = { sealOps: never, openOps: never, sign: never, verify: verifyEntry }
    const log = this.log = new Log(db, sealer)
    const journal = this.journal = new Journal({
      db, rows: { dirtyCount: 0, flush: () => chunks.flush() }, log, sealer, clock: p.clock, timers: p.timers, drive: p.driveId, incarnation: db.getMeta('incarnation') as number,
      room: p.space, context: () => [], mayBeBehind: () => false,
    })
    this.members = new Members(db, p.driveId, p.membership, () => journal.touched('derived'))
    this.removedLogs = new RemovedLogs(p.membership, log, ({ incarnation }) => incarnation.equals(QUORUM_LOG))
    this.inbox = new SealedInbox({
      driveId: p.driveId, log, journal, members: this.members, removedLogs: this.removedLogs, chunks, timers: p.timers, take: (bytes) => p.space.take(bytes, 0),
      isForked: (inc) => this.forks.has({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc) }),
      nextOpAfter: (inc, seq) => {
        const at = this.#head?.logs.find((l) => l.incarnation.equals(log.incarnationId(inc)))
        return at?.final === seq ? at.nextOp : undefined
      },
    })
    this.inbox.entryKept.on((bytes) => { this.#sinceBytes += bytes })
    this.side = new KeptSide(p.db, log, () => this.#head?.logs.some((l) => l.seq > this.removedLogs.endOf(l)) ?? false)
    const reviewRemovals = () => { if (this.side.reviewRemovals((inc) => this.removedLogs.endAt(inc) < Infinity)) journal.touched() }
    reviewRemovals()
    p.membership.changed.on(reviewRemovals)
    const signed = this.#snapshots.head
    if (signed) this.#head = readHead(signed, p.driveId)
    this.#isDamaged = db.getMeta('snapshot_damaged') === 1
    this.#sinceBytes = this.#bytesSince()
  }

  /** Once, when whoever owns this is ready: goes on with what the last session has left. */
  start(): void { this.#work() }

  // --- what is here ---------------------------------------------------------

  /** What the snapshot is that is here. */
  get head(): VerifiedHead | undefined { return this.#head }

  /** Whether it knows of every chunk of the drive, as of what it has heard. */
  get knowsAllChunks(): boolean { return this.#head !== undefined && this.#snapshots.named >= this.#head.pieces }

  /** A chunk came: what it has in it. False: no chunk has so many sealed bytes, and nobody can read it. */
  learn(num: number, sealedBytes: number): boolean {
    const { chunks } = this.#p
    if (this.journal.stopped || !chunks.placeOf(num)) return false
    const length = plainLength(sealedBytes)
    if (length === undefined) chunks.remove(num)
    else chunks.setLength(num, length)
    this.journal.touched()
    return length !== undefined
  }

  /** As it was made, for who joins or keeps it too; durable here before it leaves. ENOENT: there is none. */
  async snapshot(): Promise<SnapshotGift> {
    const reader = this.#snapshots.reader()
    const head = this.#head
    if (!reader || !head) throw fail('ENOENT', 'no device with the full key has sent a snapshot yet')
    const signed = this.#snapshots.head!
    try {
      await this.journal.settle()
    } catch (e) {
      reader.close()
      throw e
    }
    let n = 0
    return {
      meta: metaOfKept(signed), totalBytes: head.totalBytes,
      next: () => {
        if (n === head.pieces) return undefined
        const piece = reader.piece(n++)
        const kind = piece && PIECE_KINDS[piece.kind]
        if (!kind) throw fail('EIO', `piece ${n - 1} of the snapshot is missing`)
        return { kind, bytes: piece.bytes }
      },
      end: () => Buffer.alloc(0),
      close: () => reader.close(),
    }
  }

  /** The last check has found the snapshot damaged, and no other has arrived since. */
  get isSnapshotDamaged(): boolean { return this.#isDamaged }

  get isSnapshotComing(): boolean { return this.#coming !== null }

  /** Rereads the snapshot. If it is damaged, another one becomes due. */
  async isSnapshotSound(): Promise<boolean> {
    const head = this.#head
    const isSound = await this.#verifySnapshot()
    if (head && this.#head === head && !this.#isClosed) this.#setDamaged(!isSound)
    return isSound
  }

  #setDamaged(isDamaged: boolean): void {
    if (isDamaged === this.#isDamaged) return
    this.#isDamaged = isDamaged
    this.journal.check()
    this.#p.db.setMeta('snapshot_damaged', Number(isDamaged))
    this.journal.touched('derived')
  }

  /** Whether the pieces are still those of its head, a turn of the loop for each. */
  async #verifySnapshot(): Promise<boolean> {
    const reader = this.#snapshots.reader()
    const head = this.#head
    if (!reader || !head) return true
    const hash = new PiecesHash()
    try {
      if (!this.#snapshots.isHeadIntact) return false
      for (let n = 0; n < head.pieces; n++) {
        const piece = reader.piece(n)
        const kind = piece && PIECE_KINDS[piece.kind]
        if (!kind) return false
        hash.add(kind, piece.bytes)
        await nextTurn(this.#p.timers)
      }
      return hash.digest().equals(head.hash)
    } catch (e) {
      if (isDfsError(understood(e), 'STORE_DAMAGED')) return false
      throw e
    } finally {
      reader.close()
    }
  }

  /** The one that is here is of no use: another is due. */
  forgetSnapshot(): void {
    this.journal.check()
    this.#snapshots.forget()
    this.side.set(undefined)
    this.#head = undefined
    this.#setDamaged(false)
    this.journal.touched()
    this.#work()
  }

  /**
   * Others have another history of a log from entry `seq` on: ours goes, with all that was written upon it, and with a
   * snapshot that has it.
   */
  giveWay(name: { incarnation: Buffer }, seq: number): void {
    this.journal.check()
    const { log } = this
    const cuts = new Map([[log.find(name.incarnation), seq - 1]])
    for (let progress = true; progress;) {
      progress = false
      for (const [inc, last] of log.heads()) {
        const end = this.#firstUpon(inc, Math.min(last, cuts.get(inc) ?? Infinity), cuts)
        if (end === undefined) continue
        cuts.set(inc, end - 1)
        progress = true
      }
    }
    for (const [inc, last] of cuts) log.cutBack(inc, last)
    if (this.#head?.logs.some((l) => l.seq > (cuts.get(log.find(l.incarnation)) ?? Infinity))) this.forgetSnapshot()
    this.journal.touched()
    this.shortened.emit([...cuts.keys()])
  }

  /** The first entry of a log, up to `last`, that has seen what is cut. */
  #firstUpon(inc: number, last: number, cuts: ReadonlyMap<number, number>): number | undefined {
    const { log } = this
    for (let at = log.head(inc).first; at <= last;) {
      const entries = log.stored(inc, at, 1 << 20)
      for (const { signed } of entries) {
        const header = headerIn(signed)
        const isUpon = header.context.some(([index, s]) => s > (cuts.get(log.find(header.incarnations[index]!)) ?? Infinity))
        if (isUpon && header.seq <= last) return header.seq
      }
      if (entries.length === 0) return undefined
      at += entries.length
    }
    return undefined
  }

  // --- one that comes: for swarm/snapshots/keeper.ts ---------------------------

  /** There is none, it is damaged, much was written since, or its maker has been removed. */
  get isDue(): boolean {
    return !this.journal.stopped && (!this.#head || this.#isDamaged || this.#isOfRemoved || this.#sinceBytes > Math.max(this.#p.renewBytes ?? RENEW_BYTES, this.#head.totalBytes))
  }

  get #isOfRemoved(): boolean { return this.#head !== undefined && !this.#p.membership.standing.includes(this.#head.by.device) }

  /** EIO for one that is of no use here. */
  begin(meta: SnapshotMeta): void {
    if (meta.head && !this.#isDamaged && this.#head?.id.equals(meta.head.id)) throw fail('EIO', 'this device already has that snapshot')
    if (meta.head) this.#check(meta.head)
    this.#snapshots.begin()
    this.#coming = { meta, bytes: 0 }
  }

  /** ENOSPC; EIO if there is more of it than there can be. */
  piece(kind: PieceKind, bytes: Buffer): void {
    const coming = this.#coming!
    coming.bytes += bytes.length
    if (coming.meta.head && coming.bytes > coming.meta.head.totalBytes) throw fail('EIO', 'invalid snapshot: it is larger than its declared size')
    this.journal.check()
    this.#p.space.take(bytes.length, 0)
    this.#snapshots.add(PIECE_KINDS.indexOf(kind), bytes)
    this.journal.touched()
  }

  /** What came is not wanted any more. */
  abandon(): void {
    this.#coming = null
    this.#snapshots.abandon()
    this.#work()
  }

  /** All of it came, with this hash; `signed`: its head, if it did not begin with that. EIO unless it is good, and of use. */
  complete(hash: Buffer, signed: Buffer, ended: readonly Buffer[] = []): void {
    const { meta } = this.#coming!
    const head = meta.head ?? readHead(signed, this.#p.driveId)
    if (!head?.id.equals(meta.id) || !head.hash.equals(hash) || head.pieces !== this.#snapshots.coming) throw fail('EIO', 'invalid snapshot: it is not signed by a device of this drive')
    this.#check(head, ended)
    this.journal.check()
    this.#coming = null
    this.#snapshots.complete(meta.head ? meta.signed : signed)
    this.#head = head
    this.#setDamaged(false)
    for (const log of head.logs) this.#goOn(log)
    // What is here beyond it, the device that made it lacks, or may not take: no reason for another one.
    this.#sinceBytes = 0
    this.journal.touched()
    this.inbox.kick()
    this.#work()
  }

  /** EIO unless, with the entries that are here, nothing is lost by taking it. `ended`: logs that its maker has ended, perhaps not yet for good. */
  #check(head: VerifiedHead, ended: readonly Buffer[] = []): void {
    const { log } = this
    if (this.#head && !this.#p.membership.standing.includes(head.by.device)) throw fail('EIO', 'the snapshot was made by a device that has been removed')
    const had = new Map(this.#head?.logs.map((l) => [l.incarnation.toString('latin1'), l.seq]))
    for (const l of head.logs) {
      const inc = log.find(l.incarnation)
      if (inc < 0) continue
      if (!log.deviceOf(inc).equals(l.device)) throw fail('EIO', 'invalid snapshot: it assigns a log to the wrong device')
      const here = log.head(inc)
      const hash = here.seq === l.seq ? here.hash : log.hashAt(inc, l.seq)
      if (hash && here.seq > 0 && !hash.equals(l.hash)) throw fail('EIO', `the snapshot has a conflicting log for device ${encodeZ32(l.device).slice(0, 8)}`)
    }
    // Of a log that was ended nobody needs more.
    const has = new Map(head.logs.map((l) => [l.incarnation.toString('latin1'), l.isEnded ? Infinity : l.seq]))
    for (const id of ended) has.set(id.toString('latin1'), Infinity)
    for (const inc of log.heads().keys()) {
      const name = log.incarnationId(inc).toString('latin1')
      if ((has.get(name) ?? 0) >= this.removedLogs.endAt(inc)) has.set(name, Infinity)
    }
    for (const [name, seq] of had) if ((has.get(name) ?? 0) < seq) throw fail('EIO', 'the snapshot is older than the one on this device')
    for (const inc of log.heads().keys()) {
      const { first } = log.head(inc)
      const name = log.incarnationId(inc).toString('latin1')
      // Entries of a side that had to resync do not connect to the present snapshot either.
      if (this.#head && first > (had.get(name) ?? 0) + 1) continue
      if (first > (has.get(name) ?? 0) + 1) throw fail('EIO', 'the snapshot is older than the log entries on this device')
    }
  }

  /** Of a log that the snapshot has: nobody needs the entries up to `final`. */
  #goOn({ incarnation, device, seq, final, finalHash }: SnapshotLog): void {
    const { log } = this
    const inc = log.index(incarnation, device)
    // This device followed a side that has to resync. Its entries no longer connect to the snapshot, so no peer could
    // compare them with its own. Those of a removed device stay, because the user may want to recover files from them.
    const isDetached = log.head(inc).first > seq + 1 && this.removedLogs.endAt(inc) === Infinity
    if (isDetached || log.head(inc).seq < final) log.skip(inc, final, finalHash)
    else log.truncate(inc, this.#p.keepLogBytes ?? KEEP_LOG_BYTES, Math.min(final, seq))
    if (isDetached) this.shortened.emit([inc])
  }

  #bytesSince(): number {
    let bytes = 0
    for (const inc of this.log.heads().keys()) {
      const id = this.log.incarnationId(inc)
      bytes += this.log.bytesAfter(inc, this.#head?.logs.find((l) => l.incarnation.equals(id))?.seq ?? 0)
    }
    return bytes
  }

  // --- afterwards -------------------------------------------------------------

  /** In slices: the chunks of the snapshot become known, what it has replaced is dropped. */
  #work(): void {
    if (this.#isWorking) return
    this.#isWorking = true
    const slices = this.#slices()
    const slice = () => {
      if (this.#isClosed || this.journal.stopped) return
      try {
        this.journal.check()
        this.#isWorking = !slices.next().done
      } catch (e) {
        if (!isDfsError(e, 'ENOSPC')) return this.journal.stop(e as Error)
        // Until the next session, or snapshot.
        this.#isWorking = false
      }
      if (this.#isWorking) this.#p.timers.soon(slice)
    }
    this.#p.timers.soon(slice)
  }

  *#slices(): Generator<void> {
    for (;;) {
      if (this.#head && !this.knowsAllChunks) yield* this.#nameChunks(this.#head)
      else if (!this.#snapshots.sweep()) return
      this.journal.touched('derived')
      yield
    }
  }

  *#nameChunks(head: VerifiedHead): Generator<void> {
    const piece = this.#snapshots.nextOf(PIECE_KINDS.indexOf('chunks'), this.#snapshots.named)
    const list = piece ? chunksIn(piece.bytes) : []
    for (let at = 0; at < list.length && this.#head === head; at += NAMED_CHUNKS.value) {
      this.#name(head.by.device, list.slice(at, at + NAMED_CHUNKS.value))
      yield
    }
    if (this.#head !== head) return
    this.#snapshots.named = piece ? piece.n + 1 : head.pieces
  }

  #name(device: Buffer, list: { id: Buffer; len: number }[]): void {
    const { chunks } = this.#p
    const fresh = list.filter(({ id, len }) => len >= 1 && len <= MAX_CHUNK_BYTES && chunks.findById(id) === 0)
    if (fresh.length === 0) return
    this.#p.space.take(fresh.length * 128, 0)
    for (const { id, len } of fresh) if (chunks.findById(id) === 0) chunks.ref(chunks.add({ id, h: id, len, seg: ELSEWHERE, off: 0 }), 1)
    this.journal.touched()
    this.inbox.chunksNamed.emit(device, fresh.map((c) => c.id))
  }

  /** Before the journal is closed. May be called twice. */
  close(): void { this.#isClosed = true }
}

/** What a member has written there that is none names nothing. */
function chunksIn(piece: Buffer): { id: Buffer; len: number }[] {
  try {
    return readChunks(piece)
  } catch (e) {
    if (isDfsError(e)) return []
    throw e
  }
}
