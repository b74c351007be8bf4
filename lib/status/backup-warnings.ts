/** What `dfs status` says about backups. */
import type { Finding } from '../api.js'
import type { BackupSet, BackupStatus, LeftOutChanges } from '../api/backups.js'
import { listOf, plural } from './wording.js'
import { timeText } from '../util/parse-time.js'

const UNPLUGGED = /is not mounted or has been replaced/

export function* backupFindings(backups: readonly BackupStatus[]): Generator<Finding> {
  for (const { name, failure, incompleteMs, isDamaged, isEmpty, missingSets, aheadSets, leftOut } of backups) {
    const finding = (title: string, state: string, advice: string): Finding => ({
      level: 'warning',
      code: 'backup',
      title,
      text: `The backup ${name} ${state}.`,
      advice,
    })
    const [check, run] = [`\`dfs backup check --data ${name}\``, `\`dfs backup run ${name}\``]
    if (missingSets || isDamaged) {
      const state = missingSets ? `has lost ${plural(missingSets, 'set')}` : 'is damaged'
      yield finding('Backup damaged', state, `Run ${check} for the details, then ${run} to write an intact set.`)
    }
    if (isEmpty && !missingSets && !failure) yield finding('Backup is empty', 'has no set', `Run ${run}.`)
    if (aheadSets) yield finding('Backup has other changes', aheadState(aheadSets), aheadAdvice(name, aheadSets))
    // Changes that were merely on their way are no reason to warn until the next run.
    if (leftOut?.isDiskFull)
      yield finding('Backup incomplete', leftOutState(leftOut), `Free some space, and run ${run}.`)
    if (incompleteMs !== undefined) {
      const state = `is incomplete: its set of ${timeText(incompleteMs)} lacks the contents of some files`
      yield finding('Backup incomplete', state, `Connect the device that has them. ${run} names the files.`)
    } else if (failure && !isEmpty && UNPLUGGED.test(failure.message)) {
      const text = `The backup disk is not connected. The backup ${name} failed at ${timeText(failure.atMs)}: ${failure.message}.`
      yield { ...finding('Backup disk not connected', '', `Connect it, and run ${run}.`), text }
    } else if (failure) {
      yield finding(
        'Backup failed',
        `failed at ${timeText(failure.atMs)}: ${failure.message}`,
        isEmpty
          ? `It has no set. Connect the right disk or add the backup again, and run ${run}.`
          : `Run ${run} to try again.`,
      )
    }
  }
}

/** Completes "The backup NAME ...". */
export function aheadState(sets: readonly BackupSet[]): string {
  const last = `${sets.length > 1 ? 'the last ' : ''}from ${timeText(sets.at(-1)!.timeMs)}`
  return `has changes that this device lacks, in ${plural(sets.length, 'set')} (${last})`
}

export function aheadAdvice(name: string, sets: readonly BackupSet[]): string {
  return (
    'If another device has the changes, connect it and run the backup again. ' +
    `Otherwise copy them out of \`dfs --store NEW join - --from TARGET --set ${sets.at(-1)!.id} < KEYFILE\`. ` +
    `These sets do not expire until you run \`dfs backup release ${name}\`.`
  )
}

/** Completes "The backup NAME ...". */
export function leftOutState({ devices, isDiskFull }: LeftOutChanges): string {
  const why = isDiskFull ? 'were waiting because the disk of the store is full' : 'had not reached this device'
  return `lacks changes from ${devices.length > 0 ? listOf(devices) : 'other devices'} that ${why}`
}

/** Whether the backup would survive the store's disk, and then give the whole drive as it was recently. */
export function isDependable(backup: BackupStatus): boolean {
  const { lastSuccessMs, isOverdue, isDamaged, isEmpty, isOnStoreDisk, missingSets, incompleteMs, leftOut } = backup
  const isUnsafe = isOnStoreDisk || backup.isInMemory
  const isIncomplete = incompleteMs !== undefined || leftOut?.isDiskFull
  return lastSuccessMs !== null && ![isOverdue, isDamaged, isEmpty, isUnsafe, missingSets, isIncomplete].some(Boolean)
}

/** What a list of backups adds to the time of the last run. */
export function backupRemarks({ isEmpty, isOnStoreDisk, isInMemory, damagedSets }: BackupStatus): string[] {
  return [
    ...(isEmpty ? ['has no set now'] : []),
    ...(damagedSets ? [`${plural(damagedSets, 'set')} damaged`] : []),
    ...(isOnStoreDisk ? ['on the same disk as the store'] : []),
    ...(isInMemory ? ['in memory, which a restart erases'] : []),
  ]
}

export function backupWarnings(backups: readonly BackupStatus[]): string[] {
  return backups.flatMap((backup) => [...overdueWarning(backup), ...keyWarning(backup)])
}

function overdueWarning({ name, isOverdue, lastSuccessMs, failure }: BackupStatus): string[] {
  if (!isOverdue) return []
  const last = lastSuccessMs === null ? 'it has never finished' : `it last succeeded at ${timeText(lastSuccessMs)}`
  const next = failure ? `. The last attempt failed: ${failure.message}` : `; run \`dfs backup run ${name}\``
  return [`the backup ${name} is overdue: ${last}${next}`]
}

function keyWarning({ name, lacksKey, disksWithoutKey }: BackupStatus): string[] {
  if (!lacksKey) return []
  const run = `\`dfs backup run ${name}\``
  if (!disksWithoutKey)
    return [`the newest key cannot restore the backup ${name} yet; run ${run}, and keep your previous key until then`]
  return disksWithoutKey.map(
    ({ lastSetMs }) =>
      `the newest key cannot restore the disk of the backup ${name} whose last set is from ${timeText(lastSetMs)}; ` +
      `keep your previous key until you have run ${run} with that disk. If the disk is gone, remove the backup and add it again`,
  )
}

/** For a store that `dfs join` with `--from --at` or `--from-store` has created. */
export function backupCopyNote(timeMs: number): string {
  return `this store is a read-only copy of the drive as of ${timeText(timeMs)}, and never connects to other devices`
}
