/** What `dfs gc --history` has purged. Versions that an absent device may need for a merge are not history yet. */
import type { DriveApi } from '../lib/api.js'
import { isMerged } from '../lib/order/engines.js'
import { listOf } from '../lib/status/wording.js'
import { visible } from './output.js'

/** The names of the devices that the drive waits for, and that are not connected. */
export async function absentDevices(drive: DriveApi): Promise<string[]> {
  if (!isMerged((await drive.status()).order ?? 'causal')) return []
  const awaited = (await drive.devices()).filter(
    ({ role, isThisDevice, isAway }) => role === 'full' && !isThisDevice && !isAway,
  )
  return awaited.filter(({ isConnected }) => !isConnected).map(({ name }) => name)
}

export function purgedText(absent: readonly string[]): string {
  if (absent.length === 0) return 'The history is purged. Other devices purge theirs when they receive this change.'
  const names = listOf(absent.map((name) => visible(name)))
  return (
    `The history is purged, except for the files that were deleted or overwritten since ${names} last synced. ` +
    'They go when all devices have synced. To stop waiting for a device, run dfs devices aside NAME.'
  )
}
