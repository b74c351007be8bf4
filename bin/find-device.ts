/** Finds the device that the user has named. */
import type { DeviceStatus, DriveApi } from '../lib/api.js'
import { fail } from '../lib/errors.js'
import { usage } from './context.js'
import { formatAge } from './table.js'

/** Length of a shortened id: enough to tell devices apart, and short enough to fit on a line. */
export const SHOWN_CHARS = 12
const MIN_PREFIX_CHARS = 4

/**
 * Looks up a device by id, id prefix, or name. Names match only enrolled devices, because a guest can choose any name.
 * A full id is accepted even if the device is not connected.
 */
export async function findDevice(drive: DriveApi, given: string): Promise<{ id: string; name: string }> {
  const devices = await drive.devices()
  const alike = (text: string): string => text.normalize('NFC').trim().toLowerCase()
  const named = (isIt: (name: string) => boolean): DeviceStatus[] =>
    devices.filter(
      (d) =>
        (given.length >= MIN_PREFIX_CHARS && d.device.startsWith(given.toLowerCase())) ||
        (d.role !== 'guest' && isIt(d.name)),
    )
  const exactly = named((name) => name === given)
  const matching = exactly.length > 0 ? exactly : named((name) => alike(name) === alike(given))
  if (matching.length === 1) return { id: matching[0].device, name: matching[0].name }
  if (matching.length > 1)
    throw usage(
      `${matching.length} devices are called ${given}, or begin with it; give the id: ${matching.map(described).join(', ')}`,
    )
  if (given.length >= 52) return { id: given, name: given.slice(0, SHOWN_CHARS) }
  throw fail('ENOENT', `no device is called ${given}, or begins with it; dfs devices lists them, or give its whole id`)
}

/** Describes a device so that it can be told from others with the same name. */
function described(d: DeviceStatus): string {
  return `${d.device.slice(0, SHOWN_CHARS)} (${d.name}, ${seen(d)})`
}

/** Describes when the device was last seen. */
export function seen({ isThisDevice, isConnected, lastSeenMs }: DeviceStatus): string {
  return isThisDevice
    ? 'this device'
    : isConnected
      ? 'connected'
      : lastSeenMs === null
        ? 'never'
        : formatAge(lastSeenMs)
}
