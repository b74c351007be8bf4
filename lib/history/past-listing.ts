/**
 * Reads a folder as it was at the end of a past millisecond, for `dfs restore`, `.dfs/at` and HTTP.
 *
 * The readers are generators, which yield wherever their caller may pause. The folder may change during a pause: a name
 * that has not changed since that time is the same whenever it is read, and the steps, which are read afterwards, tell
 * about the others. The caller must call `past.sync` before each `next`.
 */
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import type { History } from '../tree/history.js'
import { countAt } from '../tree/moments.js'
import type { NameThen, Past } from '../tree/past.js'
import type { NameStep, Step } from '../tree/steps.js'
import type { Tree } from '../tree/tree.js'
import { timeText } from '../util/parse-time.js'

/** Rows that are read between two pauses. */
const PAGE_ROWS = knob('past-listing.PAGE_ROWS', 256)

export interface PastSource {
  readonly tree: Pick<Tree, 'rows'>
  readonly history: Pick<History, 'end' | 'before'>
  readonly past: Pick<Past, 'tailOf' | 'ifBorn'>
}

export type Reading<Result> = Generator<void, Result, void>

/** Calls `visit` for each name that the folder had, in the order of their keys. */
export function* listThen(
  source: PastSource,
  dir: number,
  atMs: number,
  visit: (entry: NameThen) => void,
): Reading<void> {
  const names = new Map<string, NameThen>()
  const undo = ({ key, name, was }: NameStep): void => {
    if (was === 0) names.delete(key.toString('latin1'))
    else names.set(key.toString('latin1'), { key, name, ino: was })
  }
  const overtaken = new Set<string>()
  do {
    names.clear()
    for (let from: Buffer | undefined = Buffer.alloc(0); from; yield) {
      const rows = source.tree.rows.listDentries(dir, from, PAGE_ROWS.value)
      for (const [key, name, ino] of rows) names.set(key.toString('latin1'), { key, name, ino })
      from = rows.length < PAGE_ROWS.value ? undefined : Buffer.concat([rows[rows.length - 1][0], Buffer.alloc(1)])
    }
  } while (!(yield* undoSince(source, dir, atMs, overtaken, undo)))
  for (const [i, key] of [...names.keys()].sort().entries()) {
    if (i % PAGE_ROWS.value === 0) yield
    const entry = names.get(key)!
    // Creating an inode leaves no step in its folder, so the birth of each one has to be checked.
    if (source.past.ifBorn(entry.ino, atMs) !== 0) visit(entry)
  }
}

/** The inode that a name referred to; 0 if there was none. */
export function* lookupThen(source: PastSource, dir: number, key: Buffer, atMs: number): Reading<number> {
  const now = source.tree.rows.dentry(dir, key)
  const steps = yield* stepsSince(source, dir, key, -Infinity)
  return source.past.ifBorn(steps.at(countAt(steps, atMs))?.was ?? now, atMs)
}

/** The changes of one name since that time, oldest first. */
export function* stepsSince(source: PastSource, dir: number, key: Buffer, atMs: number): Reading<NameStep[]> {
  const steps: NameStep[] = []
  yield* eachChange(source, dir, (step) => {
    if (step.tMs > atMs && step.key.equals(key)) steps.push(step)
  })
  return steps.reverse()
}

/**
 * Calls `undo` for the changes of names in the folder after `atMs`, newest first. A name whose steps may not be in the
 * order of their times needs all of them at once. Such names are rare, so only those in `overtaken` are collected.
 * Returns false if it has added names to that set, and the caller must start again.
 */
function* undoSince(
  source: PastSource,
  dir: number,
  atMs: number,
  overtaken: Set<string>,
  undo: (step: NameStep) => void,
): Reading<boolean> {
  const collected = new Map([...overtaken].map((key) => [key, new Array<NameStep>()]))
  let earliestMs = Infinity
  yield* eachChange(source, dir, (step) => {
    if (step.tMs > earliestMs && earliestMs <= atMs) overtaken.add(step.key.toString('latin1'))
    earliestMs = Math.min(earliestMs, step.tMs)
    const steps = collected.size > 0 ? collected.get(step.key.toString('latin1')) : undefined
    if (steps) steps.push(step)
    else if (step.tMs > atMs) undo(step)
  })
  for (const steps of collected.values()) {
    const first = steps.reverse().at(countAt(steps, atMs))
    if (first) undo(first)
  }
  return overtaken.size === collected.size
}

/** Visits all changes of names in the folder, the last one first. */
function* eachChange({ history, past }: PastSource, dir: number, visit: (step: NameStep) => void): Reading<void> {
  const take = (step: Step): void => {
    if (step.what === 'name') visit(step)
  }
  // Steps move from the tail to the history during a pause, so both are delimited in one turn.
  for (const step of past.tailOf(dir).toReversed()) take(step)
  for (let { end } = history; ; yield) {
    const page = history.before(dir, end, PAGE_ROWS.value)
    for (const [, step] of page) take(step)
    if (page.length < PAGE_ROWS.value) return
    end = page[page.length - 1][0]
  }
}

/** Throws EINVAL if history is off or the time is after `untilMs`, and ENOENT if it is too old. */
export function checkPastTime(history: Pick<History, 'isOn' | 'fromMs'>, atMs: number, untilMs: number): void {
  if (!history.isOn()) {
    throw fail(
      'EINVAL',
      'history is off for this drive; to keep previous versions from now on, run dfs config set retention auto',
    )
  }
  if (atMs > untilMs) throw fail('EINVAL', `${timeText(atMs)} is in the future`)
  checkReach(history, atMs)
}

/** Throws ENOENT if the history does not go back to this time. */
export function checkReach({ fromMs }: Pick<History, 'fromMs'>, atMs: number): void {
  if (atMs >= fromMs) return
  throw fail('ENOENT', `there is no history for ${timeText(atMs)}; the history starts at ${timeText(fromMs)}`)
}
