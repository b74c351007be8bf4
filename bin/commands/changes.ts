import { Option, type Command } from 'commander'
import type { RecentChange } from '../../lib/api/recent-changes.js'
import { recentAnswer, summaryAnswer } from '../../lib/gateway/recent-answers.js'
import { addChoice, chosenChanges, itemText, type Choice } from '../change-choice.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { visible, writeJson, writeLine } from '../output.js'
import { formatTime } from '../time.js'
import { plural } from '../../lib/status/wording.js'

interface Options extends GlobalOptions, Choice {
  json?: boolean
  merges?: boolean
}

const DESCRIPTION = `Lists the latest changes, newest first. A change is what one device did without a pause, such as a
save or an import. Each line begins with the ID that \`dfs undo\` takes on this device.

With --merges, it sums up what dfs did by itself when devices met in the last week, and why.`

export function define(command: Command): void {
  addChoice(command.description(DESCRIPTION), 'all')
    .addOption(new Option('--merges', 'show what dfs did by itself').conflicts(['since', 'until', 'device']))
    .option('--json', 'print one JSON object')
    .addHelpText('after', '\nExamples:\n  dfs changes\n  dfs changes --since 2h --device laptop')
    .action((options: Options) => run(command, (context) => (options.merges ? listMerges : list)(context, options)))
}

async function list(context: Context, options: Options): Promise<void> {
  const listing = await chosenChanges(context, options)
  if (options.json) return writeJson(recentAnswer(listing))
  if (listing.fromMs === null) return context.notice('history is off; turn it on with dfs config set retention auto')
  for (const change of listing.changes) {
    const device = visible(change.deviceName || 'an unknown device')
    await writeLine([change.id ?? '-', formatTime(change.endMs), device, summaryOf(change)].join('  '))
  }
  if (listing.hasMore) context.notice('there are older changes; --since looks through the latest 1,000')
  else if (listing.changes.length === 0) context.say('No changes found.')
}

async function listMerges(context: Context, { json }: Options): Promise<void> {
  const drive = await context.drive()
  const [summaries, { conflicts = 0 }] = [await drive.mergeSummaries({ signal: context.signal }), await drive.status()]
  if (json) return writeJson({ summaries: summaries.map(summaryAnswer), conflicts })
  for (const { endMs, lines } of summaries) {
    await writeLine(`${formatTime(endMs)}  ${lines.map(({ text }) => text).join(', ')}`)
    for (const { text, why, items, count, id } of lines) {
      await writeLine(`  ${text}. ${why}`)
      for (const item of items) await writeLine(`    ${itemText(item)}`)
      if (count > items.length) await writeLine(`    and ${count - items.length} more`)
      if (id) context.say(`    To undo this, run \`dfs undo ${id}\`.`)
    }
  }
  if (conflicts > 0) context.say(`The drive has ${plural(conflicts, 'conflict')}; see \`dfs conflicts\`.`)
}

function summaryOf({ counts, items, isPartial, folder }: RecentChange): string {
  if (items.length === 1 && !isPartial) return itemText(items[0])
  const parts = Object.entries(counts).flatMap(([what, count]) => (count > 0 ? `${what} ${count}` : []))
  return `${parts.join(', ')} in ${visible(folder)}${isPartial ? ', and more' : ''}`
}
