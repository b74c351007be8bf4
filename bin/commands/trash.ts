import { InvalidArgumentError, type Command } from 'commander'
import type { TrashEntry, TrashListing } from '../../lib/api/trash.js'
import { ifThere } from '../../lib/errors.js'
import { noteMinutes } from '../amounts.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { namesIn, type NameOf } from '../device-names.js'
import { formatBytes, pathFields, printable, visible, write, writeJson } from '../output.js'
import { formatTime, parseUntil } from '../time.js'
import { means } from '../spellings.js'

interface Options extends GlobalOptions {
  json?: boolean
  all?: boolean
  until?: string
  n: number
}

const DESCRIPTION = `Lists deleted files and folders, newest first, with the time and the device that deleted them.
With PATH, lists only what was deleted there. A deleted folder is one line. Use \`dfs restore PATH\`
to get something back. Deleted files stay in the trash for as long as the history keeps them (the
retention setting).

The list leaves out the temporary files of editors and other programs, files that were replaced by
a save or a rename, and those that are back. Add --all to see those too. If another file has taken the
name, restore the deleted one with --to.`

const EXAMPLES = `
Examples:
  dfs trash
  dfs trash /photos --until '2 days ago'
  dfs restore /photos/2025`

export function define(command: Command): void {
  command
    .description(DESCRIPTION)
    .option('-a, --all', 'include temporary files, replaced files, and those that are back')
    .option('-n <count>', 'maximum number of entries to show', parseCount, 100)
    .option('--until <time>', 'show only what was deleted up to this time')
    .option('--json', 'print one JSON object')
    .addHelpText('after', EXAMPLES)
    .action((path: string | undefined, options: Options) => run(command, (context) => list(context, path, options)))
}

function parseCount(value: string): number {
  if (!/^\d{1,9}$/.test(value) || Number(value) === 0) throw new InvalidArgumentError('Use a number of at least 1')
  return Number(value)
}

async function list(context: Context, path: string | undefined, options: Options): Promise<void> {
  const { all, until, n: limit } = options
  const untilMs = until === undefined ? undefined : parseUntil(until)
  if (until !== undefined) noteMinutes(context, '--until', until)
  const drive = await context.drive()
  const scope = path === undefined ? '/' : await context.path(path)
  const reading = drive.trash(scope, { all, limit, untilMs, signal: context.signal })
  if (!(await ifThere(reading))?.entries.length && (await means('list', context, path)))
    return list(context, undefined, options)
  const listing = await reading
  if (options.json) return writeJson(fields(listing))
  if (listing.fromMs === null) {
    return context.notice(
      'history is off, so deleted files are not kept; turn it on with dfs config set retention auto',
    )
  }
  const nameOf = await namesIn(drive)
  for (const entry of listing.entries) await line(entry, nameOf)
  if (listing.hasMore) context.notice('the trash has more entries; use -n, --until or a path to see them')
  if (listing.entries.length > 0) return
  const hint = all ? '' : ' Add --all to include temporary files and paths that exist again.'
  context.say(`No deleted files found. The history starts at ${formatTime(listing.fromMs)}.${hint}`)
}

function fields({ fromMs, entries, hasMore }: TrashListing): object {
  return {
    from: fromMs === null ? null : new Date(fromMs).toISOString(),
    entries: entries.map((entry) => ({
      time: new Date(entry.timeMs).toISOString(),
      ...entry,
      ...pathFields(entry.path),
    })),
    hasMore,
  }
}

async function line(entry: TrashEntry, nameOf: NameOf): Promise<void> {
  const name = visible(nameOf({ device: entry.device, name: entry.deviceName }) || 'an unknown device')
  const who = entry.isThisDevice ? `${name} (this device)` : name
  const why = entry.isReplaced ? 'replaced' : entry.isTemporary ? 'temporary' : entry.existsAgain ? 'exists again' : ''
  const rest = `${entry.type === 'directory' ? '/' : ''}  ${contents(entry)}  ${who}${why && `  [${why}]`}\n`
  await write(
    Buffer.concat([`${formatTime(entry.timeMs)}  `, printable(entry.path), rest].map((part) => Buffer.from(part))),
  )
}

function contents({ type, files, bytes }: TrashEntry): string {
  if (type === 'directory') return `${files} ${files === 1 ? 'file' : 'files'}, ${formatBytes(bytes)}`
  return type === 'file' ? formatBytes(bytes) : type
}
