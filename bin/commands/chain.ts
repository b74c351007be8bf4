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
      `Shows the last blocks of a drive that was made with --order chain, the newest first, who found them, and
how many follow each. docs/reference/chain.md says what they prove.`,
    )
    .option(
      '-n <count>',
      'so many blocks',
      (value) => {
        if (!/^\d{1,5}$/.test(value) || Number(value) === 0 || Number(value) > 10_000) {
          throw new InvalidArgumentError('a number from 1 to 10000 is wanted')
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
        if (!drive.chain) throw usage('the chain is shown on a device that can read the drive')
        const chain = await drive.chain({ blocks: options.n })
        return options.json ? writeJson(chain) : show(chain)
      }),
    )
}

async function show({ height, final, blocks, branches, waiting, mining, refused }: ChainStatus): Promise<void> {
  if (height === 0) await writeLine('There is no block yet.')
  else {
    await writeTable([
      ['BLOCK', 'TIME', 'FOUND BY', 'CHANGES', 'FOLLOWED BY', 'HASH'],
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
  if (waiting > 0) await writeLine(`Log entries in no block yet: ${waiting}.`)
  for (const b of branches) {
    await writeLine(`Another branch ends at ${b.height}, ${b.hash.slice(0, 16)}, with less work.`)
  }
  if (final > 0) await writeLine(`Up to block ${final} the order is final.`)
  const broken = Object.values(refused).reduce((sum, n) => sum + n, 0)
  if (broken > 0) {
    await writeLine(`${broken} blocks broke a rule, and do not count: ${Object.keys(refused).join(', ')}.`)
  }
  await writeLine(
    mining.percent === 0
      ? 'This device makes no blocks (dfs config set mining 1).'
      : `This device takes ${mining.percent} % of a core for blocks, and has found ${mining.found} since it was started.`,
  )
}
