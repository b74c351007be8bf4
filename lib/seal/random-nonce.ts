/** XChaCha20-Poly1305 with a random 192-bit nonce: nonce (24) || ciphertext || tag (16). Keys and associated data are the caller's. */
import sodium from 'sodium-native'
import type { EpochKey } from '../keys/epochs.js'

const NONCE_BYTES = 24
/** What sealing adds: nonce and tag. */
export const RANDOM_NONCE_OVERHEAD_BYTES = NONCE_BYTES + 16

/** After a removal, the id of the current epoch replaces the first 8 bytes of the nonce. 128 random bits remain. */
export function sealRandom(
  key: Buffer | EpochKey, plain: Buffer, ad: Buffer, out: Buffer = Buffer.allocUnsafe(plain.length + RANDOM_NONCE_OVERHEAD_BYTES)
): Buffer {
  const nonce = out.subarray(0, NONCE_BYTES)
  sodium.randombytes_buf(nonce)
  if (!Buffer.isBuffer(key)) key.epochs.later.at(-1)?.id.copy(nonce)
  sodium.crypto_aead_xchacha20poly1305_ietf_encrypt(out.subarray(NONCE_BYTES), plain, ad, null, nonce, keyFor(key, nonce))
  return out
}

/** Throws unless it was sealed with this key and associated data. */
export function openRandom(key: Buffer | EpochKey, sealed: Buffer, ad: Buffer): Buffer {
  if (sealed.length < RANDOM_NONCE_OVERHEAD_BYTES) throw new Error('the encrypted data is too short')
  const out = Buffer.allocUnsafe(sealed.length - RANDOM_NONCE_OVERHEAD_BYTES)
  sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(out, null, sealed.subarray(NONCE_BYTES), ad, sealed.subarray(0, NONCE_BYTES), keyFor(key, sealed))
  return out
}

function keyFor(key: Buffer | EpochKey, nonce: Buffer): Buffer {
  return Buffer.isBuffer(key) ? key : (key.epochs.find(nonce, 0) ?? key.epochs.first).key(key.purpose)
}
