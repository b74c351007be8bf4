/** Submits the ops of many entries together, because with strong order each op waits for the quorum. */
import { fail, NO_MAJORITY } from '../../errors.js'
import { knob } from '../../knobs.js'
import type { Journal } from '../../log/journal.js'
import type { Op } from '../../log/ops.js'
import type { OrderEngine } from '../../order/engine.js'
import type { Space } from '../../store/space.js'
import type { Outcome } from '../../tree/tree.js'

const BATCH_ENTRIES = knob('batches.BATCH_ENTRIES', 128)

export interface SubmitHost {
  readonly space: Pick<Space, 'takeMeta'>
  readonly journal: Pick<Journal, 'check'>
  readonly engine: Pick<OrderEngine, 'submit'>
}

/** Submits an op that needs space, without the checks of `Posix`. Throws if it is refused. */
export async function submit(host: SubmitHost, op: Op): Promise<void> {
  host.journal.check()
  host.space.takeMeta()
  checkOutcome(await host.engine.submit(op))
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
