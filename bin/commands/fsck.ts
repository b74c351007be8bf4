import type { Command } from 'commander'
import type { FsckReport } from '../../lib/api.js'
import { run, type GlobalOptions } from '../context.js'
import { EXIT } from '../exit-codes.js'
import { formatBytes, progressLine, visible, writeJson, writeLine } from '../output.js'

type Options = GlobalOptions & { data?: boolean; repair?: boolean; json?: boolean }

export function define(command: Command): void {
  command
    .description(`Checks this device's store for damage: the folder tree, the log of changes, and that all data is
where the index says it is. Lists the damaged files. You can run it while the drive is mounted.
Exits with code 5 if it finds damage that it has not repaired.`)
    .option('--data', 'also read and verify all file contents')
    .option('--repair', 'repair the problems that can be repaired')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs fsck
  dfs fsck --data
  dfs fsck --json | jq -r '.problems[].path'`)
    .action(({ data = false, repair = false, json = false }: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const progress = progressLine(context.quiet)
      let report: FsckReport
      try {
        report = await drive.fsck({ data, repair }, (p) => {
          context.signal.throwIfAborted()
          progress.update(p)
        })
      } finally {
        progress.end()
      }
      const left = report.problems.filter((p) => !p.mended).length
      if (json) await writeJson(report)
      else {
        for (const { kind, path, detail, mended } of report.problems) {
          await writeLine(`${kind}: ${path === undefined ? '' : `${visible(path)}: `}${visible(detail)}${mended ? ' (repaired)' : ''}`)
        }
        const { inodes, chunks, entries, bytesRead } = report
        context.say(`Checked ${inodes} inodes, ${chunks} chunks, ${entries} log entries${data ? `, ${formatBytes(bytesRead)} read` : ''}: ` +
          (report.problems.length === 0 ? 'no problems found' : `${report.problems.length} ${report.problems.length === 1 ? 'problem' : 'problems'} found, ${report.problems.length - left} repaired`))
      }
      if (left > 0 && repair && !json) context.say('Other devices may still have a good copy of damaged data. Connect them, then run `dfs repair`.')
      return left > 0 ? EXIT.damaged : EXIT.ok
    }))
}
