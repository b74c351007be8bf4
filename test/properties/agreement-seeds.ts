/**
 * npm run soak -- agreement [--seeds N] [--from SEED] [--steps N] [--loss-only] [--program FILE]
 *
 * Checks the scripts of N seeds for loss and exposure, and for convergence unless `--loss-only` is given. It prints the
 * essential steps of those that fail. Add these to loss.test.ts or convergence.test.ts.
 * `--program` checks the `dist/bin/dfs.js` of another build.
 */
import { resolve } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { buildOf } from '../helpers/convergence/build.js'
import { failureOf, type Script } from '../helpers/convergence/play.js'
import { checkSeed, checkSeedMarkers, scriptOf, shortened, withUniqueTexts } from '../helpers/convergence/random.js'

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '20000' },
    from: { type: 'string', default: '1' },
    steps: { type: 'string', default: '80' },
    program: { type: 'string' },
    'loss-only': { type: 'boolean' },
  },
})
const [seeds, from, steps] = [values.seeds, values.from, values.steps].map(Number)
if (![seeds, from, steps].every((n) => Number.isInteger(n) && n > 0)) {
  console.error('--seeds, --from and --steps take positive integers')
  process.exit(2)
}
const build = values.program ? await buildOf(resolve(values.program)) : undefined

let failed = 0
for (let seed = from; seed < from + seeds; seed++) {
  await turn()
  const drawn = scriptOf(seed, steps)
  const passes = (check: typeof checkSeedMarkers, whole: Script): boolean => {
    const play = (script: Script) => check(seed, script, { build })
    if (!failureOf(() => play(whole))) return true
    const script = shortened(whole, play)
    console.log(`seed ${seed}: ${script.join(', ')}\n${failureOf(() => play(script))}`)
    return false
  }
  if (!passes(checkSeedMarkers, withUniqueTexts(drawn)) || !(values['loss-only'] || passes(checkSeed, drawn))) failed++
}
console.log(`${seeds - failed} of ${seeds} seeds passed`)
process.exitCode = failed > 0 ? 1 : 0
