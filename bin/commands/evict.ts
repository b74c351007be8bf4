import type { Command } from 'commander'
import { run, type GlobalOptions } from '../context.js'
import { formatBytes, pathFields, progressLine, visible, writeJson } from '../output.js'

type Options = GlobalOptions & { json?: boolean }

export function define(command: Command): void {
  command
    .description(`Frees disk space by removing the local copy of files, or of everything in a folder. The files stay
in the drive, and are downloaded again when you read them. dfs only removes data after a connected
device that stores everything has proved that it has a copy. Pinned files are kept. This command
is for devices with a limited cache (see --cache in \`dfs mount\`).`)
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs evict /videos
  dfs evict /videos && dfs status /videos`)
    .action((paths: string[], options: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const reports = []
      for await (const { path: meant } of context.paths(paths, 'followed')) {
        const progress = progressLine(context.quiet)
        try {
          const report = await drive.evict(meant, progress.update)
          reports.push({ ...pathFields(meant), ...report })
        } finally {
          progress.end()
        }
        const { bytesEvicted, bytesPinned, bytesUnconfirmed } = reports.at(-1)!
        if (!options.json) context.say(`${visible(meant)}: ${formatBytes(bytesEvicted)} evicted${bytesPinned > 0 ? `, ${formatBytes(bytesPinned)} kept because it is pinned` : ''}`)
        if (bytesUnconfirmed > 0) context.warn(`${meant.toString()}: kept ${formatBytes(bytesUnconfirmed)} because no other copy could be confirmed; connect a device that stores everything and try again`)
      }
      if (options.json) await writeJson(reports)
    }))
}
