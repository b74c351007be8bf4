/** The key pairs that key strings stand for, and boxes that only the owner of a key pair can open. */
import sodium from 'sodium-native'
import type { KeyKind, Ticket } from './capability.js'
import type { DriveKeys } from './derive.js'
import { subkey } from './subkey.js'

export interface KeyPair {
  publicKey: Buffer
  secretKey: Buffer
}

const BOX_OVERHEAD_BYTES = 48

function keyPair(seed: Buffer): KeyPair {
  const pair = { publicKey: Buffer.alloc(32), secretKey: Buffer.alloc(64) }
  sodium.crypto_sign_seed_keypair(pair.publicKey, pair.secretKey, seed)
  return pair
}

/** The key pair of a key that was issued after a removal. An invitation has none. */
export function ticketKeyPair(ticket: Ticket | undefined): KeyPair | undefined {
  if (!ticket?.seed.some((byte) => byte !== 0)) return undefined
  const seed = Buffer.alloc(32)
  sodium.crypto_generichash(seed, Buffer.from('dfs member key 1\0'), ticket.seed)
  return keyPair(seed)
}

/** The key pairs of the drive's three original keys, as far as `keys` includes them. The strongest is first. */
export function originalKeyPairs(keys: DriveKeys): (KeyPair & { role: KeyKind })[] {
  const { readSecret, storageSecret } = keys.epochs.first
  return [
    ...(keys.authoritySecretKey
      ? [{ role: 'full' as const, publicKey: keys.driveId, secretKey: keys.authoritySecretKey }]
      : []),
    ...(readSecret ? [{ role: 'read-only' as const, ...keyPair(subkey(readSecret, 'dfs-memb')) }] : []),
    { role: 'storage', ...keyPair(subkey(storageSecret, 'dfs-memb')) },
  ]
}

/** Seals a secret for the owner of a key. The box is empty if the key is invalid, as a mistyped device id can be. */
export function sealBox(secret: Buffer, publicKey: Buffer): Buffer {
  const curveKey = Buffer.alloc(32)
  const box = Buffer.alloc(secret.length + BOX_OVERHEAD_BYTES)
  try {
    sodium.crypto_sign_ed25519_pk_to_curve25519(curveKey, publicKey)
    sodium.crypto_box_seal(box, secret, curveKey)
    return box
  } catch {
    return Buffer.alloc(0)
  }
}

/** Returns the secret in a box, if it is followed by `binding` and nothing else. */
export function openBox(box: Buffer, { publicKey, secretKey }: KeyPair, binding: Buffer): Buffer | undefined {
  const [secret, curveKey, curveSecretKey] = [Buffer.alloc(32 + binding.length), Buffer.alloc(32), Buffer.alloc(32)]
  if (box.length !== secret.length + BOX_OVERHEAD_BYTES) return undefined
  sodium.crypto_sign_ed25519_pk_to_curve25519(curveKey, publicKey)
  sodium.crypto_sign_ed25519_sk_to_curve25519(curveSecretKey, secretKey)
  const isOpen = sodium.crypto_box_seal_open(secret, box, curveKey, curveSecretKey)
  sodium.sodium_memzero(curveSecretKey)
  return isOpen && secret.subarray(32).equals(binding) ? secret.subarray(0, 32) : undefined
}
