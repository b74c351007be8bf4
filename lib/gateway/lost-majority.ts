/** A write that has been sent to a quorum waits for its answer without a timeout, and a client must not wait that long. */
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'
import { fail } from '../errors.js'
import { Alarm } from '../util/alarm.js'

const LOOK_MS = 500
export const UNDECIDED =
  'the change is not confirmed, because a majority of the voters is unreachable; it may still take effect when they are back'

/**
 * Settles as `work` does, but throws EIO once a drive with strong order has lost its majority. `work` then goes on, so the
 * error must not be EROFS, which promises that a change never takes effect.
 */
export function unlessMajorityIsLost<T>(drive: DriveApi, work: Promise<T>): Promise<T> {
  if (!(drive instanceof Drive) || drive.engine.ownLog) return work
  const alarm = new Alarm(drive.timers)
  const lost = new Promise<never>((_, reject) =>
    alarm.every(LOOK_MS, () => {
      if (drive.engine.isRefusing) reject(fail('EIO', UNDECIDED))
    }),
  )
  return Promise.race([work, lost]).finally(() => alarm.close())
}
