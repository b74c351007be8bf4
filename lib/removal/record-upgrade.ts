/** Moves the membership records to version 2 once all devices can read it (docs/internals/removal.md). */
import type { Timers } from '../clock.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Membership } from '../membership/membership.js'
import type { Member } from '../membership/record.js'
import type { Database } from '../store/index/database.js'
import { Alarm } from '../util/alarm.js'
import type { Warnings } from '../util/warnings.js'
import type { Replica } from '../replica/replica.js'
import { listOf } from '../status/wording.js'

const LOOK_MS = 5000
const WARNING = 'record version'

export interface RecordUpgradeHost {
  readonly db: Database
  readonly keys: { readonly canWrite: boolean }
  readonly device: { readonly publicKey: Buffer }
  readonly membership: Membership
  readonly replica: Replica
  readonly connection: { readonly network: { peers(): { device: string; features?: string[] }[] } | null }
  readonly timers: Timers
  readonly warnings: Warnings
}

export class RecordUpgrade {
  readonly #p: RecordUpgradeHost
  readonly #alarm: Alarm

  constructor(host: RecordUpgradeHost) {
    this.#p = host
    this.#alarm = new Alarm(host.timers)
    if (host.keys.canWrite) this.#alarm.every(LOOK_MS, () => this.#look())
  }

  /** The devices among `members` that need records of version 1. */
  outdated(members: readonly Member[]): Member[] {
    const { membership, device, replica } = this.#p
    const { settings, fencing } = replica
    if (membership.isUpgraded) return []
    const upgraded = this.#upgraded()
    return members.filter(({ key, role }) => {
      const isWaitedFor = replica.members.get(key) && !fencing.isGone(key) && !settings.isDiscarded(key)
      // Versions without removal can read neither version. Those with it did not record what storage devices support.
      const readsRecords = role === 'storage' || settings.known(key).includes('removal')
      return isWaitedFor && readsRecords && !key.equals(device.publicKey) && !upgraded.has(encodeZ32(key))
    })
  }

  /** May be called twice. */
  close(): void {
    this.#alarm.close()
  }

  /** This device keeps its own list, because a thief can change the drive's settings. */
  #upgraded(): Set<string> {
    const { db, replica, connection } = this.#p
    const ids = new Set(db.getMeta('upgraded_devices')?.split(' '))
    const peers = new Map(connection.network?.peers().map(({ device, features }) => [device, features]))
    const { size } = ids
    for (const { device } of replica.members.all()) {
      const id = encodeZ32(device)
      if ((peers.get(id) ?? replica.settings.known(device)).includes('grants')) ids.add(id)
    }
    if (ids.size > size && !replica.journal.stopped) {
      db.setMeta('upgraded_devices', [...ids].join(' '))
      replica.journal.touched('derived')
    }
    return ids
  }

  #look(): void {
    const { membership, replica, warnings } = this.#p
    const { isolation, standing } = membership
    warnings.clear(WARNING)
    if (membership.isUpgraded || replica.journal.stopped) return
    try {
      if (!membership.digest || membership.isRemoved) return void this.#upgraded()
      if (isolation.isActive || isolation.isRejoining) return
      // Release 9a4394ee did not show these to the user, so a thief may have added them.
      const unknown = standing.members.filter(({ key, kind }) => kind !== 'key' && !replica.members.get(key))
      const waitedFor = [...unknown, ...this.outdated(membership.members())]
      if (waitedFor.length === 0) membership.upgrade()
      else warnings.set(WARNING, weakRemovalText(waitedFor))
    } catch (error) {
      replica.journal.stop(error as Error)
    }
  }
}

export function weakRemovalText(waitedFor: readonly Member[]): string {
  const names = waitedFor.map(({ name, key }) => `${name} (${encodeZ32(key).slice(0, 8)})`)
  return (
    'removals do not yet hold against a thief who modifies dfs, because of these devices: ' +
    `${listOf(names)}. ` +
    'Upgrade dfs there and let them sync, or remove those that you no longer have or do not recognize'
  )
}
