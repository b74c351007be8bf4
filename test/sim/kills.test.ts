/** Kills among power cuts, full disks and merges. Any number of seeds: npm run sim -- --kills --seeds N. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { runKills } from './devices/kills.js'

const SEEDS = IS_LONG ? 60 : 2

test(`seeds 1 to ${SEEDS}: a kill loses and doubles nothing, and a power cut undoes no fsync`, async (t) => {
  const total: Record<string, number> = {}
  for (let seed = 1; seed <= SEEDS; seed++)
    for (const [what, n] of Object.entries((await runKills(seed)).counts)) total[what] = (total[what] ?? 0) + n
  for (const what of ['kill', 'crash', 'full disk', 'entries']) t.ok(total[what] > 0, `${what}: ${total[what]}`)
})

test('the scenario notices a device that answers without recording', async (t) => {
  const sabotage = (d: SimDevice): void => void (d.s.replica.journal.intents.recordChange = () => true)
  await t.exception(runKills(1, { sabotage }), /wrong|is lost/)
})
