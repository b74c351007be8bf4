/** Splits the sources that a user has named into runs, so that `dfs put * /folder` can use batches. */
import type { Entry } from './scheduler.js'

/**
 * The entries of a run can be copied in any order. A folder is a run by itself, and a repeated destination begins a new
 * run. If `entries` throws, the entries before the error are yielded first.
 */
export async function* runsOf(entries: AsyncIterable<Entry>): AsyncGenerator<Entry[]> {
  const run = new Map<string, Entry>()
  const take = (): Entry[][] => {
    const all = [...run.values()]
    run.clear()
    return all.length > 0 ? [all] : []
  }
  try {
    for await (const entry of entries) {
      // The destination may ignore case.
      const key = entry.to.toString().normalize().toLowerCase()
      const isFolder = entry.stats.type === 'directory'
      if (isFolder || run.has(key)) yield* take()
      run.set(key, entry)
      if (isFolder) yield* take()
    }
  } catch (error) {
    yield* take()
    throw error
  }
  yield* take()
}
