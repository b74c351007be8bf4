/** Gathers the facts for the checklist that are not in the status of a drive. */
import type { DeviceStatus } from '../api.js'
import { Drive } from '../drive.js'
import type { Surroundings } from '../status/checklist.js'
import type { StoragePeer } from '../storage-peer/storage-peer.js'
import { isBackedUpElsewhere } from './backup-notes.js'
import type { Order } from './launch.js'
import { autostartAdvice, startsByItself } from './systemd/autostart.js'
import { serviceOf } from './systemd/units.js'

export function surroundingsOf(
  drive: Drive | StoragePeer,
  devices: readonly DeviceStatus[],
  { lifetime }: Pick<Order, 'lifetime'>,
): Surroundings {
  if (!(drive instanceof Drive)) return {}
  const dirs = drive.mountpoints.map(({ dir }) => dir)
  const isDone = startsByItself(drive.dir, dirs)
  // Any service manager or container may have started a `dfs serve`.
  const isKnown = isDone || lifetime === 'while-mounted' || serviceOf(process.pid) !== undefined
  // `dfs doctor` prints the advice, and keeps paths out of bug reports.
  const advice = autostartAdvice(dirs.length > 0 ? 'DIR' : undefined)
  return {
    isBackedUpElsewhere: isBackedUpElsewhere(drive, devices),
    ...(isKnown && { autostart: { isDone, advice } }),
  }
}
