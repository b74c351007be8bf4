/** After days apart, the order of the merge is not that of the times (tree/moments.ts). A short log must not stop too early. */
import type { Database } from '../store/index/database.js'
import type { Step } from '../tree/steps.js'

/** Yields the steps of `read`, the last one first, until `isEnough` returns true and no newer step than those can follow. */
export async function* newestSteps<S extends Step>(
  db: Database,
  read: () => AsyncIterable<S>,
  isEnough: () => boolean,
): AsyncGenerator<S> {
  let [count, oldestMs, wanted] = [0, Infinity, Infinity]
  for await (const step of read()) {
    yield step
    count++
    oldestMs = Math.min(oldestMs, step.tMs)
    if (wanted === Infinity && isEnough()) wanted = await countThroughNewer(db, read(), oldestMs)
    if (count >= wanted) return
  }
}

/** The number of steps up to the last one that is later than `afterMs`. */
async function countThroughNewer(db: Database, steps: AsyncIterable<Step>, afterMs: number): Promise<number> {
  const writtenMs = db.sql.prepare('SELECT since FROM history WHERE n = ?').pluck()
  let [count, found] = [0, 0]
  for await (const step of steps) {
    count++
    if (step.tMs > afterMs) found = count
    // No step is later than the time when its row, or any later row, was written.
    else if (step.what === 'name' && step.n !== undefined && (writtenMs.get(step.n) as number) <= afterMs) break
  }
  return found
}
