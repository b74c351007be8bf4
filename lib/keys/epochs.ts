/**
 * The keys that change when a device is removed. Each removal begins an epoch with a new random secret, and nothing is
 * encrypted again: whatever is sealed in a later epoch carries the id of that epoch, and data without a known id
 * belongs to the first one (docs/internals/formats.md, "Epochs").
 */
import sodium from 'sodium-native'
import { fail } from '../errors.js'
import { Signal } from '../util/signal.js'
import { subkey } from './subkey.js'

export const EPOCH_ID_BYTES = 8

const READ_CONTEXTS = {
  content: 'dfs-cont',
  contentHash: 'dfschash',
  name: 'dfs-name',
  value: 'dfsvalue',
  log: 'dfs-logs',
  snapshot: 'dfs-snap',
  backupDigest: 'dfs-part',
  thumbnail: 'dfsthumb',
  carriedRead: 'dfscarry',
} as const
const STORAGE_CONTEXTS = {
  topic: 'dfstopic',
  proof: 'dfsproof',
  backend: 'dfs-back',
  carriedStorage: 'dfscarry',
} as const

export type KeyPurpose = keyof typeof READ_CONTEXTS | keyof typeof STORAGE_CONTEXTS

export class Epoch {
  /** Derived from the storage secret, so every member can verify a secret that it receives. */
  readonly id: Buffer
  readonly #keys: Partial<Record<KeyPurpose, Buffer>> = {}

  private constructor(
    readonly storageSecret: Buffer,
    /** Undefined on a storage device. */
    readonly readSecret?: Buffer,
  ) {
    this.id = subkey(storageSecret, 'dfsepoch').subarray(0, EPOCH_ID_BYTES)
  }

  static random(): Epoch {
    const secret = Buffer.alloc(32)
    sodium.randombytes_buf(secret)
    return Epoch.fromReadSecret(secret)
  }

  static fromReadSecret(secret: Buffer): Epoch {
    return new Epoch(subkey(secret, 'dfs-stor'), secret)
  }

  static fromStorageSecret(secret: Buffer): Epoch {
    return new Epoch(secret)
  }

  /** Throws KEY_KIND if the purpose requires the read secret and this device does not have it. */
  key(purpose: KeyPurpose): Buffer {
    return (this.#keys[purpose] ??= this.#derive(purpose))
  }

  #derive(purpose: KeyPurpose): Buffer {
    if (purpose in STORAGE_CONTEXTS)
      return subkey(this.storageSecret, STORAGE_CONTEXTS[purpose as keyof typeof STORAGE_CONTEXTS])
    if (!this.readSecret) throw fail('KEY_KIND', 'a storage key cannot read the drive')
    return subkey(this.readSecret, READ_CONTEXTS[purpose as keyof typeof READ_CONTEXTS])
  }
}

/** Whether `bytes` has the epoch id `id` at offset `at`. */
export function hasEpochId(bytes: Uint8Array, at: number, id: Uint8Array): boolean {
  for (let i = 0; i < EPOCH_ID_BYTES; i++) if (bytes[at + i] !== id[i]) return false
  return true
}

/** The epochs whose secrets a device holds. */
export class Epochs {
  #later: readonly Epoch[] = []
  readonly changed = new Signal()

  constructor(readonly first: Epoch) {}

  /** The epochs that removals have begun. The current one is last. */
  get later(): readonly Epoch[] {
    return this.#later
  }

  /** The epoch in which new data is sealed. */
  get current(): Epoch {
    return this.#later.at(-1) ?? this.first
  }

  /** The later epoch whose id is at offset `at` of `bytes`. */
  find(bytes: Uint8Array, at: number): Epoch | undefined {
    for (let i = this.#later.length - 1; i >= 0; i--)
      if (hasEpochId(bytes, at, this.#later[i].id)) return this.#later[i]
    return undefined
  }

  set(later: readonly Epoch[]): void {
    if (later.length === this.#later.length && later.every((epoch, i) => epoch.id.equals(this.#later[i].id))) return
    this.#later = later
    this.changed.emit()
  }
}

/** The key for one purpose, in whichever epoch is current or is named by the sealed data. */
export interface EpochKey {
  readonly epochs: Epochs
  readonly purpose: KeyPurpose
}
