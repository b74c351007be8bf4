/**
 * Reads the history of the whole drive by ops, newest first. Unlike `readChanges`, it lets its caller pass over a batch
 * of ops by a summary, so that a change of a million files need not be read.
 */
import { slicer } from '../../clock.js'
import { knob } from '../../knobs.js'
import { REASONS, type Reason, type Succession } from '../../log/facts.js'
import type { LogFollower } from '../../order/engine.js'
import { IS_SAVE_SQL, keptFactsOf, saveIn } from '../../tree/history-facts.js'
import { INO_HIGH } from '../../tree/inode.js'
import { stepsOf, type How } from '../../tree/steps.js'
import type { Tree } from '../../tree/tree.js'
import { firstRow, HOW, WHAT, type FeedHost } from '../change-feed.js'

export interface OpsHost extends FeedHost {
  tree: Tree
  engine: FeedHost['engine'] & Pick<LogFollower, 'unsettledEntries'>
}

/** A name in a folder. `key` identifies both, and `sealed` is the name. They are in hex. */
export interface Place {
  dir: number
  key: string
  sealed: string
}

/** A name that an op has changed. If it stood for nothing before, `was` is 0 and `sealed` is empty. */
export interface NameChange extends Place {
  how: How
  was: number
  isGone: boolean
}

export interface PastOp {
  id: number
  tMs: number
  /** The ops that are read after this one are not later. This is only an estimate while the op is not final. */
  boundMs: number
  /** The last op that the history has combined with this one, or else `id`. */
  lastId: number
  names: NameChange[]
  born: number[]
  written: number[]
  save?: Pick<Succession, 'ino' | 'predecessor'> | undefined
  /** Why dfs has made the op. The history has it only for ops that create or name something. */
  reason?: Reason | undefined
}

/** The ops that come next. */
export interface Batch {
  minId: number
  maxId: number
  minMs: number
  maxMs: number
  /** Whether every second between these times has an op. */
  isSteady(): boolean
  /** Undefined if the history has changed too much since. */
  oldest(): PastOp | undefined
  /** The folders that they have changed, and the present folders of the files that they have written. */
  folders(): number[]
  /** May be true although none of them has one of these reasons. */
  hasReason(reasons: readonly Reason[]): boolean
}

type Summary = Record<'minId' | 'maxId' | 'minMs' | 'maxMs', number>
type Row = [
  number,
  number,
  number,
  number,
  number,
  number,
  number,
  number,
  number,
  string,
  string,
  ...save: (number | null)[],
]

const PAGE_ROWS = knob('read-ops.PAGE_ROWS', 512)

/** The local index of the log that an op belongs to. Within a log, ids rise. */
export function authorOf(id: number): number {
  return Math.floor(id / INO_HIGH)
}

/** `skips` is asked about each batch, and may throw to stop the reading. */
export async function* readOps(host: OpsHost, skips: (batch: Batch) => boolean): AsyncGenerator<PastOp> {
  const { engine, history, journal } = host
  const pause = slicer()
  /** For each log, the lowest id that was read. Entries may change places or become final during a pause. */
  const reached = new Map<number, number>()
  const isFresh = (id: number): boolean => id < (reached.get(authorOf(id)) ?? Infinity)
  journal.commit()
  let [revision, index] = [NaN, 0]
  for (; ; await pause()) {
    const entries = engine.unsettledEntries ?? []
    if (engine.revision !== revision) [revision, index] = [engine.revision, entries.length]
    if (--index < 0) break
    const { key, inc, first, count } = entries[index]
    const minId = inc * INO_HIGH + first
    if (count === 0 || !isFresh(minId)) continue
    reached.set(inc, minId)
    const [at, entry] = [index, entries[index]]
    const oldest = () => (engine.unsettledEntries?.[at] === entry ? unsettledOps(host, at).at(0) : undefined)
    const maxId = minId + count - 1
    const folders = () => unsettledFolders(host, at)
    const hasReason = (reasons: readonly Reason[]) =>
      engine.unsettled(at)!.ops.some(({ op }) => reasons.some((reason) => 'facts' in op && op.facts?.reason === reason))
    if (skips({ minId, maxId, minMs: key, maxMs: key, isSteady: () => true, oldest, folders, hasReason })) continue
    for (const op of unsettledOps(host, index).reverse()) if (op.tMs >= history.fromMs) yield op
  }
  for await (const op of finalOps(host, skips)) if (op.tMs >= history.fromMs && isFresh(op.id)) yield op
}

