/** The key pairs with which a store can act as a member: its device, and the key strings that it holds. */
import sodium from 'sodium-native'
import type { DriveKeys } from '../keys/derive.js'
import { originalKeyPairs, ticketKeyPair, type KeyPair } from '../keys/key-pairs.js'
import type { Member } from './record.js'

export type OwnDevice = KeyPair & { former?: readonly KeyPair[] }

/** A member's statement that a device acts for it: the member's key (32) and its signature (64). */
export const PASS_BYTES = 96

const PASS_CONTEXT = Buffer.from('dfs pass 1\0')

export function originalKeys(keys: DriveKeys): Member[] {
  return originalKeyPairs(keys).map(({ role, publicKey }) => ({
    key: publicKey,
    role,
    kind: 'key',
    name: `original ${role} key`,
    knows: [],
  }))
}

/** All key pairs of a store, starting with its device. */
export function identitiesOf(keys: DriveKeys, device: OwnDevice): KeyPair[] {
  const ticket = ticketKeyPair(keys.ticket)
  return [device, ...(device.former ?? []), ...(ticket ? [ticket] : []), ...originalKeyPairs(keys)]
}

export function signPass(member: KeyPair, driveId: Buffer, device: Buffer): Buffer {
  const signature = Buffer.alloc(64)
  sodium.crypto_sign_detached(signature, Buffer.concat([PASS_CONTEXT, driveId, device]), member.secretKey)
  return Buffer.concat([member.publicKey, signature])
}

/** The member that has signed the pass for `device`, or undefined if the pass is invalid. */
export function issuerOf(pass: Buffer | undefined, driveId: Buffer, device: Buffer): Buffer | undefined {
  if (pass?.length !== PASS_BYTES) return undefined
  const issuer = pass.subarray(0, 32)
  const message = Buffer.concat([PASS_CONTEXT, driveId, device])
  return sodium.crypto_sign_verify_detached(pass.subarray(32), message, issuer) ? issuer : undefined
}
