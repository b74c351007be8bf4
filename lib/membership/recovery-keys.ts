/** Keeps the keys that open a sealed key file in step with the drive's membership. */
import { join } from 'node:path'
import type { MemberName } from '../api/members.js'
import { isDfsError } from '../errors.js'
import type { KeyKind } from '../keys/capability.js'
import type { Device } from '../keys/device.js'
import { setRecoveryKeys } from '../keys/keyfile.js'
import { decodeZ32 } from '../keys/zbase32.js'
import type { Lifetime } from '../util/lifetime.js'
import type { Signal } from '../util/signal.js'
import type { Warnings } from '../util/warnings.js'
import { isKeyChecked, type KeyRecordHost } from './key-checks.js'
import { keyIdentifier, listKeys, type MemberKeysHost } from './member-keys.js'

const WARNING = 'recovery-keys'
const WRITE_ERRORS = ['ENOSPC', 'EIO', 'EBUSY']
const STRENGTH: Record<KeyKind, number> = { storage: 0, 'read-only': 1, full: 2 }

export interface RecoveryKeysHost extends MemberKeysHost {
  readonly dir: string
  readonly device: Device
  readonly life: Lifetime
  readonly warnings: Warnings
}

/** The settings of a drive, which record the keys that the user has checked. */
type CheckedKeys = KeyRecordHost['settings'] & { readonly changed: Signal }

/** A weaker key must not open a store, because the store has the stronger key. */
export function opensStore(key: KeyKind, store: KeyKind): boolean {
  return STRENGTH[key] >= STRENGTH[store]
}

/** The public keys of those among `valid` that may open a store of this kind. */
export function recoveryKeysAmong(valid: readonly MemberName[], store: KeyKind): Buffer[] {
  return valid.filter(({ role }) => opensStore(role, store)).map(({ id }) => decodeZ32(id))
}

/** Updates the key file now, and after each change of the membership until the store closes. Never rejects. */
export function followRecoveryKeys(host: RecoveryKeysHost, settings?: CheckedKeys): Promise<void> {
  const { dir, device, keys, membership, life, warnings } = host
  const isOneSaved = (): boolean => !settings || isKeyChecked(keyIdentifier(host), { settings })
  const update = async (): Promise<void> => {
    if (membership.isAwaited) return
    try {
      const valid = recoveryKeysAmong(listKeys(membership), keys.kind)
      await setRecoveryKeys(join(dir, 'keys'), device, valid, isOneSaved)
      warnings.clear(WARNING)
    } catch (error) {
      // Other errors mean that the file cannot be read, which the next start reports.
      if (isDfsError(error) && WRITE_ERRORS.includes(error.code))
        warnings.set(WARNING, `a new key of the drive does not open this store yet: ${error.message}; restart dfs`)
    }
  }
  let updated = update()
  const schedule = (): void => void (updated = updated.then(update))
  const ends = [membership.changed.on(schedule), settings?.changed.on(schedule)]
  life.defer('order', () => {
    for (const end of ends) end?.()
    return updated
  })
  return updated
}
