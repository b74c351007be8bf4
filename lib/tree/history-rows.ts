/**
 * New rows of the table `history`, which are written in batches: a statement between two kernel requests finds the CPU
 * caches cold. Call `flush` before any other use of the table.
 */
import { knob } from '../knobs.js'
import type { Database } from '../store/index/database.js'
import { ManyRows } from '../store/index/many-rows.js'

/** Enough for most new files to get their content while their first row is still here. Written in about 5 ms. */
const BATCH_ROWS = knob('history-rows.BATCH_ROWS', 1024)
const COLUMNS = 16
const [INO, AFTER, WAS, GONE] = [1, 7, 14, 15] as const

export type HistoryRow = [
  n: number,
  ino: number,
  what: number,
  how: number,
  op: number,
  t: number,
  since: number,
  after: number,
  version: number,
  size: number,
  mtime: number,
  mtimeNs: number,
  key: Buffer | null,
  name: Buffer | null,
  was: number,
  gone: number,
]

export class UnwrittenHistory {
  readonly #insert: ManyRows
  /** Their numbers are consecutive. */
  #rows: HistoryRow[] = []
  readonly #lastByInode = new Map<number, HistoryRow>()
  readonly #gone = new Set<number>()

  constructor({ sql }: Pick<Database, 'sql'>) {
    this.#insert = new ManyRows(sql, 'INSERT INTO history', COLUMNS)
  }

  add(...row: HistoryRow): void {
    if (this.#rows.length >= BATCH_ROWS.value) this.flush()
    this.#rows.push(row)
    this.#lastByInode.set(row[INO], row)
    if (row[GONE]) this.#gone.add(row[WAS])
  }

  lastOf(ino: number): HistoryRow | undefined {
    return this.#lastByInode.get(ino)
  }

  /** Whether one of these rows has taken the last name of the inode. */
  holds(ino: number): boolean {
    return this.#gone.has(ino)
  }

  /** Sets the column `after` of row `n`. Returns false if that row has been written. */
  grow(n: number, after: number): boolean {
    if (this.#rows.length === 0 || n < this.#rows[0][0]) return false
    this.#rows[n - this.#rows[0][0]][AFTER] = after
    return true
  }

  /** After an error the rows stay unwritten, so that the commit fails too. */
  flush(): void {
    if (this.#rows.length === 0) return
    this.#insert.insert(([] as unknown[]).concat(...this.#rows))
    this.#rows = []
    this.#lastByInode.clear()
    this.#gone.clear()
  }
}
