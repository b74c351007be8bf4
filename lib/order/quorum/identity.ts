/**
 * To other devices the quorum looks like one device with one log. Every device that may write derives the quorum's key,
 * and builds identical entries from the same calls. So any of them can serve the log, even to devices that cannot reach
 * the quorum or cannot decrypt anything.
 */
import sodium from 'sodium-native'
import { certify } from '../../keys/certificate.js'
import type { DriveKeys } from '../../keys/derive.js'
import type { Epoch } from '../../keys/epochs.js'

/**
 * The name in the quorum's certificate. No device can have it, because device names come from the environment, which
 * cannot contain NUL.
 */
export const QUORUM_NAME = '\0quorum'
/** The incarnation id of the shared log, the same in every drive. */
export const QUORUM_LOG = Buffer.from('dfs shared log\0\0', 'latin1')

const NONCE_BYTES = 24
const TAG_BYTES = 16

/** Signs and seals the entries of the shared log. */
export class QuorumIdentity {
  /** 32 bytes. */
  readonly publicKey = Buffer.alloc(32)
  /** 64 bytes. */
  readonly secretKey = Buffer.alloc(64)
  readonly certificate: Buffer
  readonly #first: Epoch
  readonly #nonceKey: Buffer

  /** `keys`: the full key of the drive. */
  constructor(keys: DriveKeys) {
    // The first half of an Ed25519 secret key is its seed, which is available only with the full key.
    const seed = keys.authoritySecretKey!.subarray(0, 32)
    sodium.crypto_sign_seed_keypair(this.publicKey, this.secretKey, derived(seed, 'dfs-quor'))
    this.#nonceKey = derived(seed, 'dfs-qnon')
    this.#first = keys.epochs.first
    this.certificate = certify(keys, { device: this.publicKey, role: 'full', name: QUORUM_NAME })
  }

  /**
   * Like EntrySealer.sealOps, but derives the nonce from the input. All devices get the same bytes, and different
   * inputs get different nonces. In a later epoch the nonce depends on that epoch's secret, or a removed device could
   * use it to confirm a guess.
   */
  sealOps(plain: Buffer, aad: Buffer, epoch: Epoch): Buffer {
    const [key, isFirst] = [epoch.key('log'), epoch === this.#first]
    const out = Buffer.allocUnsafe(NONCE_BYTES + plain.length + TAG_BYTES)
    const nonce = out.subarray(0, NONCE_BYTES)
    sodium.crypto_generichash(nonce, Buffer.concat([aad, plain]), isFirst ? this.#nonceKey : derived(key, 'dfs-qnon'))
    if (!isFirst) epoch.id.copy(nonce)
    sodium.crypto_aead_xchacha20poly1305_ietf_encrypt(out.subarray(NONCE_BYTES), plain, aad, null, nonce, key)
    return out
  }
}

function derived(key: Buffer, context: string): Buffer {
  const out = Buffer.alloc(32)
  sodium.crypto_kdf_derive_from_key(out, 0, Buffer.from(context, 'latin1'), Buffer.from(key))
  return out
}
