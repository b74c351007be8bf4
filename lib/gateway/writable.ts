/** Whether this device can accept changes from the clients of its servers. */
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'
import { fail, NO_MAJORITY, type DfsError } from '../errors.js'
import { UNDECIDED } from './lost-majority.js'

/** Throws KEY_KIND if the device has been removed, and EROFS while a drive with strong order has no majority. */
export function checkWritable(drive: DriveApi): void {
  if (!(drive instanceof Drive)) return
  drive.membership.refuseIfRemoved('accept uploads or other changes')
  if (drive.keys.canWrite && drive.engine.isRefusing) throw fail('EROFS', NO_MAJORITY)
}

/** Whether the request can succeed once the quorum is back. Clients retry after status 503, but not after 403. */
export function isForLackOfMajority({ code, message }: DfsError, drive: DriveApi): boolean {
  if (code === 'EROFS' && message.endsWith(NO_MAJORITY)) return true
  if (code === 'EIO' && message.endsWith(UNDECIDED)) return true
  const lacksMajority = drive instanceof Drive && drive.keys.canWrite && !drive.engine.answersSoon
  return lacksMajority && (code === 'EROFS' || code === 'EIO')
}
