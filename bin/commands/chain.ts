import { InvalidArgumentError, type Command } from 'commander'
import type { ChainStatus } from '../../lib/api.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'
import { formatTime } from '../time.js'

interface Options extends GlobalOptions {
  json?: boolean
  n: number
}

export function define(command: Command): void {
  command
    .description(
      `Shows the latest blocks of a drive that was created with \`--order chain\`, newest first: which
device mined each block, and how many later blocks confirm it. See docs/reference/chain.md for
what the blocks prove.`,
    )
    .option(
      '-n <count>',
      'number of blocks to show',
      (value) => {
        if (!/^\d{1,5}$/.test(value) || Number(value) === 0 || Number(value) > 10_000) {
          throw new InvalidArgumentError('Use a number from 1 to 10000')
        }
        return Number(value)
      },
      10,
    )
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs chain
  dfs chain -n 100 --json`,
    )
    .action((options: Options) =>
      run(command, async (context) => {
        const drive = await context.drive()
        if (!drive.chain) throw usage('a storage device cannot show the chain; use a device that can read the drive')
        const chain = await drive.chain({ blocks: options.n })
        return options.json ? writeJson(chain) : show(chain)
      }),
    )
}

async function show({ height, final, blocks, branches, waiting, mining, refused }: ChainStatus): Promise<void> {
  if (height === 0) await writeLine('No blocks have been mined yet.')
  else {
    await writeTable([
      ['BLOCK', 'TIME', 'MINED BY', 'CHANGES', 'CONFIRMATIONS', 'HASH'],
      ...blocks.map((b) => [
        `${b.height}`,
        formatTime(b.timeMs),
        visible(b.miner.name || b.miner.device.slice(0, 8)),
        `${b.changes}`,
        `${b.confirms}`,
        b.hash.slice(0, 16),
      ]),
    ])
  }
  if (waiting > 0) await writeLine(`Log entries waiting for a block: ${waiting}.`)
  for (const b of branches) {
    await writeLine(`A branch with less work ends at block ${b.height} (${b.hash.slice(0, 16)}).`)
  }
  if (final > 0) await writeLine(`The order is final up to block ${final}.`)
  const broken = Object.values(refused).reduce((sum, n) => sum + n, 0)
  if (broken > 0) {
    await writeLine(
      `Rejected ${broken} invalid ${broken === 1 ? 'block' : 'blocks'}: ${Object.keys(refused).join(', ')}.`,
    )
  }
  await writeLine(
    mining.percent === 0
      ? 'This device does not mine blocks. Turn mining on with `dfs config set mining 1`.'
      : `This device mines with ${mining.percent}% of a CPU core. Blocks mined since it started: ${mining.found}.`,
  )
}
