/**
 * A restored drive stops waiting for the devices that it had, or no change would ever become final. Its isolation
 * keeps them from learning of that (lib/membership/isolation.ts).
 */
import { systemTimers } from '../clock.js'
import type { Device } from '../keys/device.js'
import { Liveness } from '../replica/members/liveness.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'

/** Longer than the time for which a device counts as present after it was heard from. */
const SILENT_MS = 60_000

/** Records in a restored index that its devices were last heard from at the time of the backup. */
export function noteLostDevices(db: Database, backupMs: number): void {
  const heardMs = Math.min(backupMs, Date.now() - SILENT_MS)
  const liveness = new Liveness(db, { nowMs: () => heardMs }, systemTimers)
  for (const device of db.sql.prepare('SELECT key FROM device').pluck().all() as Buffer[]) liveness.hear(device)
  liveness.look()
  db.setMeta('from_backup', 1)
}

export interface LostDevicesHost {
  readonly db: Database
  readonly keys: { readonly canWrite: boolean }
  readonly device: Pick<Device, 'publicKey'>
  readonly replica: Replica
}

/** Acts only when a restored store is opened for the first time. Call it before the network starts. */
export function setLostDevicesAside({ db, keys, device, replica }: LostDevicesHost): void {
  if (db.getMeta('from_backup') !== 1) return
  const { engine, members, roster, localLog, liveness, journal, clock } = replica
  const lost = keys.canWrite && engine.ownLog ? members.writers().map((writer) => writer.device) : []
  // If the store was moved to another disk first, the device waits for the others, and they may answer.
  localLog.whenReady(() => {
    for (const other of lost) {
      const isSilent = clock.nowMs() - liveness.heardMs(other) >= SILENT_MS / 2
      if (!other.equals(device.publicKey) && isSilent && !replica.isEnded) roster.setAside(other)
    }
    db.setMeta('from_backup', 0)
    journal.touched()
  })
}
