/** Full devices that only ever meet a storage device (docs/internals/simulation.md). More: npm run sim -- --shifts. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import { longTest } from '../helpers/long-test.js'
import { runShifts, VARIANTS } from './devices/shifts.js'
import { variationOf } from './devices/variation.js'

const SEEDS = VARIANTS.length * (IS_LONG ? 20 : 1)

test(`seeds 1 to ${SEEDS}: devices that work in shifts end with one tree and all their durable writes`, async (t) => {
  let resyncs = 0
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { counts } = await runShifts(seed)
    if (!counts['asked for a full device']) resyncs += counts['begun anew'] ?? 0
  }
  t.ok(resyncs > 0, `the storage device served ${resyncs} resyncs`)
})

longTest('a version of a checkout that is deleted while it is due no longer holds finality back', async (t) => {
  const { counts } = await runShifts(94014, { ...variationOf({}), isStatusWatched: true })
  t.ok(counts['conflict branch'] > 0)
})
