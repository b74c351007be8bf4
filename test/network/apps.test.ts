/** One short seed of npm run soak -- apps: real programs on three daemons lose no data under injected faults. */
import test from 'brittle'
import { runSeed } from '../soak/apps/seed.js'

const isRoot = process.geteuid!() === 0
if (!isRoot) console.log('# skipped: network namespaces need root')
const OPTIONS = { skip: !isRoot }

test('programs on two devices lose nothing in a kill, a sleep and a cut', OPTIONS, async (t) => {
  const { faults, checked, diagnosis } = await runSeed({
    seed: 1,
    steps: 40,
    locks: 'connected',
    troubles: ['kill', 'sleep', 'cut'],
  })
  for (const line of diagnosis) t.comment(line)
  t.alike(faults, [])
  t.alike(
    [...checked].filter(([, count]) => count === 0),
    [],
    'every program has saved something',
  )
})
