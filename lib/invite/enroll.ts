/** Enrolls an invited device. This is the only source of the secrets that an invitation hands over. */
import { fail } from '../errors.js'
import type { KeyKind } from '../keys/capability.js'
import { certify } from '../keys/certificate.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Members } from '../replica/members/members.js'
import type { DriveNetwork } from '../swarm/host.js'

export interface EnrollHost {
  readonly keys: DriveKeys
  readonly members: Members
  readonly network: Pick<DriveNetwork, 'announce'> | null
  share(): void
  sync(): Promise<void>
}

/** Enrolls the device durably, and returns the key string for it. Throws KEY_KIND, EEXIST, and errors of the disk. */
export async function enrollInvited(host: EnrollHost, device: Buffer, role: KeyKind, name: string): Promise<string> {
  const known = host.members.get(device)
  if (known) throw fail('EEXIST', `the device ${known.name} is already enrolled`)
  const certificate = certify(host.keys, { device, role, name })
  host.share()
  if (host.network) host.network.announce(certificate)
  else host.members.add(certificate)
  await host.sync()
  return host.keys.capability(role)
}
