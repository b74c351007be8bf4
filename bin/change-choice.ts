/** What `dfs changes` and `dfs undo` have in common: the options that choose changes, and the wording of an item. */
import type { Command } from 'commander'
import type { ChangedItem, RecentChanges } from '../lib/api/recent-changes.js'
import { noteMinutes } from './amounts.js'
import type { Context } from './context.js'
import { namesIn } from './device-names.js'
import { visible } from './output.js'
import { parseTime, parseUntil } from './time.js'

/** The most that a drive lists. */
const MAX_CHANGES = 1000
const DEFAULT_CHANGES = 50

export interface Choice {
  since?: string
  until?: string
  device?: string
}

export function addChoice(command: Command, defaultDevice: string): Command {
  return command
    .option('--since <time>', 'only changes that began at or after this time')
    .option('--until <time>', 'only changes that ended up to this time')
    .option('--device <name>', `only changes by this device (default: ${defaultDevice})`)
}

/** Newest first. `hasMore` means that older changes may match too. */
export async function chosenChanges(context: Context, { since, until, device }: Choice): Promise<RecentChanges> {
  const sinceMs = since === undefined ? -Infinity : parseTime(since, Date.now())
  const untilMs = until === undefined ? Infinity : parseUntil(until)
  if (since !== undefined) noteMinutes(context, '--since', since)
  if (until !== undefined) noteMinutes(context, '--until', until)
  const drive = await context.drive()
  const limit = (since ?? until ?? device) === undefined ? DEFAULT_CHANGES : MAX_CHANGES
  const listing = await drive.recentChanges('/', { limit, signal: context.signal })
  const nameOf = await namesIn(drive)
  const changes = listing.changes
    .map((change) => ({ ...change, deviceName: nameOf({ device: change.device, name: change.deviceName }) }))
    .filter(({ startMs, endMs }) => startMs >= sinceMs && endMs <= untilMs)
    .filter(({ deviceName }) => device === undefined || deviceName === device)
  return { ...listing, changes, hasMore: listing.hasMore && listing.changes.at(-1)!.endMs >= sinceMs }
}

export function itemText({ what, path, from, isFolder }: ChangedItem): string {
  return `${what} ${from ? `${visible(from)} to ` : ''}${visible(path)}${isFolder ? '/' : ''}`
}
