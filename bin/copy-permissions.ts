/** The parts of `dfs put` and `dfs get` that keep copies private. */
import type { DriveApi, Path } from '../lib/api.js'
import { isDfsError } from '../lib/errors.js'
import type { CopyOptions } from '../lib/transfer/copy.js'
import type { Context } from './context.js'

export async function privacyOptions(
  context: Context,
  drive: DriveApi,
): Promise<Pick<CopyOptions, 'ownGids' | 'onKeptPrivate'>> {
  // In the drive, the group of its creator stands for that of an ordinary user. A token may not see the root.
  const root = await drive.lstat('/').catch((error: unknown) => {
    if (!isDfsError(error)) throw error
  })
  return {
    ownGids: [process.getegid!(), ...(root ? [root.gid] : [])],
    onKeptPrivate: (path: Path) =>
      context.notice(
        `${path.toString()} stays more private than its source, and so may other files; use chmod or chown to change that`,
      ),
  }
}