function unsettledFolders({ engine, tree }: OpsHost, index: number): number[] {
  const [folders, created] = [new Set<number>(), new Set<number>()]
  for (const { op, record } of engine.unsettled(index)!.ops) {
    if (op.type === 'create') created.add(op.ino)
    if (op.type === 'content' && !created.has(op.ino)) folders.add(tree.rows.get(op.ino)?.parent ?? 0)
    for (const image of record) if (image.t === 'dentry') folders.add(image.parent)
  }
  return [...folders]
}

function unsettledOps({ engine, history }: OpsHost, index: number): PastOp[] {
  const { key, ops } = engine.unsettled(index)!
  const clock = history.forkClock()
  return ops.flatMap(({ op, id, record }) => {
    const steps = stepsOf(op, id, record, 0)
    if (steps.length === 0) return []
    clock.place(op, steps, history.evidence(id, key), { lastMs: () => undefined, record: () => () => {} })
    const past = emptyOp(id, steps[0].tMs, Math.max(steps[0].tMs, key))
    past.save = saveIn(keptFactsOf(op, steps))
    past.reason = 'facts' in op ? op.facts?.reason : undefined
    for (const step of steps) {
      if (step.what !== 'name') past[step.what === 'birth' ? 'born' : 'written'].push(step.ino)
      else {
        const { ino: dir, how, was, isGone } = step
        past.names.push({ dir, key: step.key.toString('hex'), sealed: step.name.toString('hex'), how, was, isGone })
      }
    }
    return past
  })
}

async function* finalOps({ db, history }: OpsHost, skips: (batch: Batch) => boolean): AsyncGenerator<PastOp> {
  const pause = slicer()
  const query = (columns: string, join = '', order = '') =>
    db.sql.prepare(`SELECT ${columns} FROM history h ${join} WHERE n >= ? AND n < ? ${order}`)
  const summary = query('min(op) AS minId, max(op) AS maxId, min(t) AS minMs, max(t) AS maxMs')
  const steady = query('count(DISTINCT t / 1000) > max(t) / 1000 - min(t) / 1000').pluck()
  const folders = query(
    `DISTINCT iif(what = ${WHAT.indexOf('name')}, h.ino, ifnull(i.parent, 0))`,
    'LEFT JOIN inode i ON i.ino = h.ino',
  ).pluck()
  const rows = query(
    'h.op, h.t, since, after, h.ino, what, how, was, gone, lower(hex(key)), lower(hex(name)), ' +
      `iif(${IS_SAVE_SQL}, f.ino, NULL), predecessor, reason`,
    'LEFT JOIN history_fact f ON f.op = h.op',
    'ORDER BY n DESC',
  ).raw(true)
  const reasonsIn = query('DISTINCT reason', 'JOIN history_fact USING (op)').pluck()
  history.flush()
  const first = firstRow(db)
  const opAt = db.sql.prepare('SELECT op FROM history WHERE n = ?').pluck()
  for (let from = history.end; from > first; await pause()) {
    const to = from
    from = Math.max(first, to - PAGE_ROWS.value)
    // A page holds whole ops, so that it can be passed over.
    const op: unknown = opAt.get(from)
    while (op !== undefined && from > first && opAt.get(from - 1) === op) from--
    const page = [from, to]
    const found = summary.get(page) as Summary | { minId: null }
    if (found.minId === null) continue
    const batch: Batch = {
      ...found,
      isSteady: () => found.maxMs - found.minMs <= 1000 || steady.get(page) === 1,
      oldest: () => opsOf(rows.all(page) as Row[]).at(-1),
      folders: () => folders.all(page) as number[],
      hasReason: (reasons) => (reasonsIn.all(page) as number[]).some((one) => reasons.includes(REASONS[one])),
    }
    if (!skips(batch)) yield* opsOf(rows.all(page) as Row[])
  }
}

function opsOf(rows: Row[]): PastOp[] {
  const ops: PastOp[] = []
  for (const [id, tMs, sinceMs, after, ino, what, how, was, gone, key, sealed, saved, predecessor, reason] of rows) {
    if (ops.at(-1)?.id !== id) ops.push(emptyOp(id, tMs, Math.max(tMs, sinceMs)))
    const op = ops.at(-1)!
    if (reason !== null) op.reason = REASONS[reason]
    if (saved && predecessor) op.save = { ino: saved, predecessor }
    if (WHAT[what] === 'name') op.names.push({ dir: ino, key, sealed, how: HOW[how], was, isGone: gone === 1 })
    else op[WHAT[what] === 'birth' ? 'born' : 'written'].push(ino)
    if (authorOf(after) === authorOf(id)) op.lastId = Math.max(op.lastId, after)
  }
  return ops
}

function emptyOp(id: number, tMs: number, boundMs: number): PastOp {
  return { id, tMs, boundMs, lastId: id, names: [], born: [], written: [] }
}
