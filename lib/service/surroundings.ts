/** Gathers the facts for the checklist that are not in the status of a drive. */
import { join } from 'node:path'
import type { DeviceStatus } from '../api.js'
import { Drive } from '../drive.js'
import type { Surroundings } from '../status/checklist.js'
import type { StoragePeer } from '../storage-peer/storage-peer.js'
import { readNote } from '../util/note-file.js'
import { orElse } from '../util/processes.js'
import { isBackedUpElsewhere } from './backup-notes.js'
import type { Order } from './launch.js'
import { autostartAdvice, startsByItself } from './systemd/autostart.js'
import { serviceOf } from './systemd/units.js'

/** A command may seal the store while the daemon runs. */
function isSealed(store: string): boolean {
  return orElse(false, () => 'sealed' in (JSON.parse(readNote(join(store, 'keys'))) as object))
}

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
    isSealed: isSealed(drive.dir),
    ...(isKnown && { autostart: { isDone, advice } }),
  }
}
