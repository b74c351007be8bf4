/**
 * Reads the history of the whole drive, newest first: the changes that are not final yet, and then the table `history`.
 * It shows the changes as they were when the reading began, and lets other work run in between.
 */
import { deserialize, serialize } from 'node:v8'
import { slicer } from '../clock.js'
import { knob } from '../knobs.js'
import type { Database } from '../store/index/database.js'
import { OP_ROWS, type History } from '../tree/history.js'
import { keptFactsOf, saveIn, type SavingOp } from '../tree/history-facts.js'
import type { PastHost } from '../tree/past.js'
import { stepsOf, type How, type NameStep, type Step } from '../tree/steps.js'
import { roleOf, type RoleInSave } from './saves.js'

export interface FeedHost {
  db: Database
  history: History
  engine: PastHost['engine']
  journal: { commit(): void }
}

/**
 * A step without the details of file contents. After days apart, times are not in order (tree/moments.ts), but no change
 * that is read after this one is later than `boundMs`.
 */
export type Change = (NameStep | { what: 'birth' | 'content'; ino: number; op: number; tMs: number }) & {
  boundMs: number
}

export type NameChange = Change & { what: 'name' }

/** The numbers in the columns `what` and `how`. */
export const WHAT: Step['what'][] = ['birth', 'content', 'name']
export const HOW: How[] = ['other', 'create', 'link', 'unlink', 'rename']
const PAGE_ROWS = knob('change-feed.PAGE_ROWS', 512)
const SEARCH_ROWS = knob('change-feed.SEARCH_ROWS', 16_384)

/** `key` and `name` are in hex, because allocating Buffers in SQLite's driver would dominate the time. */
type Row = [ino: number, what: number, how: number, op: number, was: number, gone: number, key: string, name: string]
type StoredRow = [n: number, tMs: number, sinceMs: number, ...row: Row]

/**
 * `departures`: only the steps that took a name from a file or folder. `leaving`: those that did so in these folders.
 * `entering`: those whose op has renamed it into these folders. `bornIn`: at least the births of this folder's entries.
 */
type Wanted = 'all' | 'departures' | { leaving: number[] } | { entering: number[] } | { bornIn: number }

/** The time before which the reader needs no more changes. It only rises. */
export type Floor = () => number

/** A step that took a name from a file or folder. */
export interface Departure {
  step: NameChange
  role: RoleInSave | undefined
}

export async function* readChanges(host: FeedHost, wanted: Wanted, floor?: Floor): AsyncGenerator<Change> {
  yield* changesFrom(host, wanted, await readTail(host, wanted), floor)
}

export async function* readDepartures(host: FeedHost): AsyncGenerator<Departure> {
  const start = await readTail(host, 'departures')
  const savesOf = (ino: number): SavingOp[] => [...start.tail.savesOf(ino), ...host.history.facts.savesOf(ino)]
  for await (const step of changesFrom(host, 'departures', start)) {
    if (step.what !== 'name') continue
    yield { step, role: step.how === 'unlink' && step.isGone ? roleOf(step, savesOf(step.was)) : undefined }
  }
}

async function* changesFrom(
  host: FeedHost,
  wanted: Wanted,
  { tail, end, finalMs }: Start,
  floor?: Floor,
): AsyncGenerator<Change> {
  const { db, history } = host
  const pause = slicer()
  // After a resync, a folder's log also has the births that are dated before the start of the history.
  const isInRange = (tMs: number): boolean => tMs >= history.fromMs || wantsBirths(wanted)
  for (const change of tail.newestFirst(finalMs)) {
    if (isInRange(change.tMs)) yield change
    await pause()
  }
  history.flush()
  const select = db.sql
    .prepare(
      `SELECT n, t, since, ino, what, how, op, was, gone, hex(key), hex(name) FROM history h
      WHERE n >= ? AND n < ? ${filterOf(wanted)} ORDER BY n DESC`,
    )
    .raw(true)
  let first = firstRow(db)
  for (let to = end; to > first; to -= PAGE_ROWS.value) {
    if (floor && floor() > -Infinity) {
      first = await firstRowSince(db, first, to, floor(), pause)
      floor = undefined
    }
    for (const [n, tMs, sinceMs, ...row] of select.all(Math.max(first, to - PAGE_ROWS.value), to) as StoredRow[]) {
      if (isInRange(tMs)) yield toChange(row, tMs, sinceMs, n)
      await pause()
    }
    await pause()
  }
}

