/** Decides whether entries may pass between this device and the sender of a letter. A link does this in its handshake. */
import type { Certificate } from '../keys/certificate.js'
import { PROTOCOL } from '../protocol.js'
import type { HeldLog } from '../swarm/messages.js'
import type { Letter } from './formats.js'
import type { MailboxHost } from './host.js'
import { differs, lacks } from './positions.js'

/** 'halt' and 'link' need a direct connection. With 'halt', this device must not post or collect anything. */
export interface Obstacle {
  kind: 'halt' | 'link' | 'delay'
  text: string
  /** See MailboxStatus.advice. */
  advice?: string
}

/** Why this device must resync before it exchanges entries with anybody. */
export function ownObstacle({ replica, membership }: MailboxHost): string | undefined {
  if (membership.sealsPrivately || membership.isAwaited)
    return 'this device does not share its current key with the others'
  if (replica.removedLogs.hasRejected) return 'this device has changes that a removed device made after its removal'
  return replica.mustBeginAnew ?? (replica.isGivenUp ? 'this device has to resync' : undefined)
}

/** Whether a letter knows entries of this device that its store does not have. */
export function isAheadOfStore({ replica, log, device }: MailboxHost, { heads }: Pick<Letter, 'heads'>): boolean {
  const isOpen = (head: HeldLog): boolean => !replica.fencing.isEnded(log.find(head.incarnation))
  return heads.some(
    (head) => head.device.equals(device.publicKey) && isOpen(head) && (lacks(replica, head) || differs(log, head)),
  )
}

export function obstacleIn(host: MailboxHost, { device, name }: Certificate, letter: Letter): Obstacle | undefined {
  const { replica, log, membership } = host
  const { heads, hello } = letter
  if (isAheadOfStore(host, letter))
    return { kind: 'halt', text: 'this store is a copy, or was restored to an earlier state' }
  if (device.equals(host.device.publicKey)) return undefined
  if (hello.standing?.digest.toString('hex') !== membership.digest?.toString('hex'))
    return { kind: 'delay', text: `${name} has yet to confirm the latest change of the drive's members` }
  if (hello.view?.ended.some((id) => replica.localLog.lineage.includes(log.find(id))))
    return { kind: replica.fencing.isAway(device) ? 'link' : 'halt', text: `${name} has continued without this device` }
  // A letter with a lower number is stored data, whose sender may never be upgraded.
  if (hello.protocol > PROTOCOL)
    return { kind: 'delay', text: `the changes of ${name} need a newer version of dfs; upgrade it on this device` }
  if (heads.some((head) => differs(log, head)))
    return { kind: 'link', text: `${name} has another history, because a store was copied or restored` }
  if (heads.some((head) => lacks(replica, head, head.first - 1)))
    return { kind: 'link', text: `${name} no longer has changes that this device lacks` }
  return undefined
}
