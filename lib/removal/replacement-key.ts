import type { DriveApi, MemberName } from '../api.js'
import { fail, isDfsError } from '../errors.js'

/** Issues a new full key if a removal has ended one, unless the user has checked a copy of another that is still valid. */
export async function replacementKey(
  drive: Pick<DriveApi, 'status' | 'key'>,
  removed: readonly MemberName[],
): Promise<string | undefined> {
  if (!removed.some(({ isKey, role }) => isKey && role === 'full')) return undefined
  if ((await drive.status()).isKeyChecked) return undefined
  return drive.key('full').catch((error: unknown) => {
    if (!isDfsError(error, 'ENOSPC')) throw error
    throw fail('ENOSPC', `the removal is done, but dfs cannot issue a new key: ${error.message}`, error)
  })
}
