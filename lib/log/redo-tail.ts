/**
 * Tracks which part of the open batch the redo file has, which part it lacks, and the first record that the index still
 * needs.
 *
 * Invariant: the index marks a record as unneeded (`note`) only in the commit that contains its ops, and the ops that
 * cover its file data. So a commit while the journal is held does not call `note`: the ops were taken back, and after a
 * crash only the redo file has them.
 */
import { randomBytes } from 'node:crypto'
import { statSync } from 'node:fs'
import { MAX_REDO_RECORD_BYTES } from '../limits.js'
import type { Database } from '../store/index/database.js'
import type { Writer } from '../util/codec.js'
import { JournaledWrites, LostWrites, type Covered, type JournaledWrite } from './journaled-writes.js'
import type { ContentOp, Op, PlacedChunk } from './ops.js'
import { isAheadOfIndex, scanRedo } from './redo-scan.js'
import { RedoFile, SESSION_BYTES, type Batch, type RedoOwner, type RedoRecord } from './redo.js'

/** `nextOp` is the counter of the op after the batch. */
export interface OpenBatch extends Pick<Batch, 'opCount' | 'table'> {
  nextOp: number
  ops: Writer
}

/** The changes that the index lost in a crash, up to the first damaged record. `last` is the number of the last intact one. */
export interface Lost {
  ops: Op[]
  writes: LostWrites
  last: number
  damage: RedoDamage | undefined
}

/** Records that the index needs are damaged. */
export interface RedoDamage {
  /** The number of the last record, damaged or not. */
  last: number
  /** The intact records behind the first damaged one that the index lacks. */
  behind: RedoRecord[]
  /** The files that may have had writes in a damaged record from before the index's latest commit. */
  incomplete: number[]
}

export class RedoTail {
  readonly #db: Database
  readonly #owner: () => RedoOwner
  /** Where to create the file when it is needed. Null if it is open already, is not wanted, or there is no room. */
  #path: string | null = null
  #file: RedoFile | null = null
  /** How many ops of the open batch the file has, and their size in bytes. */
  #ops = 0
  #bytes = 0
  /** Chunks of the ops that the file lacks. Null if they are too large for a record. */
  #placed: PlacedChunk[] | null = []
  #placedBytes = 0
  /** File data that is durable only in the redo file. */
  readonly writes = new JournaledWrites()
  /** The journaled writes covered by ops that are not in the redo file yet. */
  #covered: Covered[] = []
  /** Number of the last record. */
  #last = 0
  /** The value of `redo_writes` in the index. */
  #state = ''
  /** As of the last commit, the file data in records up to this one is no longer needed. */
  committedTo = 0
  /** The same, as of the last durable commit. */
  durableTo = 0

  constructor(db: Database, owner: () => RedoOwner) {
    this.#db = db
    this.#owner = owner
  }

  /** The number of the last record written. */
  get number(): number {
    return this.#last
  }

  get isOpen(): boolean {
    return this.#file !== null
  }

  hasAll(opCount: number): boolean {
    return this.#ops === opCount
  }

  /** Call this for each content op of the open batch. */
  add({ ino, chunks, covers }: ContentOp): void {
    for (const c of chunks) this.#place(c as PlacedChunk)
    if (!covers) return
    const covered = { ino, upTo: covers }
    this.writes.cover(covered)
    this.#covered.push(covered)
  }

