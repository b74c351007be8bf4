import type { Command } from 'commander'
import { run } from '../context.js'
import { write } from '../output.js'
import { contentOf } from '../../lib/transfer/content.js'

export function define(command: Command): void {
  command
    .description(`Prints the contents of files in the drive to standard output, one after another. The drive does
not need to be mounted.`)
    .addHelpText('after', `
Examples:
  dfs cat /notes.txt
  dfs cat /backup.tar | tar t`)
    .action((paths: string[]) => run(command, async (context) => {
      const drive = await context.drive()
      for await (const { path } of context.paths(paths, 'followed')) for await (const block of contentOf(drive, path)) await write(block)
    }))
}
