/** Moves the membership records to version 2 once the user knows all members (docs/internals/removal.md). */
import type { Timers } from '../clock.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Membership } from '../membership/membership.js'
import type { Member } from '../membership/record.js'
import { Alarm } from '../util/alarm.js'
import type { Warnings } from '../util/warnings.js'
import type { Replica } from '../replica/replica.js'
import { listOf } from '../status/wording.js'

const LOOK_MS = 5000
const WARNING = 'record version'

export interface RecordUpgradeHost {
  readonly keys: { readonly canWrite: boolean }
  readonly membership: Membership
  readonly replica: Replica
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

  /** May be called twice. */
  close(): void {
    this.#alarm.close()
  }

  #look(): void {
    const { membership, replica, warnings } = this.#p
    const { isolation, standing } = membership
    warnings.clear(WARNING)
    if (membership.isUpgraded || !membership.digest || membership.isRemoved || replica.journal.stopped) return
    if (isolation.isActive || isolation.isRejoining) return
    try {
      // Release 9a4394ee did not show these to the user, so a thief may have added them.
      const unknown = standing.members.filter(({ key, kind }) => kind !== 'key' && !replica.members.get(key))
      if (unknown.length === 0) membership.upgrade()
      else warnings.set(WARNING, weakRemovalText(unknown))
    } catch (error) {
      replica.journal.stop(error as Error)
    }
  }
}

function weakRemovalText(unknown: readonly Member[]): string {
  const names = unknown.map(({ name, key }) => `${name} (${encodeZ32(key).slice(0, 8)})`)
  return (
    'removals do not yet hold against a thief who modifies dfs, because of these devices: ' +
    `${listOf(names)}. ` +
    'Let them sync, or remove those that you no longer have or do not recognize'
  )
}