/**
 * The first row in [from, to) whose time is at least `timeMs`, or `to`. The rows of an import are written together, long
 * after their times, so `since` alone would leave all of them to be decoded.
 */
async function firstRowSince(
  db: Database,
  from: number,
  to: number,
  timeMs: number,
  pause: () => unknown,
): Promise<number> {
  const search = db.sql.prepare('SELECT n FROM history WHERE n >= ? AND n < ? AND t >= ? ORDER BY n LIMIT 1').pluck()
  const writtenMs = db.sql.prepare('SELECT since FROM history WHERE n < ? ORDER BY n DESC LIMIT 1').pluck()
  let found = to
  for (let end = to; end > from && (writtenMs.get(end) as number) >= timeMs; end -= SEARCH_ROWS.value) {
    found = (search.get(Math.max(from, end - SEARCH_ROWS.value), end, timeMs) as number | undefined) ?? found
    await pause()
  }
  return found
}

/** Whether anything has expired since history was turned on. */
export function hasExpiredChanges(db: Database): boolean {
  const oldest = oldestRow(db)
  return oldest !== Infinity && oldest > firstValidRow(db)
}

/** The number of the first row that counts; Infinity if there is none. */
export function firstRow(db: Database): number {
  return Math.max(firstValidRow(db), oldestRow(db))
}

/** Earlier rows are left over from before history was last turned off. */
function firstValidRow(db: Database): number {
  return db.getMeta('history_first') ?? 1
}

function oldestRow(db: Database): number {
  return (db.sql.prepare('SELECT min(n) FROM history').pluck().get() as number | null) ?? Infinity
}

function filterOf(wanted: Wanted): string {
  if (typeof wanted === 'string') return wanted === 'all' ? '' : 'AND was <> 0'
  if ('bornIn' in wanted)
    return `AND what = ${WHAT.indexOf('birth')} AND EXISTS (SELECT 1 FROM dentry d WHERE d.ino = h.ino AND +d.parent = ${wanted.bornIn})`
  if ('leaving' in wanted) return `AND was <> 0 AND ino IN (${wanted.leaving.join()})`
  const folders = wanted.entering.join()
  return `AND was <> 0 AND how = ${HOW.indexOf('rename')} AND ino NOT IN (${folders}) AND EXISTS (SELECT 1 FROM history o
    WHERE o.n BETWEEN h.n - ${OP_ROWS} AND h.n + ${OP_ROWS} AND o.op = h.op AND +o.ino IN (${folders}))`
}

function wantsBirths(wanted: Wanted): wanted is { bornIn: number } {
  return typeof wanted === 'object' && 'bornIn' in wanted
}

/** `steps` are all those of its op. */
function isWanted(step: Step, steps: Step[], wanted: Wanted): boolean {
  if (wanted === 'all') return true
  if (wantsBirths(wanted)) return step.what === 'birth'
  if (step.what !== 'name' || step.was === 0) return false
  if (wanted === 'departures') return true
  if ('leaving' in wanted) return wanted.leaving.includes(step.ino)
  const isInside = ({ ino }: Step): boolean => wanted.entering.includes(ino)
  return step.how === 'rename' && !isInside(step) && steps.some(isInside)
}

interface Start {
  tail: Tail
  end: number
  finalMs: number
}

