/**
 * Chunks: plaintext <-> sealed bytes. docs/internals/formats.md, "Sealed chunk".
 *
 * A chunk of 1 byte to 1 MiB is sealed in pieces of 4 KiB, each followed by its
 * 16-byte tag; nothing else is stored. Piece i has
 *   nonce = first 20 bytes of h || le32(i)      (XChaCha20-Poly1305, 24 bytes)
 *   associated data = drive id, epoch, format, codec, last-piece flag (40 bytes)
 * with h = keyed BLAKE3 of the whole plaintext. The same nonce therefore means
 * the same plaintext. After a removal, the last 8 bytes of h are the id of the epoch
 * whose keys hash and seal the chunk, so every reference to a chunk also names its key.
 *
 * Condition: the plaintext must not change between contentHash() and the end of
 * seal(); otherwise one nonce would serve two plaintexts.
 */
import blakeHash from '@napi-rs/blake-hash'
import { fail } from '../errors.js'
import type { WorkerKeys } from '../keys/derive.js'
import { EPOCH_ID_BYTES, hasEpochId } from '../keys/epochs.js'
import { MAX_CHUNK_BYTES, PIECE_BYTES } from '../limits.js'
import { blake3, digestOf } from '../util/blake3.js'
import { openSslPieces, sodiumPieces, TAG_BYTES, type PieceCipher } from './pieces.js'
import { damageError } from '../util/damage.js'

export const PIECE = PIECE_BYTES
export { TAG_BYTES }
const SEALED_PIECE = PIECE + TAG_BYTES
const FORMAT = 1
const CODEC_RAW = 0
const EPOCH_AT = 32 - EPOCH_ID_BYTES

/** Bytes of the sealed chunk of `plainLength` (1..MAX_CHUNK_BYTES) bytes. */
export function sealedLength(plainLength: number): number {
  return plainLength + Math.ceil(plainLength / PIECE) * TAG_BYTES
}

/** Of a sealed chunk of `sealed` bytes; undefined if none has so many. */
export function plainLength(sealed: number): number | undefined {
  const plain = sealed - Math.ceil(sealed / SEALED_PIECE) * TAG_BYTES
  return plain >= 1 && plain <= MAX_CHUNK_BYTES && sealedLength(plain) === sealed ? plain : undefined
}

export interface PieceRange {
  firstPiece: number
  /** Inclusive. */
  lastPiece: number
  /** Of the first piece within the sealed chunk. */
  sealedOffset: number
  /** Of all pieces of the range, tags included. */
  sealedLength: number
  /** Of the first piece within the plaintext: from - plainOffset is where the wanted bytes start in openRange's out. */
  plainOffset: number
  /** Plaintext bytes of all pieces of the range: the size of openRange's out. */
  plainBytes: number
}

/** The pieces that hold plaintext bytes from..to-1. 0 <= from < to <= plainLength, or EINVAL. */
export function pieceRange(plainLength: number, from: number, to: number): PieceRange {
  if (!(from >= 0 && from < to && to <= plainLength)) throw fail('EINVAL', `invalid range ${from}..${to} in a chunk of ${plainLength} bytes`)
  const firstPiece = Math.floor(from / PIECE)
  const lastPiece = Math.floor((to - 1) / PIECE)
  const plainOffset = firstPiece * PIECE
  const plainBytes = Math.min(plainLength, (lastPiece + 1) * PIECE) - plainOffset
  return {
    firstPiece,
    lastPiece,
    sealedOffset: firstPiece * SEALED_PIECE,
    sealedLength: plainBytes + (lastPiece - firstPiece + 1) * TAG_BYTES,
    plainOffset,
    plainBytes
  }
}

/** The chunk's id: BLAKE3-256 of its sealed bytes. Anyone can compute it. */
export function chunkId(sealed: Buffer): Buffer {
  return blake3(sealed)
}

export class ChunkSealer {
  #keys!: WorkerKeys
  #key!: Buffer
  #later!: { id: Uint8Array; key: Buffer }[]
  #hasher!: InstanceType<typeof blakeHash.Blake3Hasher>
  readonly #ad: Buffer
  readonly #pieces: PieceCipher

  /** `pieces`: the fastest that there is. */
  constructor(keys: WorkerKeys, pieces: PieceCipher = openSslPieces() ?? sodiumPieces) {
    this.#pieces = pieces
    this.setKeys(keys)
    this.#ad = Buffer.alloc(40)
    this.#ad.set(keys.driveId, 0)
    this.#ad[36] = FORMAT
    this.#ad[37] = CODEC_RAW
  }

