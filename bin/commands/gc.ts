import { Option, type Command } from 'commander'
import type { DriveApi, GcOptions, GcResult } from '../../lib/api.js'
import { askYesOrNo } from '../ask.js'
import { confirmLoss, shouldAsk } from '../confirm-loss.js'
import { run, type GlobalOptions } from '../context.js'
import { formerText } from '../former.js'
import { retentionLossText } from '../history-loss.js'
import { historyText } from '../history-text.js'
import { absentDevices, purgedText } from '../purge-text.js'
import { formatBytes, progressLine, writeJson } from '../output.js'

type Options = GlobalOptions & { json?: boolean; keepHistory?: boolean; history?: boolean; yes?: boolean }

export function define(command: Command): void {
  command
    .description(`Frees the disk space of deleted and overwritten data (garbage collection). The daemon does this
automatically when it is idle; this command frees all that it can right now. It also repacks
databases, disk images and logs, whose space returns once the other devices have confirmed that.

With \`retention auto\`, it also frees the history on this device, so deleted files can no longer be
restored here. On a terminal it asks first. History with a fixed retention is kept, and so is data
that is needed by a device that has not seen the deletion yet.`)
    .option('--keep-history', 'keep the automatic history of this device')
    .addOption(new Option('--history', 'purge all previous versions and deleted files on all devices, whatever the retention').conflicts('keepHistory'))
    .option('-y, --yes', 'do not ask before history is dropped')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs gc --keep-history
  dfs gc --history`)
    .action((options: Options) => run(command, async (context) => {
      const drive = await context.drive()
      const wishes = await wishesFor(drive, options)
      const progress = progressLine(context.quiet)
      let report: GcResult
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
      if (report.isHistoryKept) context.say('The history was kept, because freeing it would not solve the lack of room on the disk. See dfs status.')
      else if (status.history?.isAuto && !wishes.keepHistory && !wishes.purgeHistory) context.say('The trash and the previous versions on this device were emptied. Use --keep-history to keep them.')
      const kept = formerText(status)
      if (kept !== undefined) context.say(kept)
    }))
}

/** Asks a person before history is lost. */
async function wishesFor(drive: DriveApi, options: Options): Promise<GcOptions> {
  if (options.keepHistory) return { keepHistory: true }
  const isAsking = shouldAsk(options)
  if (options.history) {
    if (isAsking) await confirmLoss(await retentionLossText(drive, '0'), 'Purge the history?')
    return { purgeHistory: true }
  }
  if (!isAsking) return {}
  const { history } = await drive.status()
  // The latest deletions may not be counted yet.
  if (!history?.isAuto || !history.bytes) return { keepHistory: history?.isAuto }
  return { keepHistory: !(await askYesOrNo(`The history of this device ${historyText(history)}. Free it too?`)) }
}
