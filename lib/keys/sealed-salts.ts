/**
 * Seals the salts from which a copied store derives its own device key. The original has everything else that goes into
 * that key, so a passphrase must protect the salts too. The daemon adds one without knowing the passphrase, which is why
 * they are sealed to a public key (docs/internals/formats.md, "Key file").
 */
import sodium from 'sodium-native'
import { subkey } from './subkey.js'

const BOX_OVERHEAD_BYTES = 48

export interface SaltKeys {
  /** In base64, as in the key file. */
  publicKey: string
  secretKey: Buffer
}

/** `stretched` is the key that Argon2id has derived from the passphrase. */
export function saltKeys(stretched: Buffer): SaltKeys {
  const [seed, publicKey, secretKey] = [subkey(stretched, 'dfs-salt'), Buffer.alloc(32), Buffer.alloc(32)]
  sodium.crypto_box_seed_keypair(publicKey, secretKey, seed)
  sodium.sodium_memzero(seed)
  return { publicKey: publicKey.toString('base64'), secretKey }
}

/** Takes a salt in hex, and returns its box in base64. */
export function sealSalt(salt: string, publicKey: string): string {
  const plain = Buffer.from(salt, 'hex')
  const box = Buffer.alloc(plain.length + BOX_OVERHEAD_BYTES)
  sodium.crypto_box_seal(box, plain, Buffer.from(publicKey, 'base64'))
  return box.toString('base64')
}

/** Returns the salt in hex, or undefined if the box is damaged. */
export function openSalt(text: string, { publicKey, secretKey }: SaltKeys): string | undefined {
  const box = Buffer.from(text, 'base64')
  if (box.length <= BOX_OVERHEAD_BYTES) return undefined
  const plain = Buffer.alloc(box.length - BOX_OVERHEAD_BYTES)
  const isOpen = sodium.crypto_box_seal_open(plain, box, Buffer.from(publicKey, 'base64'), secretKey)
  return isOpen ? plain.toString('hex') : undefined
}