  /** Call it when the epochs have changed. */
  setKeys(keys: WorkerKeys): void {
    this.#keys = keys
    this.#key = viewOf(keys.contentKey)
    this.#later = keys.later.map(({ id, contentKey }) => ({ id, key: viewOf(contentKey) }))
    this.#hasher = blakeHash.Blake3Hasher.newKeyed(viewOf((keys.later.at(-1) ?? keys).contentHashKey))
  }

  /** The key that seals the chunk with the hash `h`. */
  keyOf(h: Uint8Array): Buffer {
    for (const { id, key } of this.#later) if (hasEpochId(h, EPOCH_AT, id)) return key
    return this.#key
  }

  /** For who opens pieces by itself (mount/native/seal.h): the associated data, and the keys of the epochs so far, or only that of the chunk `h`. */
  entrust<T>(to: (keys: Uint8Array, ad: Uint8Array) => T, h?: Uint8Array): T {
    return to(h ? this.keyOf(h) : Buffer.concat([this.#key, ...this.#later.flatMap(({ id, key }) => [id, key])]), this.#ad)
  }

  /** h: keyed BLAKE3-256 of the plaintext. The deduplication key, and the source of the nonces. 32 bytes. */
  contentHash(plain: Buffer): Buffer {
    this.#hasher.reset()
    this.#hasher.update(plain)
    const h = digestOf(this.#hasher)
    if (this.#later.length > 0) h.set(this.#later.at(-1)!.id, EPOCH_AT)
    return h
  }

  /** Whether `h` is the hash of `plain`, in the epoch that `h` names. */
  hasHash(plain: Buffer, h: Buffer): boolean {
    const epoch = this.#keys.later.find(({ id }) => hasEpochId(h, EPOCH_AT, id))
    const hasher = blakeHash.Blake3Hasher.newKeyed(viewOf((epoch ?? this.#keys).contentHashKey))
    hasher.update(plain)
    const found = digestOf(hasher)
    if (epoch) found.set(epoch.id, EPOCH_AT)
    return found.equals(h)
  }

  /**
   * Seals a whole chunk into the start of `out` and gives the bytes written
   * (sealedLength). `h` must be contentHash(plain). EINVAL for lengths out of range.
   */
  seal(plain: Buffer, h: Uint8Array, out: Buffer): number {
    const total = plain.length
    if (total < 1 || total > MAX_CHUNK_BYTES) throw fail('EINVAL', `a chunk must have 1 to ${MAX_CHUNK_BYTES} bytes, not ${total}`)
    const length = sealedLength(total)
    if (out.length < length) throw fail('EINVAL', `${length} encrypted bytes do not fit in a buffer of ${out.length}`)
    checkHash(h)
    this.#pieces.sealPieces(this.keyOf(h), this.#ad, h, plain, out)
    return length
  }

  /**
   * Opens consecutive pieces, from `firstPiece` on; `sealed` holds exactly these
   * pieces (see pieceRange) and `out` has exactly room for their plaintext.
   * EIO 'chunk damaged' unless every piece is what was sealed under this h, at
   * this place, in a chunk that ends where this one does; `out` is then zeroed.
   */
  openRange(h: Uint8Array, plainLength: number, sealed: Buffer, firstPiece: number, out: Buffer): void {
    const plainOffset = firstPiece * PIECE
    const pieces = Math.ceil(sealed.length / SEALED_PIECE)
    const plainBytes = sealed.length - pieces * TAG_BYTES
    const plainEnd = plainOffset + plainBytes
    // A range ends with a whole piece or with the chunk.
    if (plainBytes < 1 || plainEnd > plainLength || (plainEnd < plainLength && plainBytes % PIECE !== 0)) throw damaged()
    if (out.length !== plainBytes) throw fail('EINVAL', `the pieces hold ${plainBytes} bytes, not ${out.length}`)
    checkHash(h)
    if (this.#pieces.openPieces(this.keyOf(h), this.#ad, h, plainLength, firstPiece, sealed, out)) return
    out.fill(0)
    throw damaged()
  }
}

function viewOf(bytes: Uint8Array): Buffer { return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength) }

function checkHash(h: Uint8Array): void {
  if (h.length !== 32) throw fail('EINVAL', 'a content hash must be 32 bytes long')
}

function damaged() {
  return damageError('chunk damaged')
}
