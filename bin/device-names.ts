/** Display names for devices: the name, followed by the start of the id if two devices share that name. */
import type { DriveApi } from '../lib/api.js'

/** Length of a shortened id: enough to tell devices apart, and for commands that take an id. */
const ID_CHARS = 8

export type NameOf = (device: { device: string | null; name: string }) => string

/** Returns a function that names the listed devices. It uses the current name, even if it is passed a former one. */
export function distinctNames(devices: readonly { device: string; name: string }[]): NameOf {
  const names = new Map(devices.map(({ device, name }) => [device, name]))
  const isShared = (wanted: string): boolean => [...names.values()].filter((name) => name === wanted).length > 1
  return ({ device, name }) => {
    const now = (device && names.get(device)) || name
    return device && isShared(now) ? `${now} (${device.slice(0, ID_CHARS)})` : now
  }
}

/** Like `distinctNames`, for the devices of a drive. Falls back to plain names if the token may not list devices. */
export async function namesIn(drive: Pick<DriveApi, 'devices'>): Promise<NameOf> {
  return distinctNames(await drive.devices().catch(() => []))
}
