import type { Command } from 'commander'
import { run, type GlobalOptions } from '../context.js'

type Options = GlobalOptions & { parents?: boolean }

export function define(command: Command): void {
  command
    .description('Creates folders in the drive, which does not need to be mounted.')
    .option('-p, --parents', 'create missing parent folders, and do not fail if the folder exists')
    .addHelpText('after', `
Examples:
  dfs mkdir /photos
  dfs mkdir -p /photos/2024/07`)
    .action((paths: string[], { parents = false }: Options) => run(command, async (context) => {
      const drive = await context.drive()
      for (const path of paths) await drive.mkdir(await context.path(path, 'followed-to-directory'), { recursive: parents })
      await drive.sync()
    }))
}
