/**
 * What the redo file has of the open batch, what it lacks, and from which record on the index needs it.
 *
 * Invariant: the index says that a record is not needed (`note`) only in the commit that has its ops, and the ops with what it has of files.
 * So a commit while the journal is held does not call `note`: the ops were taken back, and after a crash only the redo file has them.
 */
import { randomBytes } from 'node:crypto'
import { MAX_REDO_RECORD_BYTES } from '../limits.js'
import type { Database } from '../store/index/database.js'
import type { Writer } from '../util/codec.js'
import { JournaledWrites, LostWrites, type Covered, type JournaledWrite } from './journaled-writes.js'
import type { ContentOp, Op, PlacedChunk } from './ops.js'
import { readRedo, RedoFile, SESSION_BYTES, type Batch, type RedoOwner } from './redo.js'

/** `nextOp`: counter of the op that comes after it. */
export interface OpenBatch extends Pick<Batch, 'opCount' | 'table'> {
  nextOp: number
  ops: Writer
}

/** What a crash took from the index. `last`: number of the last record. */
export interface Lost {
  ops: Op[]
  writes: JournaledWrite[]
  last: number
}

export class RedoTail {
  readonly #db: Database
  readonly #owner: () => RedoOwner
  /** Where a file is made when it is needed; null: it is there, not wanted, or there is no room. */
  #path: string | null = null
  #file: RedoFile | null = null
  /** Ops of the open batch, and bytes of them, that the file has. */
  #ops = 0
  #bytes = 0
  /** Chunks of the ops that it does not have; null: too much for a record. */
  #placed: PlacedChunk[] | null = []
  #placedBytes = 0
  /** Bytes of files that only the redo file has for good. */
  readonly writes = new JournaledWrites()
  /** What ops have of them that are not in the redo file. */
  #covered: Covered[] = []
  /** Number of the last record. */
  #last = 0
  /** As the index has it. */
  #state = ''
  /** Nothing that records up to this one have of files is needed after the last commit. */
  committedTo = 0
  /** ...after the last durable commit. */
  durableTo = 0

  constructor(db: Database, owner: () => RedoOwner) {
    this.#db = db
    this.#owner = owner
  }

  /** Of the record that was written last. */
  get number(): number {
    return this.#last
  }

  hasAll(opCount: number): boolean {
    return this.#ops === opCount
  }

  /** An op of the open batch. */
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
   * Prepares a record of what the file lacks, and of `writes`: `write` or `writeNow` comes next. `commit` is the number of the one to come,
   * `synced` that of the last durable one. Gives what RedoFile.prepare does.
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

  /** Within the transaction of a commit. */
  note(): void {
    if (this.#file === null && this.#last === 0) return
    const state = this.writes.state(this.#last)
    if (state !== this.#state) this.#db.setMeta('redo_writes', state)
    this.#state = state
    this.committedTo = this.writes.doneTo(this.#last)
    this.#covered = []
  }

  /** The next batch begins. */
  begin(): void {
    this.#reset(0, 0)
  }

  #reset(ops: number, bytes: number): void {
    this.#ops = ops
    this.#bytes = bytes
    this.#placed = []
    this.#placedBytes = 0
  }

  /** The file gets nothing more: what it has of the open batch is not what will be. */
  giveUp(): void {
    this.close()
    this.#file = null
    this.begin()
  }

  /** What the file at `path` has and the index has not. Undefined: there was none. From then on a file can be made there. */
  lost(path: string, nextOp: number): Lost | undefined {
    this.#path = path
    const session = this.#db.getMeta('redo_session') as Buffer | undefined
    if (!session) return undefined
    const writes = new LostWrites(this.#db.getMeta('redo_writes') as string | undefined)
    const ops: Op[] = []
    let { last } = writes
    for (const record of readRedo(path, session, this.#owner())) {
      const next = nextOp + ops.length
      if (record.firstOp > next || record.number > last + 1) {
        process.emitWarning(
          `${path}: a record before op ${record.firstOp} is damaged; what followed the last good commit is lost`,
        )
        break
      }
      last = Math.max(last, record.number)
      for (const covered of record.covered) writes.cover(covered)
      for (const write of record.writes) writes.add(write, record.number)
      if (record.firstOp === next) ops.push(...record.ops)
    }
    return { ops, writes: writes.all, last }
  }

  /** The next commit has all up to record `last`. */
  recovered(last: number): void {
    this.#last = last
  }

  /** Whether a file was made just now. Its records bear the number of a session, which the commit to come makes known. */
  open(): boolean {
    const path = this.#path
    if (this.#file !== null || path === null) return false
    const session = randomBytes(SESSION_BYTES)
    this.#path = null
    try {
      this.#file = RedoFile.open(path, session, this.#owner()) ?? null
    } catch (e) {
      // Without it every fsync is a commit, as sound and slower.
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
