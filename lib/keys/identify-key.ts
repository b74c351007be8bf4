/** Tells which of a drive's keys a key string is. */
import { fail } from '../errors.js'
import type { KeyKind } from './capability.js'
import { DriveKeys } from './derive.js'

export interface KeyIdentity {
  /** Stable, not secret, and short enough for the name of an attribute. */
  id: string
  kind: KeyKind
}

export interface KeyIdentifier {
  /** Throws KEY_INVALID for a typo, for the key of another drive, and for a key that was removed. */
  identifyKey(text: string): KeyIdentity
  /** Whether the key with this id still gives access to the drive. */
  isKeyValid(id: string): boolean
}

/** Works with every kind of key in `keys`, because each kind derives the id of the drive and its storage secret. */
export function keyIdentifier({ keys }: { readonly keys: DriveKeys }): KeyIdentifier {
  const idOf = (kind: KeyKind): string => (kind === 'full' ? keys.driveName : kind)
  return {
    identifyKey(text) {
      const typed = DriveKeys.fromCapability(text)
      if (!typed.driveId.equals(keys.driveId))
        throw fail('KEY_INVALID', `this is a ${typed.kind} key of another drive, whose id is ${typed.driveName}`)
      if (!typed.storageSecret.equals(keys.storageSecret))
        throw fail('KEY_INVALID', 'the key names this drive, but does not contain its secret')
      return { id: idOf(typed.kind), kind: typed.kind }
    },
    isKeyValid: (id) => (['full', 'read-only', 'storage'] as const).some((kind) => id === idOf(kind)),
  }
}
