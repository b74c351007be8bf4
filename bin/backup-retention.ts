/** Tells the user which sets expire because of `dfs backup add`, and asks. */
import type { AddBackupOptions, BackupKeep } from '../lib/api/backups.js'
import { keepFor, keepText } from '../lib/backup/keep.js'
import { plural } from '../lib/status/wording.js'
import { confirmLoss, ifSupported, shouldAsk, type ConfirmOptions } from './confirm-loss.js'
import type { Context } from './context.js'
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
  if (!preview) return forOlderDaemon((await drive.backups()).find((one) => one.name === name)?.keep, wanted, options)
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
  known: BackupKeep | null | undefined,
  wanted: AddBackupOptions,
  options: ConfirmOptions,
): Promise<AddBackupOptions> {
  if (known === undefined && !wanted.takeOver) return wanted
  const former = wanted.takeOver ? [null, known ?? null] : [known ?? null]
  const keep = keepFor(wanted, former, [])
  if (!keep) return { ...wanted, keepAll: true }
  if (shouldAsk(options) && former.some((other) => keepText(other) !== keepText(keep)))
    await confirmLoss(`The next run keeps ${keepText(keep)} sets, and deletes the others.`, QUESTION)
  return { ...wanted, keepDaily: keep.daily, keepWeekly: keep.weekly, keepMonthly: keep.monthly }
}
