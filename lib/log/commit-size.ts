/**
 * Estimates how many bytes a transaction writes to the write-ahead log, which SQLite does not report before the commit.
 * The estimate errs on the high side, which only makes commits come sooner.
 */
import { FRAME_BYTES, type Database, type Statement } from '../store/index/database.js'

/** Existing pages that an op rewrites. Names and hashes are random keys, so in a large index ops share few of them. */
const PAGES_PER_OP = 2
/** The size of an op's new rows, excluding its names and values. */
const ROW_BYTES_PER_OP = 256
/** The names and values of an op are stored in the log, in the tree, and in its undo record. */
const COPIES = 3

/** The disk as the journal sees it; store/space.ts documents the members. */
export interface CommitRoom {
  readonly isLow: boolean
  fitsCommit(bytes: number): boolean
  hasRoomFor(bytes: number): boolean
  beforeCommit(bytes: number): void
  logChanged(): void
  makeRoom(): boolean
}

export class CommitSize {
  readonly #db: Database
  readonly #totalChanges: Statement
  /** These three fields are as of the last commit. */
  #pages = 0
  #inlinedBytes = 0
  #changes = 0
  /** Rows that the open transaction had changed when they were last counted. */
  #rows = 0

  constructor(db: Database) {
    this.#db = db
    this.#totalChanges = db.sql.prepare('SELECT total_changes()').pluck()
    this.committed()
  }

  /** The size of a transaction with `ops` that are encoded in `opBytes`, and that changes at least `rows`. */
  of(ops: number, opBytes: number, rows = 0): number {
    const rewritten = Math.min(this.#pages, Math.max(ops * PAGES_PER_OP, rows))
    return rewritten * FRAME_BYTES + ops * ROW_BYTES_PER_OP + opBytes * COPIES
  }

  /** As `of`, for the open transaction: includes its counted rows, and the content that it has put into the index. */
  open(ops: number, opBytes: number): number {
    return this.of(ops, opBytes, this.#rows) + this.#db.inlinedBytes - this.#inlinedBytes
  }

  /** Counts the changed rows after work that is not an op. `unwritten`: changed rows that SQLite has not seen yet. */
  countRows(unwritten: number): void {
    this.#rows = (this.#totalChanges.get() as number) - this.#changes + unwritten
  }

  committed(): void {
    this.#pages = this.#db.pages()
    this.#inlinedBytes = this.#db.inlinedBytes
    this.#changes = this.#totalChanges.get() as number
    this.#rows = 0
  }
}
