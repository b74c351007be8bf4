import { Option, type Command } from 'commander'
import type { Path, RestoreReport } from '../../lib/api.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { formatBytes, pathFields, progressLine, visible, writeJson, writeLine } from '../output.js'
import { formatTime, parseTime } from '../time.js'
import { rewind } from '../rewind.js'
import { noteMinutes } from '../amounts.js'

interface Options extends GlobalOptions { json?: boolean; at?: string; snapshot?: string; id?: string; dryRun?: boolean; to?: string; force?: boolean; exact?: boolean; yes?: boolean }

export function define(command: Command): void {
  command
    .description(`Undoes the deletion of a file or folder, or with --at restores its state at an earlier time. This
requires history (the retention setting). Use \`dfs trash\` to see what was deleted, and \`dfs log\`
to see the available versions.

Without --at, a deleted folder comes back with everything that was deleted along with it. If the
folder still exists, the latest deletion inside it is undone. Files that have taken the place of
deleted ones are left alone, unless you add --force.

With --at, the restored contents of an existing file become a new version, so you can undo the
restore. Files that were added to a folder since then are kept, unless you add --exact. --snapshot
uses the state in a snapshot. Close a database before you restore it; its newer journals are renamed.

No data is copied. If neither this device nor a connected one has the contents of a file, the
command fails unless you add --force. Ctrl-C stops after the current file and reports how many
files were restored.

TIME is a date with an optional time of day, such as '2026-05-01 14:30', or an age, such as '3
days ago', 2h or 90s. The unit m means minutes; write mo for months.`)
    .option('--at <time>', 'the point in time to restore')
    .addOption(new Option('--snapshot <name>', 'restore the state in this snapshot').conflicts('at'))
    .addOption(new Option('--id <version>', 'restore the version with this ID from dfs log --json').conflicts(['at', 'snapshot']))
    .addOption(new Option('--exact', 'with --at, also move renamed files back, and newer ones to the trash').conflicts(['snapshot', 'to']))
    .option('-y, --yes', 'with --exact, do not ask for confirmation')
    .option('--dry-run', 'list what would be restored, and change nothing')
    .option('--to <path>', 'restore to this path in the drive, and leave the original as it is')
    .option('--force', 'replace anything in the way: a newer file, a folder, or an existing --to path')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs restore /photos
  dfs restore /report.odt --at '2026-05-01 14:30'
  dfs restore /photos --at 3d --to /photos-before
  dfs restore /project --at 2h --exact
  dfs restore /thesis --snapshot submitted --dry-run`)
    .action((path: string, options: Options) => run(command, async (context) => {
      const { at, snapshot, id: version, dryRun } = options
      if (options.exact && at === undefined) throw usage('--exact requires --at')
      if ((at ?? snapshot ?? version) === undefined) return undelete(context, path, options)
      const atMs = at === undefined ? undefined : parseTime(at, Date.now())
      if (at !== undefined) noteMinutes(context, '--at', at)
      const state = version !== undefined ? 'in that version' : atMs === undefined ? `in the snapshot ${visible(snapshot!)}` : `at ${formatTime(atMs)}`
      const drive = await context.drive()
      const from = await context.path(path)
      const to = options.to === undefined ? undefined : await context.path(options.to)
      if (options.exact) return rewind(context, from, atMs!, options)
      const progress = progressLine(context.quiet)
      let report: RestoreReport
      try {
        report = await drive.restore(from, { atMs, snapshot, version, dryRun, ...(to !== undefined && { to }), ...(options.force && { force: true }), signal: context.signal }, progress.update)
      } finally {
        progress.end()
      }
      await drive.sync()
      if (options.json) return writeJson(report)
      const where = visible(to ?? from)
      await tellDetails(context, report)
      if (report.files + report.directories === 0 && !report.renamedJournals) return context.say(`Nothing to restore: ${where} is the same as ${state}`)
      context.say(`${dryRun ? 'Would restore' : 'Restored'} ${where} as it was ${state}: ${summary(report)}`)
    }, { onInterrupt: 'command' }))
}

async function undelete(context: Context, path: string, options: Options): Promise<void> {
  const drive = await context.drive()
  const from = await context.path(path)
  const to: Path | undefined = options.to === undefined ? undefined : await context.path(options.to)
  const progress = progressLine(context.quiet)
  const report = await drive.undelete(from, { to, force: options.force, dryRun: options.dryRun, signal: context.signal }, progress.update).finally(() => progress.end())
  await drive.sync()
  if (options.json) return writeJson({ ...report, skippedPaths: report.skippedPaths.map(pathFields) })
  const { files, directories, startMs, skipped, skippedPaths } = report
  const where = visible(to ?? from)
  await tellDetails(context, report)
  if (files + directories > 0) context.say(`${options.dryRun ? 'Would restore' : 'Restored'} ${where} as it was before the deletion at ${formatTime(startMs)}: ${summary(report)}`)
  else context.say(`Nothing to restore: nothing is missing from the deletion of ${where} at ${formatTime(startMs)}`)
  for (const kept of skippedPaths) context.notice(`skipped ${visible(kept)}, because a newer file has that name`)
  if (skipped > 0) context.notice(`skipped ${count(skipped, 'path')} in total; use --to to restore to a different path, or --force to replace the newer files`)
  for (const unit of report.leftAlone ?? []) context.notice(`skipped what was deleted at ${visible(unit)}, because its own program has probably removed it; if you deleted it, restore that path with --force`)
  if (report.mayBeIncomplete) context.notice('some files of this deletion may have expired from the history')
  if (report.hasOlder) context.notice(`files that were deleted earlier are still in the trash; to list them, run dfs trash ${visible(from)}`)
}

async function tellDetails(context: Context, { files, directories, paths, renamedJournals = [] }: RestoreReport): Promise<void> {
  for (const path of paths ?? []) await writeLine(visible(path))
  if (paths && files + directories > paths.length) await writeLine(`and ${files + directories - paths.length} more`)
  for (const { from, to } of renamedJournals) {
    context.notice(`${paths ? 'would rename' : 'renamed'} ${visible(from)} to ${visible(to)}, because it is newer than the restored files that it belongs with`)
  }
}

function summary({ files, directories, unchanged, bytes }: RestoreReport): string {
  return [count(files, 'file'), ...(directories ? [count(directories, 'folder')] : []), ...(unchanged ? [`${unchanged} unchanged`] : []), formatBytes(bytes)].join(', ')
}

function count(n: number, what: string): string { return `${n} ${what}${n === 1 ? '' : 's'}` }
