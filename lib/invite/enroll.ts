/** Enrolls devices. This is the only source of the secrets that an invitation hands over. */
import { fail } from '../errors.js'
import type { KeyKind } from '../keys/capability.js'
import { certify } from '../keys/certificate.js'
import { invitationKey, type MemberKeysHost } from '../membership/member-keys.js'
import { ROLES } from '../membership/record.js'
import type { Members } from '../replica/members/members.js'
import type { DriveNetwork } from '../swarm/host.js'
import type { Settings } from '../tree/settings.js'

export interface EnrollHost extends MemberKeysHost {
  readonly members: Members
  readonly settings: Pick<Settings, 'setOfDevice'>
  readonly network: Pick<DriveNetwork, 'announce'> | null
  share(): void
  sync(): Promise<void>
}

/**
 * Enrolls a new device durably, and returns the key string for it.
 * Throws KEY_KIND, EEXIST, and errors of the disk.
 */
export async function enrollInvited(host: EnrollHost, device: Buffer, role: KeyKind, name: string): Promise<string> {
  await enroll(host, device, role, name, [])
  return invitationKey(host, role)
}

/** Enrolls a device that has joined with a key. `keyKind` is the kind of that key, if it is known. */
export async function enrollGuest(
  host: EnrollHost,
  device: Buffer,
  { role, name, keyKind = role }: { role: KeyKind; name: string; keyKind?: KeyKind },
): Promise<void> {
  const rank = Math.max(ROLES.indexOf(role), ROLES.indexOf(keyKind))
  const keys = host.membership.members().filter((one) => one.kind === 'key' && ROLES.indexOf(one.role) <= rank)
  if (role === 'storage' && keyKind !== role && host.keys.canWrite)
    host.settings.setOfDevice(device, 'key-kind', 'read-only')
  await enroll(
    host,
    device,
    role,
    name,
    keys.map(({ key }) => key),
  )
}

async function enroll(host: EnrollHost, device: Buffer, role: KeyKind, name: string, knows: Buffer[]): Promise<void> {
  const { keys, members, membership } = host
  const certified = members.get(device)
  // A device that had not heard of the first removal has enrolled this one with a certificate alone.
  const lacksRecord = membership.digest !== undefined && certified?.role === role
  const known = membership.standing.member(device) ?? (lacksRecord ? undefined : certified)
  if (known) throw fail('EEXIST', `the device ${known.name} is already enrolled`)
  if (membership.standing.removalOf(device))
    throw fail('EEXIST', 'that device has been removed; to add the machine again, join with a new store')
  const certificate = certify(keys, { device, role, name })
  host.share()
  membership.isolation.noteEnrolled(device)
  if (membership.digest) membership.change({ added: [{ key: device, role, kind: 'added', name, knows }] })
  if (host.network) host.network.announce(certificate)
  else members.add(certificate)
  await host.sync()
}
