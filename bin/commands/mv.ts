import type { Command } from 'commander'
import type { Path } from '../../lib/api.js'
import { destinations } from '../../lib/transfer/copy.js'
import { run, usage } from '../context.js'

export function define(command: Command): void {
  command
    .usage('[options] SOURCE... TARGET')
    .description(`Moves or renames files and folders within the drive. If TARGET is an existing folder, the sources
are moved into it. Otherwise the source is renamed to TARGET, replacing any file of that name. No
data is copied, so large files move instantly.`)
    .addHelpText('after', `
Examples:
  dfs mv /draft.txt /final.txt
  dfs mv /a.jpg /b.jpg /photos`)
    .action((args: string[]) => run(command, async (context) => {
      const sources = args.slice(0, -1)
      if (sources.length === 0) throw usage('mv requires a source and a target; see dfs mv --help')
      const drive = await context.drive()
      const from: Path[] = []
      for await (const { path } of context.entries(sources)) from.push(path)
      for (const { source, to } of await destinations(drive, drive, from, await context.target(args.at(-1)!))) await drive.rename(source, to)
      await drive.sync()
    }))
}
