/**
 * Chunks on some devices and not on all (docs/internals/simulation.md). Any number of
 * seeds: npm run sim -- --placed --seeds N.
 */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { runPlaced } from './devices/placed.js'
import { PLAIN } from './devices/variation.js'

const SEEDS = IS_LONG ? 12 : 2

test(`seeds 1 to ${SEEDS}: nothing is lost by placing, dropping and letting go, and every copy is where the plan wants it in the end`, async (t) => {
  const total: Record<string, number> = {}
  const events = ['chunk let go', 'chunk dropped', 'setting', 'crash', 'called lost', 'gone for good']
  // What a seed does changes with the code, so more are run until every kind of event has happened.
  for (let seed = 1; seed <= SEEDS || (seed <= 12 && events.some((what) => !total[what])); seed++) {
    const { counts } = await runPlaced(seed, { hasAutoHistory: seed % 2 === 0 })
    for (const [what, n] of Object.entries(counts)) total[what] = (total[what] ?? 0) + n
  }
  for (const what of events) t.ok((total[what] ?? 0) > 0, `${what}: ${total[what]}`)
})

// This seed once found a fault, whose situation unit/plan scripts. It is only a further sample.
longTest('seed 20, slow: no honest device is doubted', async (t) => {
  const { counts } = await runPlaced(20, { ...PLAIN, isSlow: true })
  t.absent(counts.doubted)
})

for (const [what, sabotage] of [
  ['that lets go of chunks without asking', (d: SimDevice) => { d.s.placement!.cache.holders!.confirm = (chunks) => Promise.resolve(chunks.map(() => true)) }],
  ['that fetches nothing of what it is to hold', (d: SimDevice) => { d.s.placement!.ownShare.next = () => [] }],
] as const) {
  longTest(`it is noticed: a device ${what}`, async (t) => {
    for (let seed = 1; seed < 10; seed++) {
      try {
        await runPlaced(seed, { ...PLAIN, sabotage })
      } catch (e) {
        t.ok(/lets go of|lacks|after everything was healed|failed to prove/.test((e as Error).message), (e as Error).message.slice(0, 200))
        return
      }
    }
    t.fail('9 seeds found nothing')
  })
}
