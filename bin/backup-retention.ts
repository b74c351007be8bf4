/** Tells the user which sets expire because of `dfs backup add`, and asks. */
import type { DriveApi } from '../lib/api.js'
import type { AddBackupOptions, BackupSet } from '../lib/api/backups.js'
import { keepFor, keepText } from '../lib/backup/keep.js'
import { plural } from '../lib/status/wording.js'
import { confirmLoss, ifSupported, shouldAsk, type ConfirmOptions } from './confirm-loss.js'
import { usage, type Context } from './context.js'
import { formatTime } from './time.js'

const QUESTION = 'Add the backup with this retention?'

/** Returns the options to add the backup with. Throws EINTR if the user declines. */
export async function confirmRetention(
  context: Context,
  name: string,
  wanted: AddBackupOptions,
  options: ConfirmOptions,
): Promise<AddBackupOptions> {
  const drive = await context.drive()
  const preview = await ifSupported(drive.previewBackup(name, wanted))
  if (!preview) return forOlderDaemon(context, name, wanted, options)
  const { keep, sets, expiring } = preview
  if (expiring.length === 0) return wanted
  const times = new Set([expiring[0], expiring.at(-1)!].map(({ timeMs }) => formatTime(timeMs)))
  const loss = `the backup soon deletes ${expiring.length} of ${plural(sets, 'set')}, from ${[...times].join(' to ')}`
  if (shouldAsk(options))
    await confirmLoss(`With ${keepText(keep)} sets, ${loss}. Use --keep-all to keep them.`, QUESTION)
  else if (!context.quiet) context.notice(loss)
  return wanted
}

/** An older daemon resets the options that are left out, and cannot tell the retention of another device's backup. */
async function forOlderDaemon(
  context: Context,
  name: string,
  wanted: AddBackupOptions,
  options: ConfirmOptions,
): Promise<AddBackupOptions> {
  if (wanted.keepAll) return wanted
  const drive = await context.drive()
  const known = (await drive.backups()).find((one) => one.name === name)?.keep
  const counts = [wanted.keepDaily, wanted.keepWeekly, wanted.keepMonthly].filter((count) => count !== undefined)
  if (wanted.takeOver && counts.length > 0 && counts.length < 3)
    throw usage(
      'the daemon runs an older version of dfs, which cannot tell the retention of the target; restart it, or give all of --keep-daily, --keep-weekly and --keep-monthly',
    )
  let sets: BackupSet[] = []
  if (!wanted.takeOver && known === null && counts.length > 0) sets = (await drive.backupSets(name)).sets
  if (!wanted.takeOver && known === undefined) {
    sets = await setsInTarget(drive, name, wanted)
    if (sets.length === 0) return wanted
  }
  const former = wanted.takeOver ? [null, known ?? null] : [known ?? null]
  const keep = keepFor(wanted, former, sets)
  if (!keep) {
    if (!context.quiet) context.notice('the backup keeps all sets, so that its retention is not shortened')
    return { ...wanted, keepAll: true }
  }
  if (shouldAsk(options) && former.some((other) => keepText(other) !== keepText(keep)))
    await confirmLoss(`The next run keeps ${keepText(keep)} sets, and deletes the others.`, QUESTION)
  return { ...wanted, keepDaily: keep.daily, keepWeekly: keep.weekly, keepMonthly: keep.monthly }
}

/** An older daemon lists only the targets of its own backups, so this adds one that deletes nothing, and removes it again. */
async function setsInTarget(drive: DriveApi, name: string, wanted: AddBackupOptions): Promise<BackupSet[]> {
  await drive.addBackup(name, {
    address: wanted.address,
    credentials: wanted.credentials,
    keepAll: true,
    everyMs: null,
  })
  try {
    return (await drive.backupSets(name)).sets
  } finally {
    await drive.removeBackup(name)
  }
}
