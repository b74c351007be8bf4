/** Drives with many devices in the simulator. `npm run sim -- --many 200` runs the largest. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import { runCopies } from './devices/copies.js'
import { runMany } from './devices/many.js'
import { runRemoval } from './devices/removal.js'
import { run } from './devices/scenario.js'

test('many devices keep few links, stay one network, and end with equal trees', async (t) => {
  const { counts } = await runMany(IS_LONG ? 50 : 12, 1)
  t.ok(counts['most links'] <= 6)
  t.ok(counts.advances > counts.have, 'most announcements are short')
})

test('crashes, copied stores and removals end well when devices reach each other through others', async (t) => {
  let advances = 0
  for (let seed = 1; seed <= (IS_LONG ? 30 : 1); seed++)
    for (const scenario of [run, runCopies, runRemoval])
      advances += (await scenario(seed, { isSparse: true })).counts.advances ?? 0
  t.ok(advances > 0)
})
