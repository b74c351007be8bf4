/**
 * Names: found by a keyed hash of (parent, name), stored sealed.
 *
 * Sealing is deterministic: the nonce is the 16-byte keyed BLAKE2b of the
 * parent's id and the name, then 8 zero bytes, as in SIV (RFC 5297): the nonce is
 * a PRF of the whole message under a key of its own. Two sealings share a nonce
 * only if the hash is the same, which is the same name in the same directory and
 * thus the same ciphertext; it betrays no more than the hash itself, which is the
 * index key anyway. By accident: 2^40 names collide with odds below 2^-48.
 * So neither nonce nor hash is repeated beside the ciphertext.
 *
 * A name that is sealed after a removal ends with the id of its epoch. The hash keeps the key of the first epoch,
 * because it is the index key.
 *
 * Called for every lookup: scratch buffers and views of them are kept.
 */
import sodium from 'sodium-native'
import { fail } from '../errors.js'
import { MAX_GLOBAL_ID_BYTES, MAX_NAME_BYTES } from '../limits.js'
import type { DriveKeys } from '../keys/derive.js'
import { EPOCH_ID_BYTES, type Epochs } from '../keys/epochs.js'

export const NAME_HASH_BYTES = 16
const TAG_BYTES = 16
const hash = sodium.crypto_generichash
const seal = sodium.crypto_aead_xchacha20poly1305_ietf_encrypt
const open = sodium.crypto_aead_xchacha20poly1305_ietf_decrypt

export class NameSealer {
  readonly #epochs: Epochs
  readonly #hashKey: Buffer
  readonly #nonce = Buffer.alloc(24)
  /** The kernel looks a name up before it makes or removes it, and a rename has two: their hashes were asked for just now. */
  readonly #hashed = [new Hashed(), new Hashed()]
  #last = 0

  /** KEY_KIND with a storage key. */
  constructor(keys: Pick<DriveKeys, 'epochs' | 'nameHashKey'>) {
    if (!keys.nameHashKey) throw fail('KEY_KIND', 'a storage key cannot read names')
    this.#epochs = keys.epochs
    this.#hashKey = keys.nameHashKey
  }

  /**
   * The index key of `name` under the directory `parentId` (its global id, at
   * most 24 bytes): 16 bytes, into `out` if given. ENAMETOOLONG above 255 bytes.
   */
  hash(parentId: Uint8Array, name: Uint8Array, out: Buffer = Buffer.allocUnsafe(NAME_HASH_BYTES)): Buffer {
    if (name.length > MAX_NAME_BYTES) throw fail('ENAMETOOLONG', `a name can be at most ${MAX_NAME_BYTES} bytes long`)
    const parentLength = parentId.length
    if (parentLength > MAX_GLOBAL_ID_BYTES) throw fail('EINVAL', `an inode id can be at most ${MAX_GLOBAL_ID_BYTES} bytes long`)
    if (!this.#hashed[this.#last]!.isOf(parentId, name)) {
      this.#last = 1 - this.#last
      const other = this.#hashed[this.#last]!
      if (!other.isOf(parentId, name)) other.take(parentId, name, this.#hashKey)
    }
    const known = this.#hashed[this.#last]!.hash
    for (let i = 0; i < NAME_HASH_BYTES; i++) out[i] = known[i]!
    return out
  }

  /** Ciphertext and tag: name.length + 16 bytes, or 24 after a removal. `nameHash` must be hash(parent, name). */
  seal(nameHash: Uint8Array, name: Buffer): Buffer {
    const { first, current } = this.#epochs
    const out = Buffer.allocUnsafe(name.length + TAG_BYTES)
    this.#setNonce(nameHash)
    seal(out, name, null, null, this.#nonce, current.key('name'))
    return current === first ? out : Buffer.concat([out, current.id])
  }

  /** EIO 'name damaged' unless it is what was sealed under this hash. */
  open(nameHash: Uint8Array, sealed: Uint8Array): Buffer {
    const epoch = this.#epochs.find(sealed, sealed.length - EPOCH_ID_BYTES)
    if (epoch) sealed = sealed.subarray(0, -EPOCH_ID_BYTES)
    const length = sealed.length - TAG_BYTES
    if (length < 0 || length > MAX_NAME_BYTES) throw fail('EIO', 'name damaged')
    const out = Buffer.allocUnsafe(length)
    this.#setNonce(nameHash)
    try {
      open(out, null, sealed, null, this.#nonce, (epoch ?? this.#epochs.first).key('name'))
    } catch (e) {
      throw fail('EIO', 'name damaged', e)
    }
    return out
  }

  #setNonce(nameHash: Uint8Array): void {
    if (nameHash.length !== NAME_HASH_BYTES) throw fail('EINVAL', 'a name hash must be 16 bytes long')
    // A loop is faster than set() at this size.
    const nonce = this.#nonce
    for (let i = 0; i < NAME_HASH_BYTES; i++) nonce[i] = nameHash[i]!
  }
}

/** A name and its hash. */
class Hashed {
  readonly hash = Buffer.alloc(NAME_HASH_BYTES)
  /** len(parent) || parent || name */
  readonly #message = Buffer.alloc(1 + MAX_GLOBAL_ID_BYTES + MAX_NAME_BYTES)
  #length = 0
  /** #views[n]: the first n bytes of #message; subarray() costs a third of the hash. */
  readonly #views = Array.from({ length: this.#message.length + 1 }, (_, n) => this.#message.subarray(0, n))

  isOf(parentId: Uint8Array, name: Uint8Array): boolean {
    const message = this.#message
    const parentLength = parentId.length
    if (this.#length !== 1 + parentLength + name.length || message[0] !== parentLength) return false
    // Names in one directory differ at their ends, if at all.
    for (let i = name.length - 1, at = this.#length - 1; i >= 0; i--, at--) if (message[at] !== name[i]) return false
    for (let i = 0; i < parentLength; i++) if (message[1 + i] !== parentId[i]) return false
    return true
  }

  take(parentId: Uint8Array, name: Uint8Array, key: Buffer): void {
    const message = this.#message
    const parentLength = parentId.length
    this.#length = 0
    message[0] = parentLength
    for (let i = 0; i < parentLength; i++) message[1 + i] = parentId[i]!
    for (let i = 0; i < name.length; i++) message[1 + parentLength + i] = name[i]!
    const length = 1 + parentLength + name.length
    hash(this.hash, this.#views[length]!, key)
    this.#length = length
  }
}
