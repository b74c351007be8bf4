/**
 * The record file system that a chain also offers: append-only files of 512-byte records in a flat namespace.
 *
 * Its state follows the chain. Ops take effect in block order, and an op that breaks the rules at its position has no
 * effect. So a name is created only once, however many devices asked for it. Each row stores the heights of the blocks
 * that created and deleted it, so that a reorganisation can roll it back.
 */
import { MAX_RECORDS } from '../../limits.js'
import { INO_HIGH, type RecordOp } from '../../log/ops.js'
import type { Database } from '../../store/index/database.js'
import type { TreeSealer } from '../../tree/tree.js'

const FILES = Buffer.from('records')

export class Records {
  readonly #db: Database
  readonly #sealer: Pick<TreeSealer, 'xattrKey' | 'sealValue' | 'openValue'>

  constructor(db: Database, sealer: Pick<TreeSealer, 'xattrKey' | 'sealValue' | 'openValue'>) {
    this.#db = db
    this.#sealer = sealer
  }

  #run(text: string, ...values: unknown[]): void {
    this.#db.sql.prepare(text).run(...values)
  }
  #get<T>(text: string, ...values: unknown[]): T | undefined {
    return this.#db.sql.prepare(text).get(...values) as T | undefined
  }

  /** `counter` is the op's counter in its log. */
  apply(op: RecordOp, inc: number, counter: number, height: number): void {
    const key = this.#sealer.xattrKey(FILES, op.name)
    const file = this.#file(key)
    const id = inc * INO_HIGH + counter
    if (op.action === 'create') {
      if (!file) {
        this.#run(
          'INSERT OR REPLACE INTO record_file VALUES (?,?,?,?,NULL)',
          id,
          key,
          this.#sealer.sealValue('xattr-value', key, op.name),
          height,
        )
      }
    } else if (!file) return
    else if (op.action === 'delete') this.#run('UPDATE record_file SET gone = ? WHERE op = ?', height, file)
    else {
      const n = this.#countOf(file)
      if (n < MAX_RECORDS) {
        this.#run(
          'INSERT OR REPLACE INTO record VALUES (?,?,?,?,?)',
          file,
          n,
          id,
          this.#sealer.sealValue('xattr-value', key, op.data),
          height,
        )
      }
    }
  }

  /** Rolls back all changes above `height`. */
  cut(height: number): void {
    this.#run('DELETE FROM record WHERE height > ?', height)
    this.#run('DELETE FROM record_file WHERE height > ?', height)
    this.#run('UPDATE record_file SET gone = NULL WHERE gone > ?', height)
  }

  /** Permanently removes the files that were deleted at or below `height`. */
  settle(height: number): void {
    this.#run('DELETE FROM record WHERE file IN (SELECT op FROM record_file WHERE gone <= ?)', height)
    this.#run('DELETE FROM record_file WHERE gone <= ?', height)
  }

  #file(key: Buffer): number | undefined {
    return this.#get<{ op: number }>('SELECT op FROM record_file WHERE key = ? AND gone IS NULL', key)?.op
  }
  /** Records are numbered from 0 without gaps, so this uses max(n): count(*) is slow for large files. */
  #countOf(file: number): number {
    return this.#get<{ n: number }>('SELECT ifnull(max(n) + 1, 0) AS n FROM record WHERE file = ?', file)!.n
  }

  names(): Buffer[] {
    const rows = this.#db.sql
      .prepare('SELECT key, name FROM record_file WHERE gone IS NULL ORDER BY height, op')
      .all() as { key: Buffer; name: Buffer }[]
    return rows.map(({ key, name }) => this.#sealer.openValue('xattr-value', key, name))
  }

  /** Returns undefined if there is no such file. */
  count(name: Buffer): number | undefined {
    const file = this.#file(this.#sealer.xattrKey(FILES, name))
    return file === undefined ? undefined : this.#countOf(file)
  }

  read(name: Buffer, n: number): Buffer | undefined {
    const key = this.#sealer.xattrKey(FILES, name)
    const row = this.#get<{ data: Buffer }>('SELECT data FROM record WHERE file = ? AND n = ?', this.#file(key), n)
    return row && this.#sealer.openValue('xattr-value', key, row.data)
  }

  /** The result of an op in a block: its record's number, 0 if it created a file, or undefined if it had no effect. */
  resultOf(id: number): number | undefined {
    if (this.#get('SELECT 1 FROM record_file WHERE op = ?', id)) return 0
    return this.#get<{ n: number }>('SELECT n FROM record WHERE op = ?', id)?.n
  }
}
