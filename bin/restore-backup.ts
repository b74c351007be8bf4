/** `dfs join --from`: what the user is told about a restored backup. */
import type { RestoredBackup } from '../lib/backup/restore.js'
import { RESTORED_CHOICES } from '../lib/membership/isolation.js'
import type { Context } from './context.js'
import { EXIT } from './exit-codes.js'
import { visible, writeJson, writeLine } from './output.js'
import { formatTime } from './time.js'

export interface Told {
  /** Whether the store is a read-only copy. */
  isCopy: boolean
  /** The fields of --json that every join has. Undefined without --json. */
  json: object | undefined
}

/** Returns the exit code. */
export async function tellRestored(
  context: Context,
  restored: RestoredBackup,
  { isCopy, json }: Told,
): Promise<number> {
  const { set, completeSet, damagedSets, setsOfRemoved, aheadSets, lost, isKeyRemoved, isIsolated } = restored
  const state = set.isIncomplete ? 'missing' : 'damaged'
  if (json)
    await writeJson({
      ...json,
      backup: { set, completeSet, damagedSets, setsOfRemoved, aheadSets, lost, isKeyRemoved, isIsolated },
    })
  else {
    context.say(`Restored the backup of ${formatTime(set.timeMs)} to ${context.config.store}.`)
    if (isIsolated) context.say(ISOLATED)
    context.say(isCopy ? NEXT_FOR_COPY : nextSteps(restored))
    for (const path of lost.paths) await writeLine(`${state}: ${visible(path)}`)
  }
  for (const { timeMs } of damagedSets)
    context.notice(`the newer set of ${formatTime(timeMs)} is damaged, and was skipped`)
  for (const { id, timeMs } of setsOfRemoved)
    context.notice(
      `the set of ${formatTime(timeMs)} was made by a device that has been removed; ${id === set.id ? 'if that device was stolen, check the files' : `it was skipped, but --set ${id} restores it`}`,
    )
  const ahead = aheadSets.at(-1)
  if (ahead)
    context.notice(
      `the set of ${formatTime(ahead.timeMs)} may have changes that this one lacks; restore it to another store with --set ${ahead.id}`,
    )
  if (isKeyRemoved)
    context.notice('this key has been removed from the drive; use a newer key for the sets that were made after that')
  if (lost.files > 0) {
    const files = lost.files === 1 ? '1 file is' : `${lost.files} files are`
    context.notice(`${files} ${state} in the backup; everything else was restored`)
    if (completeSet)
      context.notice(
        `the last complete set is from ${formatTime(completeSet.timeMs)}; for older versions of the files, restore it to another store with --set ${completeSet.id}`,
      )
  }
  return damagedSets.length + lost.files > 0 ? EXIT.damaged : EXIT.ok
}

const ISOLATED =
  'This device does not sync with your earlier devices. If one of them connects, `dfs status` shows your choices.'

export const NEXT_FOR_COPY =
  'This store is read-only and never connects to other devices. Copy files out of it with `dfs get`, or run `dfs mount DIR`.'

function nextSteps({ kind, order }: RestoredBackup): string {
  const mount = 'Next: run `dfs mount DIR`.'
  if (kind !== 'full') return `${mount} The key is read-only, so this device cannot change any files.`
  if (order === 'raft')
    return `${mount} If all voters are lost, the drive is read-only until you run \`dfs quorum rebuild --force\`.`
  if (order.startsWith('etcd')) return `${mount} The drive is read-only for now. ${RESTORED_CHOICES}.`
  return `${mount} Backups are not set up on this device yet; see \`dfs backup --help\`.`
}
