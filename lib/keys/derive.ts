/**
 * The keys of a drive, each derived for one purpose.
 *
 *   root ─┬─ authority key pair (Ed25519; the public half is the drive's id)
 *         └─ read secret ─┬─ content, content hash
 *                         ├─ name, name hash, value, value hash, log, snapshot
 *                         └─ storage secret ── topic, proof, back end
 *
 * These are the keys of the first epoch. After a removal, `epochs` has the keys that seal new data.
 *
 * All buffers own their memory (never slices of Node's pool), so that handing
 * one to a worker does not hand over its neighbours.
 */
import sodium from 'sodium-native'
import { fail } from '../errors.js'
import { formatKey, parseKey, type Capability, type KeyKind, type Ticket } from './capability.js'
import { Epoch, Epochs, type EpochKey } from './epochs.js'
import { subkey } from './subkey.js'
import { encodeZ32 } from './zbase32.js'

/** Plain and structured-cloneable: all that a sealing worker gets to know. */
export interface WorkerKeys {
  driveId: Uint8Array
  contentKey: Uint8Array
  contentHashKey: Uint8Array
  /** As Epochs.later. */
  later: { id: Uint8Array; contentKey: Uint8Array; contentHashKey: Uint8Array }[]
}

interface Secrets { root?: Buffer; read?: Buffer; storage: Buffer }

export class DriveKeys {
  readonly kind: KeyKind
  /** The field of the key string: 1 if the key was issued after a removal, else 0. */
  readonly epoch: number
  readonly ticket: Ticket | undefined
  /** The later epochs are set when a store is opened (lib/membership/), so two stores must not share a DriveKeys. */
  readonly epochs: Epochs
  /** 32 bytes: the Ed25519 public key of the drive's authority. */
  readonly driveId: Buffer
  /** 64 bytes: signs device enrolments. With the full key alone. */
  readonly authoritySecretKey?: Buffer
  /** 32 bytes each; absent with a storage key. */
  readonly nameHashKey?: Buffer
  readonly valueHashKey?: Buffer
  /** 32 bytes each, with every kind of key. */
  readonly storageSecret: Buffer
  /** Announced on the DHT; a hash, so it gives nothing away but itself. */
  readonly topic: Buffer
  /** Proves membership to a peer: a MAC with it over the handshake's hash. */
  readonly proofKey: Buffer
  /** Seals what opens a back end, in the index of this device alone. */
  readonly backendKey: EpochKey
  /** Seals the tokens and links of this device. It comes from the strongest secret that the device holds. */
  readonly accessKey: Buffer

  readonly #secrets: Secrets

  private constructor({ kind, epoch, ticket }: Capability, driveId: Buffer, secrets: Secrets, authoritySecretKey?: Buffer) {
    this.kind = kind
    this.epoch = epoch
    this.ticket = ticket
    this.driveId = driveId
    this.#secrets = secrets
    const first = secrets.read ? Epoch.fromReadSecret(secrets.read) : Epoch.fromStorageSecret(secrets.storage)
    this.epochs = new Epochs(first)
    if (authoritySecretKey) this.authoritySecretKey = authoritySecretKey
    if (secrets.read) {
      this.nameHashKey = subkey(secrets.read, 'dfsnhash')
      this.valueHashKey = subkey(secrets.read, 'dfsvhash')
    }
    this.storageSecret = secrets.storage
    this.topic = first.key('topic')
    this.proofKey = first.key('proof')
    this.backendKey = { epochs: this.epochs, purpose: 'backend' }
    this.accessKey = subkey(secrets.root ?? secrets.read ?? secrets.storage, 'dfs-accs')
  }

  /** A new drive: 32 random bytes as its root secret. */
  static create(): DriveKeys {
    const root = Buffer.alloc(32)
    sodium.randombytes_buf(root)
    return DriveKeys.fromRoot(root)
  }

  /** `root`: 32 bytes. The buffer is kept. */
  static fromRoot(root: Buffer): DriveKeys {
    return DriveKeys.fromCapability({ kind: 'full', epoch: 0, root })
  }

  /** Takes a key string or what parseKey gave. KEY_INVALID as parseKey, or for an epoch that this version cannot derive. */
  static fromCapability(key: Capability | string): DriveKeys {
    const cap = typeof key === 'string' ? parseKey(key) : key
    if (cap.epoch !== (cap.ticket ? 1 : 0)) throw fail('KEY_INVALID', 'the key belongs to a later key epoch, which this version of dfs does not support; upgrade dfs')
    if (cap.kind === 'full') {
      if (cap.root.length !== 32) throw fail('KEY_INVALID', 'the root secret must be 32 bytes long')
      const publicKey = Buffer.alloc(32)
      const secretKey = Buffer.alloc(64)
      const seed = subkey(cap.root, 'dfsauthr')
      sodium.crypto_sign_seed_keypair(publicKey, secretKey, seed)
      sodium.sodium_memzero(seed)
      const read = subkey(cap.root, 'dfs-read')
      return new DriveKeys(cap, publicKey, { root: cap.root, read, storage: subkey(read, 'dfs-stor') }, secretKey)
    }
    if (cap.kind === 'read-only') {
      return new DriveKeys(cap, cap.driveId, { read: cap.readSecret, storage: subkey(cap.readSecret, 'dfs-stor') })
    }
    return new DriveKeys(cap, cap.driveId, { storage: cap.storageSecret })
  }

  get canRead(): boolean { return this.#secrets.read !== undefined }
  get canWrite(): boolean { return this.kind === 'full' }

  /** The drive's id as people see it: z-base-32 of 32 bytes, 52 characters. */
  get driveName(): string { return encodeZ32(this.driveId) }

  /** Seals the chunks of the first epoch. 32 bytes. KEY_KIND with a storage key. */
  contentKey(): Buffer { return this.epochs.first.key('content') }

  /** Hashes plaintext chunks and shapes their boundaries. As contentKey. */
  contentHashKey(): Buffer { return this.epochs.first.key('contentHash') }

  /** For sealing workers. KEY_KIND with a storage key. */
  forWorkers(): WorkerKeys {
    const later = this.epochs.later.map((epoch) => ({ id: Uint8Array.from(epoch.id), contentKey: epoch.key('content'), contentHashKey: epoch.key('contentHash') }))
    return { driveId: this.driveId, contentKey: this.contentKey(), contentHashKey: this.contentHashKey(), later }
  }

  /**
   * The key string for this kind of access, with this store's own ticket unless another is given (null: none). The default
   * is the string that this store was set up with. KEY_KIND if this key does not include that kind.
   */
  capability(kind: KeyKind = this.kind, ticket: Ticket | null = this.ticket ?? null): string {
    const { root, read, storage } = this.#secrets
    const issue: [epoch: number, ticket?: Ticket] = ticket ? [1, ticket] : [0]
    if (kind === 'full' && root) return formatKey('full', { root }, ...issue)
    if (kind === 'read-only' && read) return formatKey('read-only', { driveId: this.driveId, readSecret: read }, ...issue)
    if (kind === 'storage') return formatKey('storage', { driveId: this.driveId, storageSecret: storage }, ...issue)
    throw fail('KEY_KIND', `this store has only the ${this.kind} key, and the ${kind} key cannot be derived from it`)
  }
}
