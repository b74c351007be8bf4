/**
 * Records which attributes this device has changed in log entries that it drops while another device is set aside. If
 * it has to resync from that device, the tree shows which op wrote each name and each file, but not each attribute.
 */
import { knob } from '../knobs.js'
import { headerIn } from '../log/entry.js'
import type { Log } from '../log/log.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import type { Database } from '../store/index/database.js'
import type { Tree, TreeSealer } from '../tree/tree.js'

/** Access times are left out, because reading a drive would add a row for every file. */
const FIELDS = ['mode', 'uid', 'gid', 'mtime'] as const
type Field = (typeof FIELDS)[number]

/** The rows of deleted inodes are removed whenever this many rows have been written. */
const PRUNE_ROWS = knob('dropped-attributes.PRUNE_ROWS', 100_000)

export interface DroppedAttribute {
  ino: number
  /** The last dropped op that changed it. */
  op: number
  /** A field of the inode, or the name of an extended attribute. */
  attribute: Field | Buffer
}

type Row = [ino: number, key: Field | Buffer, name: Buffer | null, op: number]

interface Index {
  db: Database
  log: Log
  tree: Tree
  sealer: TreeSealer
}

export class DroppedAttributes {
  readonly #index: Index
  #rowsUntilPrune = 0

  constructor(index: Index) {
    this.#index = index
  }

  /** Call this before the entries from `from` up to, but not including, `to` are dropped, in the same transaction. */
  keep(inc: number, from: number, to: number): void {
    const { sql } = this.#index.db
    if (this.#rowsUntilPrune <= 0) {
      this.#index.tree.rows.flush()
      sql.exec(`CREATE TABLE IF NOT EXISTS dropped_attribute(ino INTEGER NOT NULL, key BLOB NOT NULL, name BLOB,
        op INTEGER NOT NULL, PRIMARY KEY (ino, key)) WITHOUT ROWID;
        DELETE FROM dropped_attribute WHERE ino NOT IN (SELECT ino FROM inode)`)
      this.#rowsUntilPrune = PRUNE_ROWS.value
    }
    const put = sql.prepare(
      'INSERT INTO dropped_attribute VALUES (?,?,?,?) ON CONFLICT DO UPDATE SET op = max(op, excluded.op)',
    )
    for (let seq = from; seq < to; seq++) {
      for (const row of this.#rowsOfEntry(inc, seq)) this.#rowsUntilPrune -= put.run(...row).changes
    }
  }

  /** The recorded changes of the inodes that still exist. */
  all(): DroppedAttribute[] {
    const { db, tree, sealer } = this.#index
    if (!db.sql.prepare("SELECT 1 FROM sqlite_master WHERE name = 'dropped_attribute'").get()) return []
    const rows = db.sql.prepare('SELECT ino, key, name, op FROM dropped_attribute').raw(true).all() as Row[]
    return rows.flatMap(([ino, key, name, op]) => {
      const inode = tree.get(ino)
      if (inode?.ino !== ino) return []
      return { ino, op, attribute: name ? sealer.openValue('xattr-name', tree.globalId(inode), name) : key }
    })
  }

  #rowsOfEntry(inc: number, seq: number): Row[] {
    const { log } = this.#index
    try {
      const { firstOp } = headerIn(log.stored(inc, seq, 1)[0].signed)
      return log.ops(inc, seq).flatMap((op, i) => this.#rowsOfOp(op, inc * INO_HIGH + firstOp + i))
    } catch (error) {
      // The tree has the entry's changes, so its damage is no reason to stop the store.
      process.emitWarning(`cannot read log entry ${seq} before dropping it: ${(error as Error).message}`)
      return []
    }
  }

  #rowsOfOp(op: Op, id: number): Row[] {
    if (op.type !== 'setattr' && op.type !== 'xattr') return []
    const { tree, sealer } = this.#index
    const inode = tree.get(op.ino)
    if (!inode) return []
    const values: Partial<Record<Field, unknown>> = op
    const rows = FIELDS.filter((field) => values[field] !== undefined).map((field): Row => [inode.ino, field, null, id])
    if (op.type === 'xattr') {
      const context = tree.globalId(inode)
      const key = Buffer.from(sealer.xattrKey(context, op.name))
      rows.push([inode.ino, key, sealer.sealValue('xattr-name', context, op.name), id])
    }
    return rows
  }
}
