/**
 * Encrypts chunks piece by piece (chunk.ts). Uses Node's own OpenSSL through the addon (mount/native/seal.c), or
 * libsodium if there is no addon. Both produce the same bytes; OpenSSL takes two thirds of the time.
 */
import sodium from 'sodium-native'
import { PIECE_BYTES } from '../limits.js'
import { addon } from '../util/addon.js'

export const TAG_BYTES = 16
const NONCE_BYTES = 24
/** The nonce is this many bytes of the content hash, followed by the piece number. */
const NONCE_HASH_BYTES = 20
/** Offset of the byte in the associated data that is 1 for the last piece of a chunk. */
const LAST = 38

export interface PieceCipher {
  /**
   * Seals a whole chunk into the start of `out`. `ad` has 40 bytes, and `h` is the content hash. Returns the number of
   * bytes written.
   */
  sealPieces(key: Buffer, ad: Buffer, h: Uint8Array, plain: Buffer, out: Buffer): number
  /**
   * Fills `out` by opening the pieces from `firstPiece` on, of a chunk of `plainLength` bytes. Returns false if
   * authentication fails.
   */
  openPieces(
    key: Buffer,
    ad: Buffer,
    h: Uint8Array,
    plainLength: number,
    firstPiece: number,
    sealed: Buffer,
    out: Buffer,
  ): boolean
}

export const sodiumPieces: PieceCipher = {
  sealPieces(key, ad, h, plain, out) {
    const { nonce, adOf } = begin(ad, h)
    let at = 0
    for (let from = 0, piece = 0; from < plain.length; from += PIECE_BYTES, piece++) {
      const to = Math.min(from + PIECE_BYTES, plain.length)
      nonce.writeUInt32LE(piece, NONCE_HASH_BYTES)
      const sealed = out.subarray(at, (at += to - from + TAG_BYTES))
      sodium.crypto_aead_xchacha20poly1305_ietf_encrypt(
        sealed,
        plain.subarray(from, to),
        adOf(to === plain.length),
        null,
        nonce,
        key,
      )
    }
    return at
  },

  openPieces(key, ad, h, plainLength, firstPiece, sealed, out) {
    const { nonce, adOf } = begin(ad, h)
    let at = 0
    try {
      for (let from = 0, piece = firstPiece; from < out.length; from += PIECE_BYTES, piece++) {
        const to = Math.min(from + PIECE_BYTES, out.length)
        nonce.writeUInt32LE(piece, NONCE_HASH_BYTES)
        const isLast = firstPiece * PIECE_BYTES + to === plainLength
        sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(
          out.subarray(from, to),
          null,
          sealed.subarray(at, (at += to - from + TAG_BYTES)),
          adOf(isLast),
          nonce,
          key,
        )
      }
      return true
    } catch {
      return false
    }
  },
}

function begin(ad: Buffer, h: Uint8Array): { nonce: Buffer; adOf: (isLast: boolean) => Buffer } {
  const nonce = Buffer.alloc(NONCE_BYTES)
  nonce.set(h.subarray(0, NONCE_HASH_BYTES))
  const last = Buffer.from(ad)
  last[LAST] = 1
  return { nonce, adOf: (isLast) => (isLast ? last : ad) }
}

/** Returns undefined if there is no addon, or this build of Node does not export its OpenSSL. */
export function openSslPieces(): PieceCipher | undefined {
  try {
    const found = addon() as Partial<PieceCipher>
    return found.sealPieces && found.openPieces ? (found as PieceCipher) : undefined
  } catch {
    return undefined
  }
}
