/** Devices are removed while others write (docs/internals/simulation.md). More seeds: npm run sim -- --removal. */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import { runRemoval, VARIANTS } from './devices/removal.js'
import { PLAIN } from './devices/variation.js'

const SEEDS = VARIANTS.length * (IS_LONG ? 20 : 1)

test(`seeds 1 to ${SEEDS}: after removals, the others have one tree and all their durable writes`, async (t) => {
  const total = { synced: 0, resyncs: 0 }
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { counts, synced } = await runRemoval(seed)
    total.synced += synced
    total.resyncs += counts['begun anew'] ?? 0
  }
  t.ok(total.synced > 10 * SEEDS, `${total.synced} durable writes were looked for`)
  t.ok(total.resyncs > 0, `${total.resyncs} devices dropped what a removed device had sent them`)
})

longTest('with the boxes of release 9a4394ee, the thief obtains a secret', async (t) => {
  const run = async () => {
    for (let seed = 1; seed <= 20; seed++) await runRemoval(seed, { ...PLAIN, hasOldBoxes: true })
  }
  await t.exception(run, /the thief can decrypt/)
})

// Each of these seeds has lost a durable write or ended with different trees. What a seed does changes with the
// scenario, so they are only further samples. thief-side.test.ts scripts the situations of the last two.
longTest('seeds that have found faults', async (t) => {
  for (const seed of [23, 27, 54, 162])
    t.ok((await runRemoval(seed, { ...PLAIN, isHonest: true })).synced > 0, `seed ${seed}`)
  for (const seed of [168, 198, 96_018, 96_024]) t.ok((await runRemoval(seed)).synced > 0, `seed ${seed}`)
})
