/** Inserts several rows per statement, which takes half the time of one statement per row. */
import { knob } from '../../knobs.js'
import type { Db, Statement } from './database.js'

/** Rows per statement. They are inserted atomically. */
export const MANY_ROWS = knob('many-rows.MANY_ROWS', 32)

export class ManyRows {
  readonly #one: Statement
  readonly #many: Statement
  readonly #columns: number

  /** `insert`: the statement up to VALUES. */
  constructor(sql: Db, insert: string, columns: number) {
    const row = `(${new Array<string>(columns).fill('?').join()})`
    this.#one = sql.prepare(`${insert} VALUES ${row}`)
    this.#many = sql.prepare(`${insert} VALUES ${new Array<string>(MANY_ROWS.value).fill(row).join()}`)
    this.#columns = columns
  }

  /** The number of values in a full statement. */
  get most(): number {
    return MANY_ROWS.value * this.#columns
  }

  /** `values` holds the values of all rows, concatenated. After an error, the first rows may be in the table. */
  insert(values: unknown[]): void {
    const { most } = this
    if (values.length === most) return void this.#many.run(...values)
    let at = 0
    while (values.length - at >= most) this.#many.run(...values.slice(at, (at += most)))
    while (at < values.length) this.#one.run(...values.slice(at, (at += this.#columns)))
  }
}
