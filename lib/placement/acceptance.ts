import type { Replica } from '../replica/replica.js'
import type { Reports } from './reports.js'

export interface AcceptanceHost {
  readonly keys: { readonly canWrite: boolean }
  readonly replica: Replica
  readonly reports: Pick<Reports, 'knows'>
}

/**
 * Whether this device has its metadata from a storage device, and no other full device is known to have accepted its log.
 * They may still refuse it (replica/members/admission.ts). Only this device can then reapply its changes.
 */
export function awaitsAcceptance({ keys, replica, reports }: AcceptanceHost): boolean {
  const { db, engine, log, journal, members, fencing } = replica
  if (!keys.canWrite || !engine.ownLog || db.getMeta('from_keeper') !== 1) return false
  const self = log.deviceOf(journal.incarnation)
  const logsOf = (device: Buffer): number[] =>
    [...log.heads().keys()].filter((inc) => log.deviceOf(inc).equals(device) && !fencing.isEnded(inc))
  const has = (device: Buffer, own: number): boolean =>
    logsOf(device).some((inc) => engine.seen(inc)?.get(own)) ||
    reports.knows(device.toString('hex'), new Map([[log.incarnationId(own).toString('latin1'), 1]]))
  const others = members.writers().filter(({ device }) => !device.equals(self) && !fencing.isAway(device))
  return others.length > 0 && !others.some(({ device }) => logsOf(self).some((own) => has(device, own)))
}
