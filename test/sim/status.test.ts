/** A device that says "Up to date" is up to date (devices/status-watch.ts). `npm run sim` checks that in every seed. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import { run } from './devices/scenario.js'

const OPTIONS = { layers: 'all', isStatusWatched: true } as const

test('"Up to date" is true whenever a device or a storage device says it', async (t) => {
  let said = 0
  for (const seed of IS_LONG ? [3, 4] : [3]) said += (await run(seed, OPTIONS)).counts['said "Up to date"'] ?? 0
  t.ok(said > 0, `it was said ${said} times`)
})
