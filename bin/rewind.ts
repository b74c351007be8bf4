/** `dfs restore --exact`: shows the plan, asks, and says how to undo it. */
import type { Path, RestoreReport } from '../lib/api.js'
import { fail } from '../lib/errors.js'
import { plural } from '../lib/status/wording.js'
import { word } from './adopt/places.js'
import { askYesOrNo } from './ask.js'
import { shouldAsk, type ConfirmOptions } from './confirm-loss.js'
import type { Context } from './context.js'
import { progressLine, visible, writeJson } from './output.js'
import { formatTime } from './time.js'

type Options = ConfirmOptions & { dryRun?: boolean; force?: boolean; json?: boolean }

export async function rewind(context: Context, path: Path, atMs: number, options: Options): Promise<void> {
  const drive = await context.drive()
  const restore = (dryRun: boolean): Promise<RestoreReport> => {
    const progress = progressLine(context.quiet)
    const wishes = { atMs, exact: true, dryRun, force: options.force, signal: context.signal }
    return drive.restore(path, wishes, progress.update).finally(() => progress.end())
  }
  const plan = await restore(true)
  if (options.json && options.dryRun) return writeJson(plan)
  const lines = linesOf(plan)
  const state = `as it was at ${formatTime(atMs)}`
  if (lines.length === 0 && !options.json) return context.say(`Nothing to restore: ${visible(path)} is ${state}`)
  for (const line of options.json ? [] : lines) context.say(visible(line))
  if (options.dryRun) return
  if (shouldAsk(options) && !(await askYesOrNo('Continue?'))) throw fail('EINTR', 'canceled; nothing was changed')
  const report = await restore(false)
  await drive.sync()
  if (options.json) return writeJson(report)
  const undo = `dfs restore ${word(Buffer.from(path).toString('latin1'))} --exact --at ${new Date(report.rewind!.undoMs).toISOString()}`
  context.say(`Restored ${visible(path)} ${state}. To undo this, run \`${visible(undo)}\`.`)
}

function linesOf({ files, directories, paths = [], renamedJournals = [], rewind: plan }: RestoreReport): string[] {
  const { moved, removed, movedPaths, removedPaths } = plan!
  const lines = [
    ...paths.map((path) => `restore  ${path}`),
    ...[...movedPaths, ...renamedJournals].map(({ from, to }) => `move     ${from} to ${to}`),
    ...removedPaths.map((path) => `delete   ${path}`),
  ]
  const total = `${files + directories} to restore, ${moved + renamedJournals.length} to move, ${plural(removed, 'newer item')} for the trash`
  return lines.length > 0 ? [...lines, `In all: ${total}.`] : []
}
