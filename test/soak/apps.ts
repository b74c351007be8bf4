/** npm run soak -- apps: real programs on three daemons while things fail. docs/internals/simulation.md describes it. */
import { resolve } from 'node:path'
import { Command, InvalidArgumentError, Option } from 'commander'
import type { Locks } from './apps/household.js'
import { runSeed } from './apps/seed.js'
import { TROUBLES, type Trouble } from './apps/troubles.js'

interface Options {
  seeds: number
  seed?: number[]
  steps: number
  locks?: Locks
  troubles?: Trouble[]
  knobs: 'drawn' | 'real'
  jobs: number
  program?: string
  keep?: true
  verbose?: true
}

function positive(text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new InvalidArgumentError('It must be a positive integer.')
  return Number(text)
}

const options = new Command('npm run soak -- apps --')
  .option('--seeds <count>', 'run the seeds from 1 to this number', positive, 30)
  .option('--seed <list>', 'run only these seeds, as 7 or 7,12', (text) => text.split(',').map(positive))
  .option('--steps <count>', 'least number of program runs in each seed', positive, 100)
  .addOption(
    new Option('--locks <setting>', 'otherwise odd seeds use connected, and even seeds local').choices([
      'connected',
      'local',
      'default',
    ]),
  )
  .addOption(new Option('--troubles <kinds...>', 'cause only these troubles').choices(TROUBLES))
  .addOption(new Option('--knobs <sizes>', 'batch and cache sizes').choices(['drawn', 'real']).default('drawn'))
  .option('--jobs <count>', 'seeds that run at once', positive, 3)
  .option('--program <file>', 'the dist/bin/dfs.js of another build')
  .option('--keep', 'keep the folders of seeds that fail')
  .option('--verbose', 'print each step as it happens')
  .parse()
  .opts<Options>()

if (process.geteuid!() !== 0) {
  console.error('npm run soak -- apps needs root, because each device has a network namespace')
  process.exit(2)
}

const interruption = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => interruption.abort())

const queue = options.seed ?? Array.from({ length: options.seeds }, (_, i) => i + 1)
const failed: number[] = []
let passed = 0

function listOf(counts: Map<string, number>): string {
  return [...counts]
    .sort()
    .map(([name, count]) => `${name} ${count}`)
    .join(', ')
}

async function runOne(seed: number): Promise<void> {
  const startMs = performance.now()
  const locks = options.locks ?? (seed % 2 === 1 ? 'connected' : 'local')
  const { faults, checked, counts, diagnosis, folder } = await runSeed({
    seed,
    locks,
    steps: options.steps,
    troubles: options.troubles ?? TROUBLES,
    hasRealKnobs: options.knobs === 'real',
    keeps: options.keep ?? false,
    signal: interruption.signal,
    ...(options.program && { program: resolve(options.program) }),
    ...(options.verbose && { onLine: (line: string) => console.log(`${seed}: ${line}`) }),
  })
  if (interruption.signal.aborted) return
  if (faults.length > 0) failed.push(seed)
  else passed++
  const seconds = ((performance.now() - startMs) / 1000).toFixed(0)
  for (const line of diagnosis) console.log(`    ${line.replaceAll('\n', '\n    ')}`)
  console.log(`seed ${seed}, locks ${locks}: ${faults.length > 0 ? 'FAILED' : 'ok'} in ${seconds} s`)
  console.log(`  checked: ${listOf(checked) || 'nothing'}; ${listOf(counts)}`)
  for (const fault of faults) console.log(`  fault: ${fault}`)
  if (folder) console.log(`  kept in ${folder}`)
}

await Promise.all(
  Array.from({ length: options.jobs }, async () => {
    while (queue.length > 0 && !interruption.signal.aborted) await runOne(queue.shift()!)
  }),
)
console.log(`${passed} seeds passed, ${failed.length} failed${failed.length > 0 ? `: --seed ${failed.join(',')}` : ''}`)
process.exitCode = interruption.signal.aborted ? 130 : failed.length > 0 ? 1 : 0
