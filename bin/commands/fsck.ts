import type { Command } from 'commander'
import type { FsckOptions, FsckReport, TreeComparison } from '../../lib/api.js'
import { fail } from '../../lib/errors.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { EXIT } from '../exit-codes.js'
import { formatBytes, progressLine, visible, writeJson, writeLine } from '../output.js'

type Options = GlobalOptions & FsckOptions & { json?: boolean; acceptRepair?: string }

function comparisonText({ result, name, reason }: TreeComparison): string {
  switch (result) {
    case 'same': return `${name} has the same tree.`
    case 'skipped': return `${name} was not compared: ${reason}.`
    case 'repaired': return `${name} now has the tree of this device. If it had other versions, they are in a folder "recovered (conflict, ...)" at the top of the drive.`
    case 'different': return reason ? `${name} was not repaired: ${reason}.` : `${name} has a different tree. Run \`dfs fsck --compare --repair\` on the device whose files are right.`
  }
}

async function accept(context: Context, device: string, isJson: boolean): Promise<void> {
  const offer = await (await context.drive()).acceptRepair(device)
  if (isJson) return writeJson(offer)
  for (const path of offer.paths) await writeLine(visible(path))
  context.say(`This device will take the tree of ${visible(offer.name)} as soon as they are connected, and remount the drive. ` +
    `Its own versions of the paths above${offer.hasMore ? ', and of all others that differ,' : ''} will be in a folder "recovered (conflict, ...)". Check the result with \`dfs fsck --compare\`.`)
}

export function define(command: Command): void {
  command
    .description(`Checks this device's store for damage: the folder tree, the log of changes, and that all data is
where the index says it is. Lists the damaged files. You can run it while the drive is mounted.
Exits with code 5 if it finds damage that it has not repaired, and with code 1 if --compare had to skip
a device.`)
    .option('--data', 'also read and verify all file contents')
    .option('--compare', 'also compare the tree with those of the other devices')
    .option('--repair', "repair the problems that can be repaired; with --compare, offer the others this device's tree")
    .option('--accept-repair <device>', "replace this device's tree with the one that another device has offered")
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs fsck
  dfs fsck --data
  dfs fsck --compare
  dfs fsck --json | jq -r '.problems[].path'`)
    .action(({ data = false, repair = false, compare = false, json = false, acceptRepair }: Options) => run(command, async (context) => {
      if (acceptRepair !== undefined) {
        if (data || repair || compare) throw fail('USAGE', '--accept-repair cannot be combined with --data, --compare or --repair')
        await accept(context, acceptRepair, json)
        return EXIT.ok
      }
      const drive = await context.drive()
      const progress = progressLine(context.quiet)
      let report: FsckReport
      try {
        report = await drive.fsck({ data, repair, ...(compare && { compare }) }, (p) => {
          context.signal.throwIfAborted()
          progress.update(p)
        })
      } finally {
        progress.end()
      }
      const { comparisons = [] } = report
      const left = report.problems.filter((p) => !p.mended).length
      if (json) await writeJson(report)
      else {
        for (const { kind, path, detail, mended } of report.problems) {
          await writeLine(`${kind}: ${path === undefined ? '' : `${visible(path)}: `}${visible(detail)}${mended ? ' (repaired)' : ''}`)
        }
        const { inodes, chunks, entries, bytesRead } = report
        context.say(`Checked ${inodes} inodes, ${chunks} chunks, ${entries} log entries${data ? `, ${formatBytes(bytesRead)} read` : ''}: ` +
          (report.problems.length === 0 ? 'no problems found' : `${report.problems.length} ${report.problems.length === 1 ? 'problem' : 'problems'} found, ${report.problems.length - left} repaired`))
        for (const comparison of comparisons) await writeLine(visible(comparisonText(comparison)))
        if (compare && comparisons.length === 0) context.say('No other device can read the drive, so there is nothing to compare.')
      }
      if (repair && !json && report.problems.some((p) => !p.mended && p.kind !== 'tree-differs')) context.say('Other devices may still have a good copy of damaged data. Connect them, then run `dfs repair`.')
      return left > 0 ? EXIT.damaged : comparisons.some(({ result }) => result === 'skipped') ? EXIT.failure : EXIT.ok
    }))
}
