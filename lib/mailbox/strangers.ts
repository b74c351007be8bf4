/** A device reads only the letters of devices whose certificate it has. This finds those that would ignore this one. */
import type { Certificate } from '../keys/certificate.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Letter } from './formats.js'
import { linkedDevices, type MailboxHost } from './host.js'
import type { Obstacle } from './obstacles.js'
import { idOf } from './positions.js'
import { isAwaited } from './recipients.js'

/** Undefined if every user of the mailbox knows this device, or will learn of it from the letters that are there. */
export function strangerObstacle(host: MailboxHost, letters: ReadonlyMap<string, Letter>): Obstacle | undefined {
  const { members } = host.replica
  const letterOf = (device: Buffer): Letter | undefined => letters.get(device.toString('hex'))
  const writers = members.writers()
  // The loop also visits the devices that it adds.
  const introduced = new Set(writers.filter(({ device }) => device.equals(host.device.publicKey)))
  for (const known of introduced) {
    const certificate = members.bytesOf(known.device)!
    for (const one of writers)
      if (letterOf(one.device)?.certificates.some((bytes) => bytes.equals(certificate))) introduced.add(one)
  }
  const users = writers.filter(({ device }) => letterOf(device) && isAwaited(host, device, letterOf(device)))
  const knowing = users.filter((one) => introduced.has(one) || hasMet(host, one))
  if (knowing.length === users.length) return undefined
  if (knowing.length > 0)
    return {
      kind: 'delay',
      text: `some devices do not know this one yet; run \`dfs mailbox sync\` on ${knowing[0].name}`,
    }
  return {
    kind: 'link',
    text: 'this device is new to the others, so they ignore what it posts',
    advice: 'Run dfs here and on another full device that uses this mailbox at the same time, once.',
  }
}

/** Whether a device has learned of this one over a connection, possibly after its last letter. */
function hasMet(host: MailboxHost, { device }: Certificate): boolean {
  const { log, replica, reports, journal } = host
  const ownLog = idOf({ incarnation: log.incarnationId(journal.incarnation) })
  return (
    linkedDevices(host).includes(encodeZ32(device)) ||
    reports.of(device.toString('hex'))?.logs.has(ownLog) === true ||
    [...replica.fencing.welcomes(host.device.publicKey)].some(({ by }) => log.deviceOf(by).equals(device))
  )
}
