/**
 * Protects the copies that a move finds in the drive. A disconnected device may have removed or overwritten them, and
 * only a version that it has not seen survives the merge.
 */
import type { DriveApi } from '../api.js'
import { JOURNALS } from '../tree/companions.js'
import { BatchCopy, eachPair, type Destination } from './batch-copy.js'
import { inCalls } from './comparer.js'
import { isSkipped, type Pair, type Skip } from './pairs.js'
import { renewFiles, type RenewsFiles } from './renew.js'

const UNCONFIRMED: Skip = {
  reason: 'error',
  text: 'the drive has this file, but another device may have changed it; repeat the move when all devices are connected and in sync',
}

const UNPAIRED: Skip = {
  reason: 'error',
  text: 'another device may have a database of the same name; repeat the move when all devices are connected and in sync',
}

/** Gives up the pairs that it cannot protect. The caller has to sync the drive. */
export async function protectCopies(
  drive: DriveApi & Partial<RenewsFiles>,
  destination: Destination,
  pairs: readonly Pair[],
): Promise<void> {
  const ofType = (type: string): Pair[] => pairs.filter((pair) => pair.stats.type === type && !isSkipped(pair))
  const unrenewed = ofType('file').filter(({ unit }) => unit?.isDatabase)
  for (const group of inCalls(ofType('file').filter(({ unit }) => !unit?.isDatabase))) {
    const paths = group.map(({ to }) => to)
    const results = await (drive.renewFiles ? drive.renewFiles(paths) : renewFiles(drive, paths))
    // In separate calls to a daemon, the truncation could cut off what a program has just appended.
    if (!results) unrenewed.push(...group)
    for (const [i, result] of results?.entries() ?? []) {
      if (result === 'database') unrenewed.push(group[i])
      else if (result !== 'renewed')
        group[i].skip = { reason: 'error', text: `its copy in the drive cannot be written (${result.error})` }
    }
  }
  let isCurrent: Promise<boolean> | undefined
  await eachPair(unrenewed, async (pair) => {
    if (!(await (isCurrent ??= hasAllChanges(drive)))) pair.skip = UNCONFIRMED
  })
  await recreate(destination, ofType('symlink'))
}

/**
 * Gives up the journals that would go into an existing folder while another device may create a database of the same
 * name there. A merge could then put the journal beside that database. A new folder is never merged with another.
 */
export async function protectJournals(drive: DriveApi, pairs: readonly Pair[]): Promise<void> {
  const journals = pairs.filter((pair) => {
    const { unit, there, parent, stats, to } = pair
    if (!unit?.isDatabase || there || (parent && !parent.there) || stats.size === 0 || isSkipped(pair)) return false
    return JOURNALS.some((suffix) => to.toString().endsWith(suffix))
  })
  let isCurrent: Promise<boolean> | undefined
  // A token may not be allowed to list the devices. That keeps these journals, and must not end the move.
  await eachPair(journals, async (journal) => {
    if (!(await (isCurrent ??= hasAllChanges(drive)))) journal.skip = UNPAIRED
  })
}

/** A symlink cannot be written, so an equal one takes its place. */
async function recreate(destination: Destination, symlinks: readonly Pair[]): Promise<void> {
  if (symlinks.length === 0) return
  const copies = symlinks.map((pair): Pair => ({ ...pair, stats: pair.there! }))
  await new BatchCopy(destination).run(copies, new Map())
  for (const [i, { skip }] of copies.entries()) if (skip) symlinks[i].skip = skip
}

async function hasAllChanges(drive: DriveApi): Promise<boolean> {
  const others = (await drive.devices()).filter((one) => one.role === 'full' && !one.isThisDevice && !one.isDiscarded)
  return others.every(({ isConnected }) => isConnected) && (await drive.peers()).every((one) => one.owedFromPeer === 0)
}
