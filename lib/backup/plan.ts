/** The options and the state of one backup, as the index of the device keeps them. */
import type { AddBackupOptions, BackupSet, BackupStatus } from '../api/backups.js'
import { fail } from '../errors.js'
import { parseAddress } from '../store/backends/load.js'
import { Backoff } from '../util/backoff.js'
import type { KnownDisks } from './disks.js'
import { keepFor } from './keep.js'
import { DAY_MS } from './layout.js'
import type { Place } from './place.js'

const MINUTE_MS = 60_000
const MAX_RETRY_MS = 60 * MINUTE_MS

export interface BackupPlan
  extends KnownDisks, Pick<BackupStatus, 'name' | 'address' | 'everyMs' | 'keep' | 'lastSuccessMs' | 'leftOut'> {
  /** Sealed like those of a back end, in base64. */
  credentials: string
  addedMs: number
  /** `count`: the number of failures in a row. */
  failure: { atMs: number; message: string; count: number } | null
  /** The objects that a check has found to be damaged. New sets do not use them. */
  damaged: string[]
  /** Absent in the plans of release 9a4394ee, which are checked only on request. */
  checkEveryMs?: number | null
  /** When the daemon last checked a share of the data, and where it stopped. */
  checked?: { atMs: number; lastPack: string }
  /** A check has found damage, and since then no run has succeeded and no check has passed. */
  isDamaged?: boolean
  /** The ids of the sets that the last check has found to be damaged. */
  damagedSets?: string[]
  /** The target had no set when it was last seen. */
  isEmpty?: boolean
  /** Where a folder was when it was last used. Absent in the plans of release 1.2. */
  place?: Place | undefined
  /** The time of the newest set, if that is incomplete. */
  incompleteMs?: number
  missingSets?: number
  /** The sets on any of its disks that have changes which this store lacks (ahead.ts). Oldest first. */
  ahead?: BackupSet[]
}

export function checkName(what: string, name: string): void {
  if (!/^[\p{L}\p{N}][\p{L}\p{M}\p{N}._-]{0,63}$/u.test(name))
    throw fail('USAGE', `invalid ${what} name '${name.slice(0, 100)}'; use up to 64 letters, digits, dots and dashes`)
}

/** Applies the defaults. Throws USAGE for invalid options. */
export function checkedOptions(
  name: string,
  options: AddBackupOptions,
): Pick<BackupPlan, 'name' | 'address' | 'everyMs' | 'keep' | 'checkEveryMs'> {
  const { everyMs = DAY_MS, checkEveryMs = 7 * DAY_MS, keepDaily, keepWeekly, keepMonthly, keepAll } = options
  checkName('backup', name)
  if ([everyMs, checkEveryMs].some((ms) => ms !== null && !(Number.isSafeInteger(ms) && ms >= MINUTE_MS)))
    throw fail('USAGE', 'the interval of a backup must be at least one minute')
  const counts = [keepDaily, keepWeekly, keepMonthly].filter((count) => count !== undefined)
  if (counts.some((count) => !Number.isSafeInteger(count) || count < 0))
    throw fail('USAGE', 'the number of sets to keep must be a whole number, 0 or more')
  if (keepAll && counts.length > 0)
    throw fail('USAGE', '--keep-all cannot be combined with --keep-daily, --keep-weekly or --keep-monthly')
  return { name, address: parseAddress(options.address).href, everyMs, checkEveryMs, keep: keepFor(options, [], []) }
}

/** Whether the daemon should start a run now. A time in the future means that the clock was set back. */
export function isDue(plan: BackupPlan, nowMs: number, lacksKey = false): boolean {
  const { everyMs, lastSuccessMs, failure, isEmpty = false } = plan
  if (everyMs === null) return false
  if (failure && Math.abs(nowMs - failure.atMs) < Backoff.delayMs(MINUTE_MS, MAX_RETRY_MS, failure.count - 1))
    return false
  return lacksKey || isEmpty || lastSuccessMs === null || Math.abs(nowMs - lastSuccessMs) >= everyMs
}

export function isCheckDue({ checkEveryMs, checked, addedMs }: BackupPlan, nowMs: number): boolean {
  return Math.abs(nowMs - (checked?.atMs ?? addedMs)) >= (checkEveryMs ?? Infinity)
}

/** A failing backup is retried often, but writes only one incomplete set for each interval. */
export function isIncompleteSetDue({ everyMs, incompleteMs }: BackupPlan, nowMs: number): boolean {
  return incompleteMs === undefined || Math.abs(nowMs - incompleteMs) >= (everyMs ?? 0)
}

export function isOverdue({ everyMs, lastSuccessMs, addedMs }: BackupPlan, nowMs: number): boolean {
  return everyMs !== null && nowMs - (lastSuccessMs ?? addedMs) > everyMs + Math.min(everyMs, DAY_MS)
}
