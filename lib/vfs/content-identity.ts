/**
 * ETags, thumbnails and stored hashes identify a file's content by a digest of its extents, which a repack must not
 * change. Each repack therefore records an identity: a fingerprint of the new extents, followed by the former digest.
 * The digest counts for as long as the file has that fingerprint.
 *
 * The fingerprint is the XOR of one hash for each extent, so a repack can update it without reading the other extents.
 */
import type { ReadExtent } from '../tree/rows.js'
import { blake3 } from '../util/blake3.js'

const FINGERPRINT_BYTES = 32

type HashedExtent = Pick<ReadExtent, 'off' | 'len' | 'coff' | 'h'>

export class Fingerprint {
  readonly #bytes: Buffer

  constructor(fileBytes: number) {
    this.#bytes = Buffer.from(blake3(numbers(fileBytes)))
  }

  /** Adds an extent, or removes one that was added. */
  toggle(extent: HashedExtent): void {
    const hash = blake3(encodeExtent(extent))
    for (let i = 0; i < FINGERPRINT_BYTES; i++) this.#bytes[i] ^= hash[i]
  }

  identityWith(digest: Buffer): Buffer {
    return Buffer.concat([this.#bytes, digest])
  }

  /** The digest in an identity, if that was recorded for these extents. */
  digestIn(identity: Buffer): Buffer | undefined {
    return identity.subarray(0, FINGERPRINT_BYTES).equals(this.#bytes)
      ? identity.subarray(FINGERPRINT_BYTES)
      : undefined
  }
}

export function encodeExtent({ off, len, coff, h }: HashedExtent): Buffer {
  return Buffer.concat([numbers(off, len, coff), h])
}

/** Encodes each value in 8 bytes. */
export function numbers(...values: number[]): Buffer {
  const bytes = Buffer.alloc(values.length * 8)
  values.forEach((value, i) => bytes.writeBigUInt64LE(BigInt(value), i * 8))
  return bytes
}
