/** Chooses the retention of a backup that is being added. Leaving out an option never shortens it. */
import type { AddBackupOptions, BackupKeep, BackupSet } from '../api/backups.js'
import { periodsOf } from './expiry.js'

const DEFAULT_KEEP: BackupKeep = { daily: 7, weekly: 4, monthly: 12 }

/** `former`: the retentions that have applied to the target, which has `sets`. Null means that all sets are kept. */
export function keepFor(
  options: AddBackupOptions,
  former: readonly (BackupKeep | null)[],
  sets: readonly BackupSet[],
): BackupKeep | null {
  const { keepAll, keepDaily, keepWeekly, keepMonthly } = options
  if (keepAll ?? (former.includes(null) && (keepDaily ?? keepWeekly ?? keepMonthly) === undefined)) return null
  const floors = [DEFAULT_KEEP, ...former.map((keep) => keep ?? periodsOf(sets))]
  const longest = (rule: keyof BackupKeep): number => Math.max(...floors.map((keep) => keep[rule]))
  return {
    daily: keepDaily ?? longest('daily'),
    weekly: keepWeekly ?? longest('weekly'),
    monthly: keepMonthly ?? longest('monthly'),
  }
}

export function keepText(keep: BackupKeep | null): string {
  return keep ? `${keep.daily} daily, ${keep.weekly} weekly, ${keep.monthly} monthly` : 'all'
}
