/**
 * BLAKE3 for small messages. The package returns binary hashes in memory outside V8's heap, where allocating and
 * freeing 32 bytes takes longer than hashing a page. So these functions request the hash as a string.
 */
import blake from '@napi-rs/blake-hash'

export const HASH_BYTES = 32

/** Returns the 32-byte hash. */
export function blake3(message: Buffer): Buffer {
  return Buffer.from(blake.blake3UrlSafeBase64(message), 'base64url')
}

/** Writes the hash into `out`, which must have room for 32 bytes. */
export function blake3Into(message: Buffer, out: Buffer): void {
  out.write(blake.blake3UrlSafeBase64(message), 0, 'base64url')
}

/** Returns the 32-byte hash of the data passed to `hasher`. */
export function digestOf(hasher: { digest(format: string): string }): Buffer {
  return Buffer.from(hasher.digest('hex'), 'hex')
}
