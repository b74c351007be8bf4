import type { Command } from 'commander'
import { run, usage, type GlobalOptions } from '../context.js'
import { visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'

interface Options extends GlobalOptions {
  json?: boolean
}

export function define(command: Command): void {
  command
    .description(
      `Shows each device's balance of coins on a drive that was created with \`--order chain\`. A device
earns coins by mining blocks, and spends them on its changes. A device without coins can still
write. Its changes enter the chain once it has earned enough, or once other devices have built on
them, in which case its balance goes negative.`,
    )
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs coins`,
    )
    .action((options: Options) =>
      run(command, async (context) => {
        const drive = await context.drive()
        if (!drive.chain) throw usage('a storage device cannot show coins; use a device that can read the drive')
        const { coins, settings } = await drive.chain({ blocks: 1 })
        const { NumCoinsPerFileCreate, MinedCoinsPerOpBlock, MinedCoinsPerNoOpBlock } = settings
        if (options.json) {
          return writeJson({ coins, settings: { NumCoinsPerFileCreate, MinedCoinsPerOpBlock, MinedCoinsPerNoOpBlock } })
        }
        await writeTable([
          ['DEVICE', 'COINS'],
          ...coins.map((c) => [
            `${visible(c.name || c.device.slice(0, 8))}${c.isThisDevice ? ' (this device)' : ''}`,
            `${c.coins}`,
          ]),
        ])
        await writeLine(
          `Mining a block with changes earns ${MinedCoinsPerOpBlock}, and an empty block ${MinedCoinsPerNoOpBlock}. Creating a file costs ${NumCoinsPerFileCreate}, and changing one costs 1.`,
        )
      }),
    )
}
