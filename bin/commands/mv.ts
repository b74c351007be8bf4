import type { Command } from 'commander'
import type { Path } from '../../lib/api.js'
import { fail } from '../../lib/errors.js'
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
      const moves = await destinations(drive, drive, from, await context.target(args.at(-1)!))
      const taken = new Map<string, Path>()
      for (const { source, to } of moves) {
        const key = Buffer.from(to).toString('latin1')
        const other = taken.get(key)
        if (other && !Buffer.from(other).equals(Buffer.from(source))) throw fail('EEXIST', `${other.toString()} and ${source.toString()} would both become ${to.toString()}; rename one of them first`)
        taken.set(key, source)
      }
      for (const { source, to } of moves) await drive.rename(source, to)
      await drive.sync()
    }))
}
