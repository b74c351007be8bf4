/**
 * The chain's tables in the index: blocks, the place of each entry, stamps and records. Rows are written in the same
 * transaction as the entries that contain the blocks, or as the reordering that the blocks cause.
 */
import { Reader, Writer } from '../../util/codec.js'
import { decodeVector, encodeVector, type Vector } from '../../log/version-vector.js'
import type { StampOp } from '../../log/ops.js'
import type { Database, Statement } from '../../store/index/database.js'
import type { ChainState, Node } from './node.js'
import type { Records } from './records.js'

export interface NodeRow extends ChainState {
  bytes: Buffer
  inc: number
  seq: number
  context: Vector
  isMain: boolean
}

export class ChainTables {
  readonly records: Records
  readonly #db: Database
  readonly #add: Statement
  readonly #connect: Statement
  readonly #finish: Statement
  readonly #forget: Statement
  readonly #place: Statement
  readonly #stamp: Statement

  constructor(db: Database, records: Records) {
    this.#db = db
    this.records = records
    this.#add = db.sql.prepare('INSERT OR REPLACE INTO block VALUES (?,?,?,?,?,?,?,0)')
    this.#connect = db.sql.prepare('UPDATE block SET main = 1 WHERE hash = ?')
    this.#finish = db.sql.prepare("UPDATE block SET state = NULL, context = x'' WHERE hash = ?")
    this.#forget = db.sql.prepare('DELETE FROM block WHERE hash = ?')
    this.#place = db.sql.prepare('INSERT OR IGNORE INTO block_place VALUES (?,?,?,?)')
    this.#stamp = db.sql.prepare('INSERT OR REPLACE INTO stamp VALUES (?,?,?,?,?)')
  }

  /** The blocks that are not final, and the last final one. Parents come first. */
  nodes(): NodeRow[] {
    const rows: NodeRow[] = []
    const all = this.#db.sql
      .prepare('SELECT bytes,inc,seq,context,state,main FROM block ORDER BY height DESC')
      .raw(true)
    for (const row of all.iterate()) {
      const [bytes, inc, seq, context, state, main] = row as [Buffer, number, number, Buffer, Buffer | null, number]
      // All lower blocks are final, and there may be many.
      if (state === null) break
      rows.push({ bytes, inc, seq, context: decodeVector(context), isMain: main === 1, ...decodeState(state) })
    }
    return rows.reverse()
  }

  add(n: Node, bytes: Buffer): void {
    this.#add.run(n.hash, n.height, n.inc, n.seq, bytes, encodeVector(n.context), encodeState(n))
  }

  /** Removes everything above `height` from the main branch. */
  cut(height: number): void {
    this.#db.sql.prepare('UPDATE block SET main = 0 WHERE height > ? AND main = 1').run(height)
    for (const table of ['block_place', 'stamp']) {
      this.#db.sql.prepare(`DELETE FROM ${table} WHERE height > ?`).run(height)
    }
    this.records.cut(height)
  }

  connect(n: Node): void {
    this.#connect.run(n.hash)
  }

  /**
   * Records that a log's ops below `op`, and its entries up to `seq`, are placed at or below `height`. Entries without
   * ops end at the same `op`, so a later block that places only those must not replace the row.
   */
  place(inc: number, op: number, seq: number, height: number): void {
    this.#place.run(inc, op, seq, height)
  }

  stamp(op: StampOp, height: number, index: number): void {
    this.#stamp.run(height, index, op.ino, op.version, op.stamp)
  }

  /** Drops a block's state, which is no longer needed once a later block is final. */
  finish(n: Node): void {
    this.#finish.run(n.hash)
  }

  /** Deletes a block whose branch can no longer become the main one. */
  forget(n: Node): void {
    this.#forget.run(n.hash)
  }

  // --- queries ---

  /** The blocks of the main branch, starting at `height`. */
  blocks(height: number, limit: number): Buffer[] {
    return this.#db.sql
      .prepare('SELECT bytes FROM block WHERE main = 1 AND height >= ? ORDER BY height LIMIT ?')
      .pluck()
      .all(height, limit) as Buffer[]
  }

  /** The height of an op, or undefined if it is in no block. */
  heightOfOp(inc: number, counter: number): number | undefined {
    return this.#db.sql
      .prepare('SELECT height FROM block_place WHERE inc = ? AND op > ? ORDER BY op LIMIT 1')
      .pluck()
      .get(inc, counter) as number | undefined
  }

  /** The earliest placed stamp of a version of a file. */
  stampOf(ino: number, version: number): { height: number; index: number; stamp: Buffer } | undefined {
    return this.#db.sql
      .prepare('SELECT height, n AS "index", stamp FROM stamp WHERE ino = ? AND version = ? ORDER BY height, n')
      .get(ino, version) as { height: number; index: number; stamp: Buffer } | undefined
  }

  /** All stamps that a block has, in order. */
  stampsAt(height: number): Buffer[] {
    return this.#db.sql.prepare('SELECT stamp FROM stamp WHERE height = ? ORDER BY n').pluck().all(height) as Buffer[]
  }
}

function encodeState(s: ChainState): Buffer {
  const w = new Writer(256)
  w.bytes(encodeVector(s.covered))
  w.uint(s.coins.size)
  for (const [device, coins] of s.coins) {
    w.fixed(Buffer.from(device, 'hex'))
    w.int(coins)
  }
  w.uint(s.pace.base)
  w.uint(s.pace.sincePress)
  w.uint(s.pace.height)
  w.uint(s.pace.timeMs)
  w.uint(s.total)
  return w.take()
}

function decodeState(bytes: Buffer): ChainState {
  const r = new Reader(bytes)
  const covered = decodeVector(r.bytes(1 << 20))
  const coins = new Map<string, number>()
  for (let n = r.count(1 << 16); n > 0; n--) coins.set(r.fixed(32).toString('hex'), r.int())
  const pace = { base: r.uint(), sincePress: r.uint(), height: r.uint(), timeMs: r.uint() }
  return { covered, coins, pace, total: r.uint() }
}
