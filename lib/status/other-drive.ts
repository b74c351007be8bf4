/** A node that has lost all its files cannot know that it had a drive. Its former peers keep calling it, though. */
import type { DeviceStatus, DriveStatus, Finding } from '../api.js'

/** The reason with which the TCP transport refuses a caller that has the key of another drive. */
const NOT_A_MEMBER = 'no member at the gate'
/** A single call may be a mistyped invitation. A device of another drive keeps trying. */
const MIN_CALLS = 3

export function otherDriveFindings({ network }: DriveStatus, devices: readonly DeviceStatus[]): Finding[] {
  const isAlone = devices.every(({ isThisDevice }) => isThisDevice)
  if (!isAlone || (network?.refused[NOT_A_MEMBER] ?? 0) < MIN_CALLS) return []
  return [
    {
      level: 'danger',
      code: 'other-drive',
      title: 'Another drive is calling',
      text: 'Devices of another drive keep connecting to this one, which may have lost its store and started a new drive.',
      advice: 'If so, copy out any new files, and join that drive with its key and a new store.',
    },
  ]
}
