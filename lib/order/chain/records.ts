/**
 * The record file system that a chain also offers: files of records of 512 bytes in one flat name space, appended and
 * never changed.
 *
 * Its state is that of the chain: ops count in the order of their blocks, and what breaks the rules there has no
 * effect. So a name is made once, however many devices asked for it. `height` says by which block a row came, and by
 * which it went: a reorganisation takes rows back by it.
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

  /** `counter`: of the op in its log. */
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

  /** What came above `height` is taken back. */
  cut(height: number): void {
    this.#run('DELETE FROM record WHERE height > ?', height)
    this.#run('DELETE FROM record_file WHERE height > ?', height)
    this.#run('UPDATE record_file SET gone = NULL WHERE gone > ?', height)
  }

  /** What went up to `height` does not come back. */
  settle(height: number): void {
    this.#run('DELETE FROM record WHERE file IN (SELECT op FROM record_file WHERE gone <= ?)', height)
    this.#run('DELETE FROM record_file WHERE gone <= ?', height)
  }

  #file(key: Buffer): number | undefined {
    return this.#get<{ op: number }>('SELECT op FROM record_file WHERE key = ? AND gone IS NULL', key)?.op
  }
  /** They are numbered from 0 on, without gaps. To count them takes long where there are many. */
  #countOf(file: number): number {
    return this.#get<{ n: number }>('SELECT ifnull(max(n) + 1, 0) AS n FROM record WHERE file = ?', file)!.n
  }

  names(): Buffer[] {
    const rows = this.#db.sql
      .prepare('SELECT key, name FROM record_file WHERE gone IS NULL ORDER BY height, op')
      .all() as { key: Buffer; name: Buffer }[]
    return rows.map(({ key, name }) => this.#sealer.openValue('xattr-value', key, name))
  }

  /** undefined: there is no such file. */
  count(name: Buffer): number | undefined {
    const file = this.#file(this.#sealer.xattrKey(FILES, name))
    return file === undefined ? undefined : this.#countOf(file)
  }

  read(name: Buffer, n: number): Buffer | undefined {
    const key = this.#sealer.xattrKey(FILES, name)
    const row = this.#get<{ data: Buffer }>('SELECT data FROM record WHERE file = ? AND n = ?', this.#file(key), n)
    return row && this.#sealer.openValue('xattr-value', key, row.data)
  }

  /** What an op has done that is in a block: its record's number, or 0 for a file that it made. undefined: nothing. */
  resultOf(id: number): number | undefined {
    if (this.#get('SELECT 1 FROM record_file WHERE op = ?', id)) return 0
    return this.#get<{ n: number }>('SELECT n FROM record WHERE op = ?', id)?.n
  }
}