  #place(chunk: PlacedChunk): void {
    if (this.#placed === null) return
    this.#placed.push(chunk)
    this.#placedBytes += chunk.data?.length ?? 0
    if (this.#placedBytes > MAX_REDO_RECORD_BYTES) this.#placed = null
  }

  /**
   * Prepares a record with `writes` and the ops that the file lacks. Call `write` or `writeNow` next. `commit` is the
   * number of the next commit, and `synced` that of the last durable one. Returns the same as RedoFile.prepare.
   */
  record(batch: OpenBatch, writes: JournaledWrite[], commit: number, synced: number): 'none' | 'same' | 'turned' {
    if (this.#file === null || this.#placed === null) return 'none'
    const opCount = batch.opCount - this.#ops
    const room = this.#file.prepare(
      {
        firstOp: batch.nextOp - opCount,
        opCount,
        ops: batch.ops.since(this.#bytes),
        table: batch.table,
        chunks: this.#placed,
        covered: this.#covered,
        writes,
      },
      commit,
      synced,
      this.durableTo,
    )
    if (room === 'none') return room
    this.#last = this.#file.number
    for (const { ino } of writes) this.writes.add(ino, this.#last)
    this.#covered = []
    this.#reset(batch.opCount, batch.ops.length)
    return room
  }

  write(): Promise<void> {
    return this.#file!.write()
  }

  writeNow(): void {
    this.#file!.writeNow()
  }

  /** Stores in the index which records are still needed. Call this within the transaction of a commit. */
  note(isShared: boolean): void {
    if (this.#file === null && this.#last === 0) return
    const state = this.writes.state(this.#last, isShared)
    if (state !== this.#state) this.#db.setMeta('redo_writes', state)
    this.#state = state
    this.committedTo = this.writes.doneTo(this.#last)
    this.#covered = []
  }

  /** Starts the next batch. */
  begin(): void {
    this.#reset(0, 0)
  }

  #reset(ops: number, bytes: number): void {
    this.#ops = ops
    this.#bytes = bytes
    this.#placed = []
    this.#placedBytes = 0
  }

  /**
   * Seals further records for the owner's new incarnation. Recovery can then no longer read the earlier records, so the
   * commit that names the incarnation must cover them all, and must be durable before the next record is written.
   */
  rebind(): void {
    this.#file?.rebind(this.#owner().incarnation)
  }

  /** Stops using the file, because its records no longer match the open batch. */
  giveUp(): void {
    this.close()
    this.#file = null
    this.begin()
  }

  /** Whether a crash was followed by the loss of the file at `path`, or of the commits that its records build on. */
  hasLostFile(path: string, nextOp: number): boolean {
    const session = this.#db.getMeta('redo_session')
    if (isMissing(path)) return session !== undefined && this.#db.hasCrashed
    // A hold takes ops back from the index.
    return !this.#db.getMeta('held_ops') && isAheadOfIndex(path, session, this.#owner(), nextOp)
  }

  /**
   * Returns the changes that the file at `path` has and the index lacks, or undefined if there was no redo file. After
   * this call, `open` can create a file at `path`.
   */
  lost(path: string, nextOp: number): Lost | undefined {
    this.#path = path
    const session = this.#db.getMeta('redo_session')
    if (!session) return undefined
    const writes = new LostWrites(this.#db.getMeta('redo_writes'))
    // A stopped store can do without the file, so a later crash must not find it missing.
    if (isMissing(path)) this.#db.sql.exec("DELETE FROM meta WHERE key = 'redo_session'")
    const ops: Op[] = []
    const { records, lastDamaged, lastDamagedBefore } = scanRedo(path, session, this.#owner(), writes.last)
    let { last } = writes
    const behind: RedoRecord[] = []
    for (const record of records) {
      const next = nextOp + ops.length
      // Records of version 1 have no number.
      const isCommitted = record.number > 0 && record.number <= writes.last
      const isBehind = !isCommitted && (behind.length > 0 || record.firstOp > next || record.number > last + 1)
      last = Math.max(last, record.number)
      if (isBehind) {
        behind.push(record)
        continue
      }
      for (const covered of record.covered) writes.cover(covered)
      for (const write of record.writes) writes.add(write, record.number)
      if (!isCommitted && record.firstOp === next) ops.push(...record.ops)
    }
    const incomplete = writes.needing(lastDamagedBefore)
    const isDamaged = behind.length > 0 || incomplete.length > 0 || lastDamaged > last
    const damage = isDamaged ? { last: Math.max(last, lastDamaged), behind, incomplete } : undefined
    return { ops, writes, last, damage }
  }

  /** Notes that the next commit covers all records up to `last`. */
  recovered(last: number): void {
    this.#last = last
  }

  /**
   * Returns whether this call created the file. Its records carry a session id, which the next commit stores in the
   * index.
   */
  open(): boolean {
    const path = this.#path
    if (this.#file !== null || path === null) return false
    const session = randomBytes(SESSION_BYTES)
    this.#path = null
    try {
      this.#file = RedoFile.open(path, session, this.#owner()) ?? null
    } catch (e) {
      // Without the file every fsync is a commit, which is just as safe but slower.
      process.emitWarning(`${path}: ${(e as Error).message}`)
    }
    if (this.#file === null) return false
    this.#db.setMeta('redo_session', session)
    this.#last = 0
    return true
  }

  /** May be called twice. */
  close(): void {
    this.#file?.close()
  }
}

function isMissing(path: string): boolean {
  return !statSync(path, { throwIfNoEntry: false })?.size
}
