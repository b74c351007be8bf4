/** Seals the records of the intent ring (docs/internals/formats.md, "Intent ring"). */
import { createDecipheriv } from 'node:crypto'
import sodium from 'sodium-native'
import { addon } from '../util/addon.js'

export const INTENT_KEY_BYTES = 32
export const LENGTH_BYTES = 4
const TAG_BYTES = 16
const NONCE_BYTES = 12
export const RECORD_OVERHEAD_BYTES = LENGTH_BYTES + TAG_BYTES

/** With AES instructions, OCB takes less than half the time of ChaCha20-Poly1305. Without them, it would be slow and leak timing. */
export type IntentCipher = 'aes-256-ocb' | 'chacha20-poly1305'

/** A shared mapping of a file, which only the addon can write to. */
export type Mapping = { readonly mapping: unique symbol }

/** Writes the record with this number, whose plaintext is `head` followed by `data`, to `target` at `at`. */
export type Seal<Target> = (target: Target, at: number, number: number, head: Buffer, data?: Uint8Array) => void

export interface IntentSealer {
  readonly cipher: IntentCipher
  readonly intoBuffer: Seal<Buffer>
  readonly intoMapping: Seal<Mapping> | undefined
}

/** The functions of mount/native/ring.c, and fallocate(2). */
export interface RingAddon {
  readonly hasAes: boolean
  recordSealer(cipher: IntentCipher, key: Buffer): Seal<Buffer | Mapping> | undefined
  mapFile(fd: number, bytes: number): Mapping | undefined
  unmapFile(mapping: Mapping): void
  /** Returns 0, or a negated errno. */
  fallocate(fd: number, mode: number, offset: number, length: number): number
}

/** Returns undefined if there is no addon, or this build of Node does not export its OpenSSL. */
export function ringAddon(): RingAddon | undefined {
  try {
    const found = addon() as Partial<RingAddon>
    return found.recordSealer && (found as RingAddon)
  } catch {
    return undefined
  }
}

/** A key must never seal two records with the same number. */
export function intentSealer(key: Buffer, native: RingAddon | undefined): IntentSealer {
  const cipher = native?.hasAes ? 'aes-256-ocb' : 'chacha20-poly1305'
  const seal = native?.recordSealer(cipher, key)
  if (seal) return { cipher, intoBuffer: seal, intoMapping: seal }
  const intoBuffer: Seal<Buffer> = (target, at, number, head, data) => {
    const plain = data ? Buffer.concat([head, data]) : head
    target.writeUInt32LE(plain.length, at)
    const sealed = target.subarray(at + LENGTH_BYTES, at + plain.length + RECORD_OVERHEAD_BYTES)
    sodium.crypto_aead_chacha20poly1305_ietf_encrypt(sealed, plain, null, null, nonceOf(number), key)
  }
  return { cipher: 'chacha20-poly1305', intoBuffer, intoMapping: undefined }
}

/** `sealed` is a record without its length. Returns undefined unless it is the authentic record with this number. */
export function openIntent(cipher: IntentCipher, key: Buffer, number: number, sealed: Buffer): Buffer | undefined {
  const options = { authTagLength: TAG_BYTES }
  const opener = createDecipheriv(cipher as 'aes-256-ocb', key, nonceOf(number), options)
  try {
    opener.setAuthTag(sealed.subarray(-TAG_BYTES))
    return Buffer.concat([opener.update(sealed.subarray(0, -TAG_BYTES)), opener.final()])
  } catch {
    return undefined
  }
}

function nonceOf(number: number): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES)
  nonce.writeBigUInt64LE(BigInt(number))
  return nonce
}
