/** Submits the ops of many entries together, because with strong order each op waits for the quorum. */
import type { Clock } from '../../clock.js'
import { fail, NO_MAJORITY } from '../../errors.js'
import { knob } from '../../knobs.js'
import type { Reason } from '../../log/facts.js'
import type { Journal } from '../../log/journal.js'
import type { Op } from '../../log/ops.js'
import type { OrderEngine } from '../../order/engine.js'
import type { Space } from '../../store/space.js'
import type { Outcome, Tree } from '../../tree/tree.js'
import { TreeWriter } from '../../tree/writer/tree-writer.js'

const BATCH_ENTRIES = knob('batches.BATCH_ENTRIES', 128)

export interface SubmitHost {
  readonly space: Pick<Space, 'takeMeta'>
  readonly journal: Pick<Journal, 'check' | 'newIno'>
  readonly tree: Tree
  readonly clock: Clock
  readonly engine: Pick<OrderEngine, 'submit'>
}

/** A writer whose ops need space, but pass none of the checks of `Posix`. It throws if one is refused. */
export function batchWriter(host: SubmitHost, reason: Reason): TreeWriter<Promise<Outcome>> {
  const { tree, journal, space, engine, clock } = host
  const submit = async (op: Op): Promise<Outcome> => {
    journal.check()
    space.takeMeta()
    checkOutcome(await engine.submit(op))
    return ''
  }
  return new TreeWriter({ tree, now: () => clock.now(), newIno: () => journal.newIno(), submit }, reason)
}

export function checkOutcome(outcome: Outcome): void {
  if (outcome === '') return
  throw fail(outcome, outcome === 'EROFS' ? NO_MAJORITY : `cannot update the snapshots (${outcome}); try again`)
}

/** Like `Promise.all`, but waits for all tasks even if one fails, so that none outlives the cleanup. */
export async function allDone(tasks: Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(tasks)) if (result.status === 'rejected') throw result.reason
}

export function* batchesOf<T>(items: Iterable<T>): Generator<T[]> {
  let batch: T[] = []
  for (const item of items) {
    if (batch.push(item) < BATCH_ENTRIES.value) continue
    yield batch
    batch = []
  }
  if (batch.length > 0) yield batch
}
