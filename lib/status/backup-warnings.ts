/** What `dfs status` says about backups. */
import type { Finding } from '../api.js'
import type { BackupSet, BackupStatus } from '../api/backups.js'
import { plural } from './wording.js'
import { timeText } from '../util/parse-time.js'

const UNPLUGGED = /is not mounted or has been replaced/

export function* backupFindings(backups: readonly BackupStatus[]): Generator<Finding> {
  for (const { name, failure, incompleteMs, isDamaged, missingSets, aheadSets } of backups) {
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
    if (aheadSets) yield finding('Backup has other changes', aheadState(aheadSets), aheadAdvice(name, aheadSets))
    if (incompleteMs !== undefined) {
      const state = `is incomplete: its set of ${timeText(incompleteMs)} lacks the contents of some files`
      yield finding('Backup incomplete', state, `Connect the device that has them. ${run} names the files.`)
    } else if (failure && UNPLUGGED.test(failure.message)) {
      const text = `The backup disk is not connected. The backup ${name} failed at ${timeText(failure.atMs)}: ${failure.message}.`
      yield { ...finding('Backup disk not connected', '', `Connect it, and run ${run}.`), text }
    } else if (failure) {
      yield finding(
        'Backup failed',
        `failed at ${timeText(failure.atMs)}: ${failure.message}`,
        `Run ${run} to try again.`,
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

export function backupWarnings(backups: readonly BackupStatus[]): string[] {
  return backups.flatMap(({ name, isOverdue, lastSuccessMs, failure, lacksKey }) => {
    if (!isOverdue)
      return lacksKey ? `the newest key cannot restore the backup ${name} yet; run \`dfs backup run ${name}\`` : []
    const last = lastSuccessMs === null ? 'it has never finished' : `it last succeeded at ${timeText(lastSuccessMs)}`
    const next = failure ? `. The last attempt failed: ${failure.message}` : `; run \`dfs backup run ${name}\``
    return `the backup ${name} is overdue: ${last}${next}`
  })
}

/** For a store that `dfs join` with `--from --at` or `--from-store` has created. */
export function backupCopyNote(timeMs: number): string {
  return `this store is a read-only copy of the drive as of ${timeText(timeMs)}, and never connects to other devices`
}
