/** A write that has been sent to a quorum waits for its answer without a timeout, and a client must not wait that long. */
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'
import { fail, NO_MAJORITY } from '../errors.js'
import { Alarm } from '../util/alarm.js'

const LOOK_MS = 500

/** Settles as `work` does, but throws EROFS once a drive with strong order has lost its majority. `work` then goes on. */
export function unlessMajorityIsLost<T>(drive: DriveApi, work: Promise<T>): Promise<T> {
  if (!(drive instanceof Drive) || drive.engine.ownLog) return work
  const alarm = new Alarm(drive.timers)
  const lost = new Promise<never>((_, reject) =>
    alarm.every(LOOK_MS, () => {
      if (drive.engine.isRefusing) reject(fail('EROFS', NO_MAJORITY))
    }),
  )
  return Promise.race([work, lost]).finally(() => alarm.close())
}
