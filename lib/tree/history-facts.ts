/**
 * The successions and reasons (lib/log/facts.ts) of the ops that have created or named something in the history. An op's
 * row in the table `history_fact` goes when its steps expire. The history of release 1.2 has none.
 */
import { REASONS, type Facts, type Succession } from '../log/facts.js'
import type { Op } from '../log/ops.js'
import type { Database, Statement } from '../store/index/database.js'
import type { Step } from './steps.js'

export type KeptFacts = Pick<Facts, 'succession' | 'reason'>

/** The op that has replaced a file by a save. */
export interface SavingOp {
  op: number
  tMs: number
}

type Row = [reason: number | null, ino: number | null, predecessor: number | null, isSave: number]

/** The facts that the history keeps of an op with these steps. */
export function keptFactsOf(op: Op, steps: readonly Step[]): KeptFacts | undefined {
  const facts = 'facts' in op ? op.facts : undefined
  const isKept = (facts?.succession ?? facts?.reason) && steps.some(({ what }) => what !== 'content')
  return isKept ? facts : undefined
}

/** The save that a program has made with an op. If dfs makes a save follow its document, that is no further save. */
export function saveIn(facts: KeptFacts | undefined): Succession | undefined {
  return facts?.succession?.isSave && !facts.reason ? facts.succession : undefined
}

/** The same as `saveIn`, as a condition on the table. */
export const IS_SAVE_SQL = 'is_save = 1 AND reason IS NULL'

export class HistoryFacts {
  readonly #insert: Statement
  readonly #delete: Statement
  readonly #byOp: Statement
  readonly #byPredecessor: Statement

  constructor({ sql }: Pick<Database, 'sql'>) {
    this.#insert = sql.prepare('INSERT OR REPLACE INTO history_fact VALUES (?,?,?,?,?,?)')
    this.#delete = sql.prepare('DELETE FROM history_fact WHERE op = ?')
    this.#byOp = sql.prepare('SELECT reason, ino, predecessor, is_save FROM history_fact WHERE op = ?').raw(true)
    this.#byPredecessor = sql.prepare(`SELECT op, t AS tMs FROM history_fact WHERE predecessor = ? AND ${IS_SAVE_SQL}`)
  }

  /** Call it when the steps of an op have got their times. */
  add(op: Op, steps: readonly Step[]): void {
    const facts = keptFactsOf(op, steps)
    if (!facts) return
    const { ino = null, predecessor = null, isSave = false } = facts.succession ?? {}
    const reason = facts.reason ? REASONS.indexOf(facts.reason) : null
    this.#insert.run(steps[0].op, steps[0].tMs, reason, ino, predecessor, Number(isSave))
  }

  remove(op: number): void {
    this.#delete.run(op)
  }

  of(op: number): KeptFacts | undefined {
    const row = this.#byOp.get(op) as Row | undefined
    if (!row) return undefined
    const [reason, ino, predecessor, isSave] = row
    return {
      ...(reason !== null && { reason: REASONS[reason] }),
      ...(ino !== null && predecessor !== null && { succession: { ino, predecessor, isSave: isSave === 1 } }),
    }
  }

  /** Several devices may have saved the same version. */
  savesOf(predecessor: number): SavingOp[] {
    return this.#byPredecessor.all(predecessor) as SavingOp[]
  }
}
