/**
 * Devices that are put back to older states, and cloned: docs/internals/simulation.md. Any number of seeds:
 * npm run sim -- --copies, --lines.
 */
import test, { type Assert } from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import { runCopies } from './devices/copies.js'
import { runLines } from './devices/lines.js'
import type { Result } from './devices/scenario.js'
import { PLAIN } from './devices/variation.js'

const SEEDS = IS_LONG ? 6 : 1
/** What a seed does changes with the code, so more are run until every kind of event has happened. */
const MAX_SEEDS = 20
/** As in `npm run sim`. */
const DRAWN = { counters: 'drawn', isStatusWatched: true } as const

async function runSeeds(t: Assert, run: (seed: number) => Promise<Result>): Promise<void> {
  const results: Result[] = []
  const total = (what: string) => results.reduce((sum, { counts }) => sum + (counts[what] ?? 0), 0)
  const isEnough = () => total('put back') + total('cloned') > 3 && ['put back', 'cloned', 'begun anew'].every(total)
  for (let seed = 1; seed <= SEEDS || (seed <= MAX_SEEDS && !isEnough()); seed++) results.push(await run(seed))
  t.ok(isEnough(), `${total('put back')} restores, ${total('cloned')} clones, ${total('begun anew')} resyncs`)
  t.ok(
    results.some(({ synced }) => synced > 0),
    'durable writes were looked for',
  )
}

test('devices that are put back to older states, or run twice, have one tree in the end, with all that was durable', async (t) => {
  await runSeeds(t, runCopies)
})

test('each line that a program has fsynced is there, once, whatever was copied', async (t) => {
  await runSeeds(t, (seed) => runLines(seed, PLAIN))
})

// What a seed does changes with the scenario, so these are only further samples. The scripted tests of such
// situations are in dropped-entries.test.ts and crossed-forks.test.ts.
longTest('seeds that have found faults', async (t) => {
  for (const seed of [19, 28, 138]) await t.execution(runCopies(seed, PLAIN), `copies, seed ${seed}`)
  for (const seed of [11, 49, 87, 114, 121, 148, 153, 220]) await t.execution(runLines(seed, PLAIN), `seed ${seed}`)
  await t.execution(runLines(7, { ...PLAIN, hasAutoHistory: true }), 'seed 7')
  await t.execution(runCopies(900069, DRAWN), 'copies, seed 900069')
  for (const seed of [301, 383])
    await t.execution(runLines(seed, { ...PLAIN, hasAutoHistory: true }), `seed ${seed}, with open logs`)
  for (const seed of [101027, 101035, 850003, 910068, 910073]) await t.execution(runLines(seed, DRAWN), `seed ${seed}`)
})
