import type { Command } from 'commander'
import type { KeptItem } from '../../lib/api/recent-changes.js'
import { fail } from '../../lib/errors.js'
import { itemAnswer, undoAnswer } from '../../lib/gateway/recent-answers.js'
import { plural } from '../../lib/status/wording.js'
import { isWithin } from '../../lib/util/mount-table.js'
import { askYesOrNo } from '../ask.js'
import { addChoice, chosenChanges, itemText, type Choice } from '../change-choice.js'
import { shouldAsk, type ConfirmOptions } from '../confirm-loss.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { visible, writeJson } from '../output.js'

interface Options extends GlobalOptions, Choice, ConfirmOptions {
  except?: string[]
  dryRun?: boolean
}

const DESCRIPTION = `Undoes the changes with these IDs from \`dfs changes\`, or with --since, all that one device has made in
a span of time. It lists the items first, and asks on a terminal. Added items go to the trash.

A file that was changed again later keeps its contents, and so do parts of a repository or a database.
The command names these, and exits with 1.`

const EXAMPLES = `
Examples:
  dfs undo --since '10 minutes ago' --except ~/drive/letters
  dfs undo --since 14:00 --until 14:30 --device laptop --dry-run`

const WHY_KEPT: Record<KeptItem['why'], string> = {
  changed: 'it has been changed, moved or deleted since, or is open in a program',
  blocked: 'its former name is taken, or its folder is gone',
  managed: 'it belongs to a repository or a database; use dfs restore --at',
  expired: 'the history no longer has its former state',
}

export function define(command: Command): void {
  addChoice(command.description(DESCRIPTION), 'this one')
    .option('--except <path>', 'leave this file or folder alone (can be repeated)', (path, all: string[] = []) => [
      ...all,
      path,
    ])
    .option('--dry-run', 'only list the items')
    .option('-y, --yes', 'do not ask')
    .option('--json', 'print one JSON object')
    .addHelpText('after', EXAMPLES)
    .action((ids: string[], options: Options) => run(command, (context) => undo(context, ids, options)))
}

async function undo(context: Context, given: string[], options: Options): Promise<void> {
  const { since, until, device, json, dryRun } = options
  if (given.length > 0 ? (since ?? until ?? device) !== undefined : since === undefined)
    throw fail(
      'USAGE',
      'give either IDs from dfs changes, or a span of time with --since; to get one file back, use dfs restore',
    )
  const ids = given.length > 0 ? given : await idsInSpan(context, options)
  const [drive, id, { signal }] = [await context.drive(), ids.join(), context]
  const except: string[] = []
  for (const path of options.except ?? [])
    except.push(String(await context.path(path, 'itself')).replace(/(?<=.)\/+$/, ''))
  const items = (await drive.changeItems(id, { signal })).filter(
    ({ path, from }) => ![path, from].some((one) => one && except.some((left) => isWithin(String(one), left))),
  )
  if (json && dryRun) return writeJson({ items: items.map(itemAnswer) })
  for (const item of json ? [] : items) context.say(itemText(item))
  if (dryRun) return
  if (shouldAsk(options) && !(await askYesOrNo(`Undo ${plural(items.length, 'item')}?`)))
    throw fail('EINTR', 'canceled; nothing was changed')
  const report = await drive.undoChange(id, { except, signal })
  if (json) return writeJson(undoAnswer(report))
  for (const { path, why } of report.keptItems) context.warn(`kept ${visible(path)}: ${WHY_KEPT[why]}`)
  if (report.kept > report.keptItems.length) context.warn(`kept ${report.kept - report.keptItems.length} more`)
  context.say(report.undone === 0 ? 'Nothing was undone.' : report.kept > 0 ? 'Partly undone.' : 'Undone.')
}

async function idsInSpan(context: Context, choice: Choice): Promise<string[]> {
  const { changes, hasMore } = await chosenChanges(context, choice)
  if (hasMore)
    throw fail(
      'E2BIG',
      'the drive has had more than 1,000 changes since then; use dfs restore FOLDER --at TIME --exact',
    )
  const ids = changes.flatMap(({ id, isThisDevice }) => (id && (isThisDevice || choice.device) ? id : []))
  if (ids.length === 0) throw fail('ENOENT', 'that device has made no changes to undo in that time; see dfs changes')
  return ids
}
