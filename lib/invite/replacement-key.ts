import type { DriveApi, MemberName } from '../api.js'

/** Issues a new full key if a removal has ended the last one. The user has to save it, because old copies are void. */
export async function replacementKey(
  drive: Pick<DriveApi, 'memberKeys' | 'key'>,
  removed: readonly MemberName[],
): Promise<string | undefined> {
  if (!removed.some(({ isKey, role }) => isKey && role === 'full')) return undefined
  return (await drive.memberKeys()).some(({ role }) => role === 'full') ? undefined : drive.key('full')
}
