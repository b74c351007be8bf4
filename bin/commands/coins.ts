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
      `Shows how many coins each device has, on a drive that was made with --order chain. A device earns them by
finding blocks, and pays for its changes with them. Without coins it writes on; its changes wait until it has
earned some, or until others have built on them: then it owes the coins.`,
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
        if (!drive.chain) throw usage('coins are shown on a device that can read the drive')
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
          `A block with changes earns ${MinedCoinsPerOpBlock}, an empty one ${MinedCoinsPerNoOpBlock}; a new file costs ${NumCoinsPerFileCreate}, a change of content 1.`,
        )
      }),
    )
}
