import type { Command } from 'commander'
import type { RestoreReport } from '../../lib/api.js'
import { run, type GlobalOptions } from '../context.js'
import { formatBytes, progressLine, visible, writeJson } from '../output.js'
import { formatTime, parseTime } from '../time.js'
import { noteMinutes } from '../amounts.js'

interface Options extends GlobalOptions { json?: boolean; at: string; to?: string; force?: boolean }

export function define(command: Command): void {
  command
    .description(`Restores a file, or a folder with its contents, to its state at an earlier time. This requires
history, which is off by default (\`dfs config set retention 30d\` turns it on). Use \`dfs log\` to
see the available versions.

A deleted file returns under its old name. For an existing file, the restored contents become a
new version, so you can undo the restore. Files that were added to a folder since then are kept.
No data is copied, and the data does not need to be on this device. Ctrl-C stops after the current
file and reports how many files were restored.

TIME is a date with an optional time of day, such as '2026-05-01 14:30', or an age, such as '3
days ago', 2h or 90s. The unit m means minutes; write mo for months.`)
    .requiredOption('--at <time>', 'the point in time to restore')
    .option('--to <path>', 'restore to this path in the drive, and leave the original as it is')
    .option('--force', 'replace anything in the way: a folder where the file used to be, or an existing --to path')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs log /report.odt
  dfs restore /report.odt --at '2026-05-01 14:30'
  dfs restore /photos --at 3d --to /photos-before`)
    .action((path: string, options: Options) => run(command, async (context) => {
      const atMs = parseTime(options.at, Date.now())
      noteMinutes(context, '--at', options.at)
      const drive = await context.drive()
      const from = await context.path(path)
      const to = options.to === undefined ? undefined : await context.path(options.to)
      const progress = progressLine(context.quiet)
      let report: RestoreReport
      try {
        report = await drive.restore(from, { atMs, ...(to !== undefined && { to }), ...(options.force && { force: true }), signal: context.signal }, progress.update)
      } finally {
        progress.end()
      }
      await drive.sync()
      if (options.json) return writeJson(report)
      const where = visible(to ?? from)
      if (report.files + report.directories === 0) return context.say(`Nothing to restore: ${where} is the same as at ${formatTime(atMs)}`)
      const parts = [`${count(report.files, 'file')}`, ...(report.directories ? [count(report.directories, 'folder')] : []), ...(report.unchanged ? [`${report.unchanged} unchanged`] : [])]
      context.say(`Restored ${where} as it was at ${formatTime(atMs)}: ${parts.join(', ')}, ${formatBytes(report.bytes)}`)
    }, { onInterrupt: 'command' }))
}

function count(n: number, what: string): string { return `${n} ${what}${n === 1 ? '' : 's'}` }
