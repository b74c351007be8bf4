/** Tells the user which sets expire because of `dfs backup add`, and asks. */
import type { AddBackupOptions } from '../lib/api/backups.js'
import { keepText } from '../lib/backup/keep.js'
import { plural } from '../lib/status/wording.js'
import { confirmLoss, shouldAsk, type ConfirmOptions } from './confirm-loss.js'
import type { Context } from './context.js'
import { formatTime } from './time.js'

const QUESTION = 'Add the backup with this retention?'

/** Throws EINTR if the user declines. */
export async function confirmRetention(
  context: Context,
  name: string,
  wanted: AddBackupOptions,
  options: ConfirmOptions,
): Promise<void> {
  const drive = await context.drive()
  const { keep, sets, expiring } = await drive.previewBackup(name, wanted)
  if (expiring.length === 0) return
  const times = new Set([expiring[0], expiring.at(-1)!].map(({ timeMs }) => formatTime(timeMs)))
  const loss = `the backup soon deletes ${expiring.length} of ${plural(sets, 'set')}, from ${[...times].join(' to ')}`
  if (shouldAsk(options))
    await confirmLoss(`With ${keepText(keep)} sets, ${loss}. Use --keep-all to keep them.`, QUESTION)
  else if (!context.quiet) context.notice(loss)
}
