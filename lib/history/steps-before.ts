/** Reads what has happened to a file or in a folder backwards, a page at a time. */
import { knob } from '../knobs.js'
import type { History } from '../tree/history.js'
import type { Past } from '../tree/past.js'
import type { Step } from '../tree/steps.js'

/** Rows that are read at once. The first page is small, because it often has the wanted step. */
const FIRST_PAGE_ROWS = knob('steps-before.FIRST_PAGE_ROWS', 8)
const PAGE_ROWS = knob('steps-before.PAGE_ROWS', 256)

/** The steps of an inode, the last one first. `before` must be one that this reader has returned, or its sibling. */
export type StepsBefore = (ino: number, before?: Step) => AsyncGenerator<Step>

/** The reader shows the steps as they are now. `past` must have been synced, and not be synced again while it is used. */
export function stepsBefore(
  { history, past }: { history: Pick<History, 'end' | 'before'>; past: Pick<Past, 'tailOf'> },
  pause: () => Promise<void> | undefined,
): StepsBefore {
  // Later rows were not final yet, and are in the tail.
  const finalEnd = history.end
  const indexes = new WeakMap<readonly Step[], Map<Step, number>>()
  const indexIn = (tail: readonly Step[], step: Step): number => {
    if (!indexes.has(tail)) indexes.set(tail, new Map(tail.map((one, i) => [one, i])))
    return indexes.get(tail)!.get(step) ?? 0
  }
  return async function* (ino, before) {
    const row = before?.what === 'name' ? before.n : undefined
    const tail = row === undefined ? past.tailOf(ino) : []
    for (let i = (before ? indexIn(tail, before) : tail.length) - 1; i >= 0; i--) {
      yield tail[i]
      if (i % PAGE_ROWS.value === 0) await pause()
    }
    for (let [end, rows] = [row ?? finalEnd, FIRST_PAGE_ROWS.value]; ; await pause()) {
      const page = history.before(ino, end, rows)
      for (const [, step] of page) yield step
      if (page.length < rows) return
      end = page.at(-1)![0]
      rows = Math.min(PAGE_ROWS.value, rows * 4)
    }
  }
}
