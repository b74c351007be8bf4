import type { Command } from 'commander'
import type { GcReport } from '../../lib/api.js'
import { run, type GlobalOptions } from '../context.js'
import { formerText } from '../former.js'
import { formatBytes, progressLine, writeJson } from '../output.js'

type Options = GlobalOptions & { json?: boolean }

export function define(command: Command): void {
  command
    .description(`Frees the disk space of deleted and overwritten data (garbage collection). The daemon does this
automatically when it is idle; this command frees all that it can right now. Data that is still
needed for history, or by a device that has not seen the deletion yet, is kept.`)
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs gc`)
    .action((options: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const progress = progressLine(context.quiet)
      let report: GcReport
      try {
        report = await drive.gc(progress.update)
      } finally {
        progress.end()
      }
      if (options.json) return writeJson(report)
      context.say(`Freed ${formatBytes(report.bytesFreed)}: removed ${report.chunksDropped} chunks and ${report.segmentsDropped} segments, and rewrote ${report.segmentsRewritten} segments.`)
      const kept = formerText(await drive.status())
      if (kept !== undefined) context.say(kept)
    }))
}
