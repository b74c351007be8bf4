/**
 * The cipher of chunks, piece by piece (chunk.ts): by node's own OpenSSL, which the addon reaches (mount/native/seal.c), or by libsodium
 * where there is no addon. Both give the same bytes; OpenSSL takes two thirds of the time.
 */
import sodium from 'sodium-native'
import { PIECE_BYTES } from '../limits.js'
import { addon } from '../util/addon.js'

export const TAG_BYTES = 16
const NONCE_BYTES = 24
/** Of the content hash, before the number of the piece. */
const NONCE_HASH_BYTES = 20
/** In the associated data: 1 for the last piece of a chunk. */
const LAST = 38

export interface PieceCipher {
  /** Seals a whole chunk into the start of `out`. `ad`: 40 bytes; `h`: the content hash. Gives the bytes written. */
  sealPieces(key: Buffer, ad: Buffer, h: Uint8Array, plain: Buffer, out: Buffer): number
  /** Opens pieces from `firstPiece` on, of a chunk of `plainLength` bytes, into all of `out`. False: they are not what was sealed. */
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

/** Undefined: this node does not offer its OpenSSL, or there is no addon. */
export function openSslPieces(): PieceCipher | undefined {
  try {
    const found = addon() as Partial<PieceCipher>
    return found.sealPieces && found.openPieces ? (found as PieceCipher) : undefined
  } catch {
    return undefined
  }
}