/**
 * Collects the steps that are not final, with the times that the history will give them. `end` is the history's next
 * row at that moment, so that a step that becomes final later is not read twice.
 */
async function readTail(host: FeedHost, wanted: Wanted): Promise<Start> {
  const { engine, history, journal } = host
  const pause = slicer()
  const hasFiles = wanted === 'all' || wantsBirths(wanted)
  for (;;) {
    journal.commit()
    const { revision } = engine
    const tail = new Tail()
    const clock = history.forkClock()
    const finalMs = clock.latestMs
    const lastMs = new Map<number, number>()
    for (let index = 0; engine.revision === revision; index++) {
      const entry = engine.unsettled(index)
      if (!entry) return { tail, end: history.end, finalMs }
      for (const { op, id, record } of entry.ops) {
        const steps = stepsOf(op, id, record, 0)
        if (steps.length === 0) continue
        clock.place(op, steps, history.evidence(id, entry.key), {
          lastMs: (ino) => lastMs.get(ino) ?? history.lastMs(ino),
          record() {
            for (const { ino, what, tMs } of steps) if (what === 'name' || hasFiles) lastMs.set(ino, tMs)
            const save = saveIn(keptFactsOf(op, steps))
            if (save) tail.addSave(save.predecessor, { op: id, tMs: steps[0].tMs })
            return tail.add(steps.filter((step) => isWanted(step, steps, wanted)))
          },
        })
      }
      await pause()
    }
  }
}

/** Steps in serialized pages. As objects they would take several times as much memory. */
class Tail {
  readonly #pages: Buffer[] = []
  readonly #times: number[] = []
  #rows: Row[] = []
  /** By the file that they have replaced. */
  readonly #saves = new Map<number, SavingOp[]>()

  addSave(predecessor: number, save: SavingOp): void {
    this.#saves.set(predecessor, [...this.savesOf(predecessor), save])
  }

  savesOf(predecessor: number): SavingOp[] {
    return this.#saves.get(predecessor) ?? []
  }

  /** Returns a function that corrects the time of these steps. */
  add(steps: Step[]): (toMs: number) => void {
    const from = this.#times.length
    for (const step of steps) {
      this.#times.push(step.tMs)
      if (this.#rows.push(toRow(step)) < PAGE_ROWS.value) continue
      this.#pages.push(serialize(this.#rows))
      this.#rows = []
    }
    const to = this.#times.length
    return (toMs) => void this.#times.fill(toMs, from, to)
  }

  /** Empties the tail. No final step is later than `finalMs`. */
  *newestFirst(finalMs: number): Generator<Change> {
    const bounds = this.#times.map((tMs) => (finalMs = Math.max(finalMs, tMs)))
    for (let rows = this.#rows; ;) {
      for (let row = rows.pop(); row; row = rows.pop())
        yield toChange(row, this.#times.pop()!, bounds.pop()!, undefined)
      const page = this.#pages.pop()
      if (!page) return
      rows = deserialize(page) as Row[]
    }
  }
}

function toRow(step: Step): Row {
  const what = WHAT.indexOf(step.what)
  if (step.what !== 'name') return [step.ino, what, 0, step.op, 0, 0, '', '']
  const { ino, how, op, was, isGone, key, name } = step
  return [ino, what, HOW.indexOf(how), op, was, Number(isGone), key.toString('hex'), name.toString('hex')]
}

function toChange(
  [ino, kind, how, op, was, gone, key, name]: Row,
  tMs: number,
  boundMs: number,
  n: number | undefined,
): Change {
  const what = WHAT[kind]
  if (what !== 'name') return { what, ino, op, tMs, boundMs }
  const isGone = gone === 1
  return {
    what,
    ino,
    op,
    tMs,
    boundMs,
    how: HOW[how],
    was,
    isGone,
    n,
    key: Buffer.from(key, 'hex'),
    name: Buffer.from(name, 'hex'),
  }
}
