import type { Command } from 'commander'
import { run, type GlobalOptions } from '../context.js'
import { list, type Listed, type ListOptions } from '../listing.js'

type Options = GlobalOptions & { long?: boolean; recursive?: boolean; json?: boolean }

export function define(command: Command): void {
  command
    .description(`Lists files in the drive, which does not need to be mounted. Without a path, lists the current
folder if it is inside a mount of the drive, and otherwise the drive's root. Names are sorted,
except in folders with more than 10,000 entries.`)
    .option('-l, --long', 'show type, permissions, link count, owner, size and modification time')
    .option('-R, --recursive', 'list subfolders too')
    .option('--json', 'print one JSON object per line')
    .addHelpText('after', `
Examples:
  dfs ls
  dfs ls -l /photos
  dfs ls -R --json / | jq -r 'select(.size > 1000000) | .path'`)
    .action((paths: string[], { long = false, recursive = false, json = false }: Options) => run(command, async (context) => {
      const options: ListOptions = { long, recursive, json, signal: context.signal }
      const drive = await context.drive()
      const listed: Listed[] = []
      for (const path of paths) {
        try {
          for await (const one of context.paths([path], long ? 'itself' : 'followed-to-directory')) listed.push(one)
        } catch (error) {
          context.warn(error)
        }
      }
      if (paths.length === 0) {
        const path = await context.currentPath()
        listed.push({ path, shown: path })
      }
      await list(drive, listed, options, (error) => context.warn(error))
    }))
}
