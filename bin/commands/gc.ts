import { Option, type Command } from 'commander'
import type { DriveApi, GcOptions, GcReport } from '../../lib/api.js'
import { askYesOrNo } from '../ask.js'
import { confirmLoss, shouldAsk } from '../confirm-loss.js'
import { run, type GlobalOptions } from '../context.js'
import { formerText } from '../former.js'
import { retentionLossText } from '../history-loss.js'
import { historyText } from '../history-text.js'
import { absentDevices, purgedText } from '../purge-text.js'
import { formatBytes, progressLine, writeJson } from '../output.js'

type Options = GlobalOptions & { json?: boolean; keepHistory?: boolean; freeHistory?: boolean; history?: boolean; yes?: boolean }

export function define(command: Command): void {
  command
    .description(`Frees the disk space of deleted and overwritten data (garbage collection). The daemon does this
automatically when it is idle; this command frees all that it can right now. It also repacks
databases, disk images and logs, whose space returns once the other devices have confirmed that.

The trash and the previous versions stay, unless you ask for that. With \`retention auto\`, a terminal
offers to free them on this device. Data that is needed by a device that has not seen the deletion
yet is always kept.`)
    .option('--keep-history', 'do not offer to free the history')
    .addOption(new Option('--free-history', 'also free the automatic history of this device').conflicts(['keepHistory', 'history']))
    .addOption(new Option('--history', 'purge all previous versions and deleted files on all devices, whatever the retention').conflicts('keepHistory'))
    .option('-y, --yes', 'do not ask questions')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs gc --free-history
  dfs gc --history`)
    .action((options: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const wishes = await wishesFor(drive, options)
      const progress = progressLine(context.quiet)
      let report: GcReport
      try {
        report = await drive.gc(progress.update, wishes)
      } finally {
        progress.end()
      }
      const purgeWaitsFor = wishes.purgeHistory ? await absentDevices(drive) : undefined
      if (options.json) return writeJson({ ...report, purgeWaitsFor })
      context.say(`Freed ${formatBytes(report.bytesFreed)}: removed ${report.chunksDropped} chunks and ${report.segmentsDropped} segments, and rewrote ${report.segmentsRewritten} segments.`)
      if (wishes.purgeHistory) context.say(purgedText(purgeWaitsFor!))
      const status = await drive.status()
      if (status.history?.isAuto && wishes.keepHistory === false) context.say('The trash and the previous versions on this device were emptied.')
      const kept = formerText(status)
      if (kept !== undefined) context.say(kept)
    }))
}

/** Asks a person before history is lost. */
async function wishesFor(drive: DriveApi, options: Options): Promise<GcOptions> {
  if (options.keepHistory) return { keepHistory: true }
  if (options.freeHistory) return { keepHistory: false }
  const isAsking = shouldAsk(options)
  if (options.history) {
    if (isAsking) await confirmLoss(await retentionLossText(drive, '0'), 'Purge the history?')
    return { purgeHistory: true }
  }
  if (!isAsking) return {}
  const { history } = await drive.status()
  if (!history?.isAuto || !history.bytes) return {}
  return { keepHistory: !(await askYesOrNo(`The history of this device ${historyText(history)}. Free it too?`)) }
}
