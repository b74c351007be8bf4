/** `dfs devices recover`: reports what has become of the files that a device left on a storage device. */
import { listFiles } from '../lib/placement/last-copy.js'
import { plural } from '../lib/status/wording.js'
import type { Context } from './context.js'
import { visible, writeJson } from './output.js'

export async function recoverFiles(context: Context, device: string, { json }: { json?: boolean }): Promise<void> {
  const drive = await context.drive()
  const recovered = await context.working((onProgress) => drive.recoverFiles(device, onProgress))
  if (json) return writeJson(recovered)
  const { folder, files, incomplete, mixed, hasGap, isAside } = recovered
  context.say(
    folder === null
      ? 'There are no files to recover.'
      : `Copied ${plural(files, 'file')} to ${visible(folder)}.${isAside ? '' : ' Check them before you use them, because a thief may have written them.'}`,
  )
  if (mixed.files > 0)
    context.notice(`other devices have since changed or deleted ${listFiles(mixed)}, so the copy may mix two versions`)
  if (incomplete.files > 0)
    context.notice(`skipped ${listFiles(incomplete)}, because no connected device has all of the content`)
  if (hasGap)
    context.notice('the storage device lacks some of those changes, or they are invalid, so files may be missing')
}
