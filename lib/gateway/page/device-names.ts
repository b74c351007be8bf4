/** Names devices so that two with the same name can be told apart. */
import type { Device } from './types.js'

const ID_CHARS = 8
let devices: readonly Device[] = []

export function setDevices(all: readonly Device[]): void {
  devices = all
}

export function deviceLabel(id: string, name: string): string {
  if (!name) return id.slice(0, ID_CHARS)
  const isAmbiguous = devices.some((other) => other.name === name && other.device !== id)
  return isAmbiguous ? `${name} (${id.slice(0, ID_CHARS)})` : name
}

/** The device that made a change, for use in a sentence. */
export function authorOf(change: { device: string | null; deviceName: string; isThisDevice: boolean }): string {
  if (change.isThisDevice) return 'this device'
  return change.device ? deviceLabel(change.device, change.deviceName) : change.deviceName || 'another device'
}
