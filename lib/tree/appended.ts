/**
 * Tracks the bytes that ops which may still be reordered have appended: the runs at the end of each file, after all
 * written content.
 *
 * A merge uses the runs to combine a write with appends that its device had not seen: they are moved after the written
 * content (merge.ts). Invariants, except for final ops, which every device has seen:
 * - the runs of a file are contiguous, in the order of their ops, and reach to its end;
 * - the `root` of a run is the version that the file had before it. So whichever runs are final or hidden, the first of
 *   the others has the file's root. Ops without a horizon repeat the root of the first run instead.
 */
import { INO_HIGH } from '../log/ops.js'
import type { Database, Statement } from '../store/index/database.js'
import type { Run, UndoRecorder } from './undo-record.js'

export interface AppendedRun extends Run {
  op: number
}

/** A row of the table. Its `root` column holds root * 2, plus 1 if the run is loose. */
type Row = [off: number, len: number, root: number]

function runOf([off, len, root]: Row): Run {
  return { off, len, root: Math.floor(root / 2), isLoose: root % 2 === 1 }
}

export class Appended {
  /** For each file with runs: their number, and the first one unless it has to be read again. */
  readonly #files = new Map<number, { runs: number; first?: AppendedRun | undefined }>()
  readonly #db: Database
  readonly #recorder: () => UndoRecorder | null
  readonly #get: Statement
  readonly #all: Statement
  readonly #first: Statement
  readonly #last: Statement
  readonly #put: Statement
  readonly #delete: Statement

  constructor(db: Database, recorder: () => UndoRecorder | null) {
    this.#db = db
    db.sql.exec(
      'CREATE TABLE IF NOT EXISTS appended(ino INTEGER NOT NULL, op INTEGER NOT NULL, off INTEGER NOT NULL, len INTEGER NOT NULL, root INTEGER NOT NULL, PRIMARY KEY(ino, op)) WITHOUT ROWID',
    )
    this.#recorder = recorder
    const p = (text: string) => db.sql.prepare(text)
    const q = (text: string) => db.sql.prepare(text).raw(true)
    this.#get = q('SELECT off,len,root FROM appended WHERE ino=? AND op=?')
    this.#all = q('SELECT op,off,len,root FROM appended WHERE ino=? ORDER BY off')
    this.#first = q('SELECT op,min(off),len,root FROM appended WHERE ino=?')
    // A device that has seen an op has seen all earlier ops of the same incarnation.
    this.#last = p('SELECT max(op) FROM appended WHERE ino=? AND op<?').pluck()
    this.#put = p('INSERT OR REPLACE INTO appended VALUES (?,?,?,?,?)')
    this.#delete = p('DELETE FROM appended WHERE ino=? AND op=?')
    this.reload()
  }

  reload(): void {
    this.#files.clear()
    for (const [ino, runs] of this.#db.sql
      .prepare('SELECT ino, count(*) FROM appended GROUP BY ino')
      .raw(true)
      .iterate() as Iterable<[number, number]>) {
      this.#files.set(ino, { runs })
    }
  }

  /** The version that was appended to, or undefined if the file has no runs. */
  root(ino: number): number | undefined {
    return this.first(ino)?.root
  }

  first(ino: number): AppendedRun | undefined {
    const file = this.#files.size === 0 ? undefined : this.#files.get(ino)
    if (!file || file.first) return file?.first
    const [op, ...row] = this.#first.get(ino) as [number, ...Row]
    return (file.first = { op, ...runOf(row) })
  }

  /** Whether the file has a run of this op. */
  has(ino: number, op: number): boolean {
    return this.#files.has(ino) && this.#get.get(ino, op) !== undefined
  }

  /** The runs of a file, sorted by offset. */
  of(ino: number): AppendedRun[] {
    if (!this.#files.has(ino)) return []
    return (this.#all.all(ino) as [number, ...Row][]).map(([op, ...row]) => ({ op, ...runOf(row) }))
  }

  /** The last op of each incarnation that has appended to the file. */
  lastOps(ino: number): number[] {
    if (!this.#files.has(ino)) return []
    const before = (end: number): number | null => this.#last.get(ino, end) as number | null
    const ops: number[] = []
    for (let op = before(Number.MAX_SAFE_INTEGER); op !== null; op = before(op - (op % INO_HIGH))) ops.unshift(op)
    return ops
  }

  /** null removes the run. */
  set(ino: number, op: number, to: Run | null): void {
    const file = this.#files.get(ino)
    const r = file && (this.#get.get(ino, op) as Row | undefined)
    if (!r && !to) return
    this.#recorder()?.run(ino, op, r ? runOf(r) : null)
    if (file?.first && (file.first.op === op || (to && to.off <= file.first.off))) file.first = undefined
    if (to) {
      this.#put.run(ino, op, to.off, to.len, to.root * 2 + (to.isLoose ? 1 : 0))
      if (!file) this.#files.set(ino, { runs: 1, first: { ...to, op } })
      else if (!r) file.runs++
    } else {
      this.#delete.run(ino, op)
      if (file!.runs === 1) this.#files.delete(ino)
      else file!.runs--
    }
  }

  /** Removes all runs of a file, so that their bytes count as written content. */
  clear(ino: number): void {
    for (const { op } of this.of(ino)) this.set(ino, op, null)
  }
}
