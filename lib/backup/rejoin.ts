/**
 * Ends the isolation of a restored store in favor of the devices that the backup knew. If dfs stops before it has
 * rejoined, it is isolated again. Files that were deleted since the restore can come back.
 */
import type { OnProgress } from '../api/basics.js'
import type { SnapshotsApi } from '../api/snapshots.js'
import type { Clock } from '../clock.js'
import { fail } from '../errors.js'
import type { Journal } from '../log/journal.js'
import type { Membership } from '../membership/membership.js'

export interface RejoinHost extends Pick<SnapshotsApi, 'createSnapshot'> {
  readonly keys: { readonly canWrite: boolean }
  readonly engine: { readonly ownLog?: unknown }
  readonly membership: Membership
  readonly order: { readonly follower: { readonly isRestored: boolean } | undefined }
  readonly journal: Pick<Journal, 'check' | 'touched' | 'durable'>
  readonly clock: Pick<Clock, 'nowMs'>
}

/** See MembersApi.rejoinDevices. */
export async function rejoinDevices(host: RejoinHost, onProgress?: OnProgress): Promise<{ snapshot?: string }> {
  const { order, journal, membership } = host
  // Such a drive has been read-only since the restore, so the backup has all of it.
  if (order.follower?.isRestored) {
    journal.check()
    membership.isolation.end()
    journal.touched()
    await journal.durable()
    return {}
  }
  check(host)
  const time = new Date(host.clock.nowMs()).toISOString().slice(0, 19).replaceAll(':', '')
  const { name } = await host.createSnapshot(`restored-${time}Z`, {}, onProgress)
  check(host)
  membership.isolation.rejoin()
  return { snapshot: name }
}

function check({ keys, engine, membership: { isolation } }: RejoinHost): void {
  if (isolation.isRejoining) throw fail('EBUSY', 'this device is already rejoining; see dfs status')
  if (!isolation.isActive) throw fail('EINVAL', 'this device is not isolated, so there is nothing to rejoin')
  if (!keys.canWrite || !engine.ownLog)
    throw fail(
      'EOPNOTSUPP',
      `a store with ${keys.canWrite ? 'strong order' : 'a read-only key'} cannot keep its files when it rejoins; join the drive with a new store, and copy what you need from this one`,
    )
  if (isolation.outsiders.length === 0)
    throw fail(
      'ENOENT',
      'none of the other devices has connected; run dfs mount on both, and wait until dfs status names that device',
    )
}
