/** What `dfs status` says about backups. */
import type { BackupStatus } from '../api/backups.js'

const timeOf = (ms: number): string => new Date(ms).toLocaleString('sv-SE')

/** A scheduled backup may fail for a while, for example while its disk is unplugged, before that is worth a warning. */
export function backupWarnings(backups: readonly BackupStatus[]): string[] {
  return backups.flatMap(({ name, isOverdue, lastSuccessMs, failure, lacksKey }) => {
    if (!isOverdue)
      return lacksKey ? `the newest key cannot restore the backup ${name} yet; run \`dfs backup run ${name}\`` : []
    const last = lastSuccessMs === null ? 'it has never finished' : `it last succeeded at ${timeOf(lastSuccessMs)}`
    const next = failure ? `. The last attempt failed: ${failure.message}` : `; run \`dfs backup run ${name}\``
    return `the backup ${name} is overdue: ${last}${next}`
  })
}

/** For a store that `dfs join --from --at` has created. */
export function backupCopyNote(timeMs: number): string {
  return `this store is a read-only copy of the backup of ${timeOf(timeMs)}, and never connects to other devices`
}
