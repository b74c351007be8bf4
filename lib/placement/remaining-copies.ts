/** Tells how many copies of the drive's files remain when this device leaves. */
import type { DeviceStatus, DriveStatus } from '../api.js'

export interface RemainingCopies {
  copies: number
  /** The names of the devices that have them. */
  holders: string[]
}

export function remainingCopies({ placement }: DriveStatus, devices: readonly DeviceStatus[]): RemainingCopies {
  const holders = devices.filter((d) => !d.isThisDevice && !d.isAway && d.keepsData).map(({ name }) => name)
  return { copies: Math.min(holders.length, placement?.wanted ?? Infinity), holders }
}
