/** Finds the removals that were only a step of saving a document (saves.ts), whatever the names of their files. */
import { knob } from '../knobs.js'
import type { Step } from '../tree/steps.js'
import type { Tree } from '../tree/tree.js'
import { RecentMap } from '../util/recent-map.js'
import type { NameChange } from './change-feed.js'
import { areTogether, isWrittenFor, SAVE_GAP_MS } from './saves.js'

/** The most steps between the move of a file to its backup name, and its removal. */
const LOOKAHEAD_STEPS = 64
const REMEMBERED_NAMES = knob('save-leftovers.REMEMBERED_NAMES', 65_536, 64)

export interface Departure {
  step: NameChange
  /** `backup`: the old version, under another name. `replaced`: the old version, whose successor has moved on. */
  role?: 'backup' | 'replaced'
}

/** Takes the steps that took a name from a file, newest first, and returns them in the same order. */
export async function* withRoles(
  tree: Tree,
  steps: AsyncIterable<NameChange>,
  birthOf: (ino: number) => Promise<Step | undefined>,
): AsyncGenerator<Departure> {
  const waiting: Departure[] = []
  /** By key, the file that a name lost next. 0 if that was deleted. */
  const successors = new RecentMap<string, number>(REMEMBERED_NAMES.value)
  const removed = new Map<number, Departure>()
  for await (const step of steps) {
    const [departure, key]: [Departure, string] = [{ step }, step.key.toString('latin1')]
    const [successor, removal] = [successors.get(key), removed.get(step.was)]
    successors.set(key, step.how === 'rename' ? step.was : 0)
    if (step.how === 'unlink' && step.isGone) {
      removed.set(step.was, departure)
      const birth = successor && tree.rows.dentry(step.ino, step.key) === 0 ? await birthOf(successor) : undefined
      if (birth && areTogether(birth, step)) departure.role = 'replaced'
    } else if (step.how === 'rename' && removal && removal.step.ino === step.ino && areTogether(step, removal.step)) {
      const birth = await birthOf(successor ?? tree.rows.dentry(step.ino, step.key))
      const isSave = birth && birth.ino !== step.was && isWrittenFor(birth, step) && birth.tMs <= step.tMs + SAVE_GAP_MS
      if (isSave && birth.op < removal.step.op) removal.role = 'backup'
    }
    if (waiting.push(departure) <= LOOKAHEAD_STEPS) continue
    const oldest = waiting.shift()!
    if (removed.get(oldest.step.was) === oldest) removed.delete(oldest.step.was)
    yield oldest
  }
  yield* waiting
}
