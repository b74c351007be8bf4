/**
 * BLAKE3 of small messages. The package gives its hashes in memory outside of V8's heap, and to make and give back 32 bytes there takes
 * longer than to hash a page. So they come as text.
 */
import blake from '@napi-rs/blake-hash'

export const HASH_BYTES = 32

/** 32 bytes. */
export function blake3(message: Buffer): Buffer {
  return Buffer.from(blake.blake3UrlSafeBase64(message), 'base64url')
}

/** Into `out`, which has room for 32 bytes. */
export function blake3Into(message: Buffer, out: Buffer): void {
  out.write(blake.blake3UrlSafeBase64(message), 0, 'base64url')
}

/** What `hasher` has taken in. 32 bytes. */
export function digestOf(hasher: { digest(format: string): string }): Buffer {
  return Buffer.from(hasher.digest('hex'), 'hex')
}
