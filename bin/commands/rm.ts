import type { Command } from 'commander'
import { fail, isDfsError } from '../../lib/errors.js'
import { run, type GlobalOptions } from '../context.js'

type Options = GlobalOptions & { recursive?: boolean; force?: boolean }

export function define(command: Command): void {
  command
    .description(`Deletes files from the drive, on all its devices. With -r, also deletes folders and their
contents. The drive does not need to be mounted.`)
    .option('-r, --recursive', 'delete folders and their contents')
    .option('-f, --force', 'ignore paths that do not exist')
    .addHelpText('after', `
Examples:
  dfs rm /old.txt
  dfs rm -rf /tmp /cache`)
    .action((paths: string[], { recursive = false, force = false }: Options) => run(command, async (context) => {
      const drive = await context.drive()
      for await (const { path, shown } of context.entries(paths, { isExact: force })) {
        await drive.rm(path, { recursive, force }).catch((error: unknown) => {
          throw isDfsError(error, 'EISDIR') ? fail('EISDIR', `${shown.toString()} is a folder; use -r to delete it`) : error
        })
      }
      await drive.sync()
    }))
}
