/** Finds the device that the user has named. */
import type { DeviceStatus, DriveApi } from '../lib/api.js'
import { fail } from '../lib/errors.js'
import { usage } from './context.js'
import { formatAge } from './table.js'
import { cleanName, isSameName } from '../lib/util/typed-name.js'

/** Length of a shortened id: enough to tell devices apart, and short enough to fit on a line. */
export const SHOWN_CHARS = 12
const MIN_PREFIX_CHARS = 4
const ID_CHARS = 52

/**
 * Looks up a device by id, id prefix, name, or `name (id prefix)` as commands print it. Case and spacing do not matter.
 * Names match only enrolled devices, because a guest can choose any name. A full id is accepted even if the device is
 * not connected.
 */
export async function findDevice(
  drive: Pick<DriveApi, 'devices'>,
  given: string,
): Promise<{ id: string; name: string }> {
  const devices = await drive.devices()
  const id = cleanName(given).toLowerCase()
  const hasId = (d: DeviceStatus, prefix: string): boolean =>
    prefix.length >= MIN_PREFIX_CHARS && d.device.startsWith(prefix)
  const [, labelName = '', labelId = ''] = /^(.*) \((\w+)\)$/.exec(id) ?? []
  const enrolled = (isNamed: (name: string) => boolean): DeviceStatus[] =>
    devices.filter((d) => hasId(d, id) || (d.role !== 'guest' && isNamed(d.name)))
  const matching =
    [
      enrolled((name) => name === given),
      enrolled((name) => isSameName(name, given)),
      devices.filter((d) => hasId(d, labelId) && isSameName(d.name, labelName)),
    ].find((found) => found.length > 0) ?? []
  if (matching.length === 1) return { id: matching[0].device, name: matching[0].name }
  if (matching.length > 1)
    throw usage(
      `${given} matches ${matching.length} devices; use one of these ids: ${matching.map(described).join(', ')}`,
    )
  if (id.length >= ID_CHARS) return { id, name: id.slice(0, SHOWN_CHARS) }
  throw fail('ENOENT', whyNotFound(devices, given, id))
}

function whyNotFound(devices: readonly DeviceStatus[], given: string, id: string): string {
  const guests = devices.filter((d) => isSameName(d.name, given))
  if (guests.length > 0)
    return `${given} is not enrolled yet, and any guest could claim that name; use its id: ${guests.map(described).join(', ')}`
  if (id !== '' && devices.some((d) => d.device.startsWith(id)))
    return `'${given}' is too short; type at least ${MIN_PREFIX_CHARS} characters of the device's id`
  return `no device has the name or id '${given}'; list the devices with dfs devices, or give the full id of a device that is not listed`
}

/** Describes a device so that it can be told from others with the same name. */
function described(d: DeviceStatus): string {
  return `${d.device.slice(0, SHOWN_CHARS)} (${d.name}, ${seen(d)})`
}

/** Describes when the device was last seen. */
export function seen({ isThisDevice, isConnected, isIndirect, lastSeenMs }: DeviceStatus): string {
  if (isThisDevice) return 'this device'
  if (isConnected) return isIndirect ? 'connected through others' : 'connected'
  return lastSeenMs === null ? 'never' : formatAge(lastSeenMs)
}
