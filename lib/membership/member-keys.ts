/** Key strings as members of a drive: issuing them, listing them, and telling which one a typed key is. */
import sodium from 'sodium-native'
import type { MemberName } from '../api/members.js'
import { fail } from '../errors.js'
import { TICKET_SEED_BYTES, type KeyKind } from '../keys/capability.js'
import { DriveKeys } from '../keys/derive.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { originalKeyPairs, ticketKeyPair } from '../keys/key-pairs.js'
import type { Membership } from './membership.js'
import type { Member } from './record.js'

export interface MemberKeysHost {
  readonly keys: DriveKeys
  readonly membership: Membership
}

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
export function keyIdentifier({ keys, membership }: MemberKeysHost): KeyIdentifier {
  return {
    identifyKey(text) {
      const typed = DriveKeys.fromCapability(text)
      if (!typed.driveId.equals(keys.driveId))
        throw fail('KEY_INVALID', `this is a ${typed.kind} key of another drive, whose id is ${typed.driveName}`)
      if (!typed.storageSecret.equals(keys.storageSecret))
        throw fail('KEY_INVALID', 'the key names this drive, but does not contain its secret')
      const { standing } = membership
      const key = (typed.ticket ? ticketKeyPair(typed.ticket) : originalKeyPairs(typed)[0])?.publicKey
      if (key && standing.removalOf(key))
        throw fail('KEY_INVALID', 'this key has been removed from the drive; print a new one with dfs key --print')
      if (!key || (typed.ticket && !standing.member(key)))
        throw fail('KEY_INVALID', 'this device does not know the key; if it is new, run dfs sync --wait and try again')
      return { id: encodeZ32(key), kind: typed.kind }
    },
    isKeyValid: (id) => listKeys(membership).some((key) => key.id === id),
  }
}

export function nameOf({ key, name, role, kind }: Member): MemberName {
  return { id: encodeZ32(key), name, role, isKey: kind === 'key' }
}

export function listKeys(membership: Membership): MemberName[] {
  return membership
    .members()
    .filter(({ kind }) => kind === 'key')
    .map(nameOf)
}

/**
 * The original key of a kind while it is valid, and afterwards a new key on each call. Make the index durable before
 * the key is shown. Throws KEY_KIND if this device cannot issue it.
 */
export function issueKey({ keys, membership }: MemberKeysHost, role: KeyKind, nowMs: number): string {
  const original = keys.capability(role, null)
  if (!membership.standing.removalOf(originalKeyPairs(keys).find((pair) => pair.role === role)!.publicKey))
    return original
  if (!keys.canWrite)
    throw fail('KEY_KIND', `the original ${role} key has been removed; run dfs key on a device with the full key`)
  const ticket = { anchor: keys.epochs.current.id, seed: Buffer.alloc(TICKET_SEED_BYTES) }
  sodium.randombytes_buf(ticket.seed)
  const name = `${role} key of ${new Date(nowMs).toISOString().slice(0, 10)}`
  membership.change({ added: [{ key: ticketKeyPair(ticket)!.publicKey, role, kind: 'key', name, knows: [] }] })
  return keys.capability(role, ticket)
}

/** The key string for a device that is a member already. After a removal, it is of no use to any other device. */
export function invitationKey({ keys, membership }: MemberKeysHost, role: KeyKind): string {
  const ticket = { anchor: keys.epochs.current.id, seed: Buffer.alloc(TICKET_SEED_BYTES) }
  return keys.capability(role, membership.digest ? ticket : null)
}
