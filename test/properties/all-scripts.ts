/**
 * npm run soak -- exhaustive [--depth N] [--loss-only] [--program FILE] [FAMILY...]
 *
 * Checks all scripts of up to N steps for loss and exposure, plays them under every schedule of finality unless
 * `--loss-only` is given, and prints the first that fail. `--program` checks the `dist/bin/dfs.js` of another build.
 */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { buildOf } from '../helpers/convergence/build.js'
import { checkMarkers, checkSchedules, enumerate, FAMILIES } from '../helpers/convergence/exhaustive.js'
import type { Script } from '../helpers/convergence/play.js'

const SHOWN_FAILURES = 5

const { values, positionals } = parseArgs({
  options: { depth: { type: 'string', default: '4' }, program: { type: 'string' }, 'loss-only': { type: 'boolean' } },
  allowPositionals: true,
})
const depth = Number(values.depth)
const names = Object.keys(FAMILIES)
if (!Number.isInteger(depth) || depth < 1 || positionals.some((name) => !names.includes(name))) {
  console.error(`--depth takes a positive integer, and the families are: ${names.join(', ')}`)
  process.exit(2)
}
const build = values.program ? await buildOf(resolve(values.program)) : undefined
const check = (start: Script, script: Script): number =>
  checkMarkers(start, script, build) && (values['loss-only'] ? 1 : checkSchedules(start, script, build))

for (const name of positionals.length > 0 ? positionals : names) {
  const { scripts, runs, failures } = enumerate(FAMILIES[name], depth, check)
  console.log(`${name}: ${scripts} scripts passed in ${runs} runs, ${failures.length} failed`)
  for (const failure of failures.slice(0, SHOWN_FAILURES)) console.log(failure)
  if (failures.length > 0) process.exitCode = 1
}
