/** npm run soak -- sizes: real daemons at the sizes that a drive reaches after a year (docs/internals/simulation.md). */
import { Argument, Command, InvalidArgumentError } from 'commander'
import { CASES } from './sizes/cases.js'
import { Rig, type Measured } from './sizes/rig.js'

const LONG_STALL_MS = 300

function share(text: string): number {
  if (!(Number(text) > 0)) throw new InvalidArgumentError('It must be a positive number.')
  return Number(text)
}

const command = new Command('npm run soak -- sizes')
  .addArgument(new Argument('[cases...]', 'by default, all of them').choices(Object.keys(CASES)))
  .option('--scale <shares...>', 'the sizes to run, as shares of the full size (default: 0.1 1)')
  .parse()
const scales = (command.opts<{ scale?: string[] }>().scale ?? ['0.1', '1']).map(share)

function printRow(step: string, ...figures: string[]): void {
  console.log(`  ${step.padEnd(30)}${figures.map((figure) => figure.padStart(10)).join('')}`)
}

function print({ step, wallSec, cpuSec, peakBytes, stallMs, stacks }: Measured): void {
  const seconds = [wallSec, ...cpuSec].map((time) => time.toFixed(1))
  printRow(step, ...seconds, (peakBytes / 2 ** 20).toFixed(0), stallMs.toFixed(0))
  if (stallMs > LONG_STALL_MS) for (const stack of stacks) console.log(`      ${stack}`)
}

let rig: Rig | undefined
let isInterrupted = false
for (const signal of ['SIGINT', 'SIGTERM'] as const)
  process.once(signal, () => {
    isInterrupted = true
    void Promise.resolve(rig?.close()).finally(() => process.exit(130))
  })

let [passed, failed] = [0, 0]
for (const name of command.args.length > 0 ? command.args : Object.keys(CASES)) {
  for (const scale of scales) {
    if (isInterrupted) break
    console.log(`${name}, at ${scale} of the full size`)
    printRow('step', 'seconds', 'CPU desk', 'CPU lap', 'CPU box', 'peak MiB', 'stall ms')
    const current = (rig = new Rig(print))
    try {
      await current.create()
      await CASES[name](current, (full) => Math.ceil(full * scale))
      await current.step('compare the trees', () => current.compare())
      passed++
    } catch (error) {
      console.log(`FAILED: ${(error as Error).message}`)
      failed++
    } finally {
      await current.close()
    }
  }
}
console.log(`${passed} passed, ${failed} failed`)
process.exitCode = failed > 0 ? 1 : 0
