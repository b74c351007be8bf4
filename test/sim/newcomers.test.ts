/**
 * Devices that join from a storage-only one while those that write are out of reach
 * (docs/internals/simulation.md). Any number of seeds: npm run sim -- --newcomers --seeds N.
 */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import { runNewcomers } from './devices/newcomers.js'
import { PLAIN } from './devices/variation.js'

const SEEDS = IS_LONG ? 32 : 4
/** Few seeds lead to a resync, and any change in timing changes which ones do. More are run until there are enough. */
const MAX_SEEDS = 8 * SEEDS

test(`seeds 1 to ${SEEDS}: devices that join from what a storage device keeps, while others go on or are gone, have one tree with them in the end`, async (t) => {
  let anew = 0, synced = 0, again = 0
  const needsMore = (): boolean => synced <= 30 * SEEDS || anew < SEEDS / 4 || again <= SEEDS
  for (let seed = 1; seed <= SEEDS || (seed <= MAX_SEEDS && needsMore()); seed++) {
    const { counts, synced: n } = await runNewcomers(seed)
    anew += counts['begun anew'] ?? 0
    again += counts['done again'] ?? 0
    synced += n
  }
  t.ok(synced > 30 * SEEDS, `${synced} durable writes were looked for`)
  t.ok(anew >= SEEDS / 4 && again > SEEDS, `${anew} began anew since others had gone on, and did ${again} ops again`)
})

longTest('it is noticed: a device that takes the log of any newcomer, and compares no logs', async (t) => {
  for (let seed = 186; seed < 266; seed++) {
    try {
      await runNewcomers(seed, { ...PLAIN, sabotage: ({ s: { replica, inbox } }) => {
        replica.admission.isTaken = () => true
        // Without its giver an entry is not held back until the logs are known to agree.
        const deliver = inbox.deliver.bind(inbox)
        inbox.deliver = (name, from, entries) => deliver(name, from, entries)
      } })
    } catch (e) {
      t.ok(/different trees|invariant|its log has|it is gone/.test((e as Error).message), `seed ${seed}: ${(e as Error).message.slice(0, 200)}`)
      return
    }
  }
  t.fail('80 seeds found nothing')
})
