/**
 * A removal reaches devices of protocol 1, which then treat the late files of the removed device by their own settings.
 * They drop those files unless `late-files` is `keep`, and they no longer hear of a change of that setting.
 */
import { fail } from '../errors.js'
import type { Member } from '../membership/record.js'
import type { DeviceVersions } from '../replica/members/device-versions.js'
import type { Replica } from '../replica/replica.js'
import { listOf } from '../status/wording.js'

export interface OlderKeepersHost {
  readonly device: { readonly publicKey: Buffer }
  readonly replica: Pick<Replica, 'settings' | 'members' | 'engine'>
  readonly membership: { readonly isolation: { readonly isActive: boolean } }
  readonly deviceVersions: Pick<DeviceVersions, 'of'>
}

/** Returns the notices for a removal. Throws EBUSY if such a device would drop files that the default keeps, unless forced. */
export function checkOlderKeepers(
  { device, replica: { settings, members, engine }, membership, deviceVersions }: OlderKeepersHost,
  { removed, staying }: { removed: readonly Member[]; staying: readonly Member[] },
  isForced = false,
): string[] {
  const isWriter = ({ kind, role }: Member): boolean => kind !== 'key' && role === 'full'
  const mayBeOlder = ({ key }: Member): boolean => {
    if (key.equals(device.publicKey) || settings.isDiscarded(key)) return false
    const version = deviceVersions.of(key)
    return version ? version.protocol === 1 : settings.hasRunFirstProtocol(key)
  }
  // The earlier devices of a restored drive do not hear of its removals.
  if (membership.isolation.isActive) return []
  const older = staying.filter((member) => isWriter(member) && mayBeOlder(member))
  if (older.length === 0 || !engine.ownLog || !removed.some(isWriter) || settings.get('late-files') !== 'keep')
    return []
  const names = listOf(older.map(({ key, name }) => members.get(key)?.name ?? name))
  const risk = 'discards the files that it has from the removed device and that this one lacks'
  const remedy = `first upgrade dfs on ${names} and sync with this device`
  if (settings.describe('late-files').value === null && !isForced)
    throw fail('EBUSY', `an older version of dfs ${risk}; ${remedy}, or use --force to give those files up`)
  return [
    `Warning: an older version of dfs ${risk}, unless the drive had late-files set to keep before the upgrade. To be sure, ${remedy}.`,
  ]
}
