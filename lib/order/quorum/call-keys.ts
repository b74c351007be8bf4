/**
 * Seals and opens what a device puts into the quorum, in the log's epoch (docs/internals/formats.md, "Call").
 *
 * A removed device may still reach the cluster. So after a key change, only a value that opens has any effect, and the
 * names of values cannot be predicted, because a name that is taken cannot be put again.
 */
import { randomBytes } from 'node:crypto'
import sodium from 'sodium-native'
import { fail } from '../../errors.js'
import type { DriveKeys } from '../../keys/derive.js'
import type { Epoch } from '../../keys/epochs.js'
import { subkey } from '../../keys/subkey.js'
import { openRandom, sealRandom } from '../../seal/random-nonce.js'
import { nameOf, parseName, type CallName } from './call.js'
import { heldEpoch, type LogEpoch } from './log-epoch.js'
import type { Named } from './sequencer.js'

/**
 * The first byte of a value. A device stops at a kind that it does not know, so each protocol number has its own kind of
 * call. A cluster may still have calls of the earlier ones.
 */
const KINDS = { firstCall: 1, seal: 2, keyChange: 3, call: 4 } as const
const DOMAIN = Buffer.from('dfs call 1\0', 'latin1')
/** The seal of an era in the first epoch. */
const FIRST_SEAL: Named = { name: nameOf(Buffer.alloc(16), 1), value: Buffer.of(KINDS.seal) }

export const LACKS_SECRET =
  "the drive's keys have changed, and this device does not have the new ones. Connect it to another device. " +
  'If no member of the drive has them, run `dfs quorum move --force`'

export class CallKeys {
  readonly #keys: Pick<DriveKeys, 'driveId' | 'epochs'>
  readonly #logEpoch: () => LogEpoch

  constructor(keys: Pick<DriveKeys, 'driveId' | 'epochs'>, logEpoch: () => LogEpoch) {
    this.#keys = keys
    this.#logEpoch = logEpoch
  }

  /** The log's epoch. Throws EIO if this device does not have its secret. */
  get epoch(): Epoch {
    const epoch = heldEpoch(this.#keys.epochs, this.#logEpoch())
    if (!epoch) throw fail('EIO', LACKS_SECRET)
    return epoch
  }

  /** Whether the log's epoch is the one in which this device seals new data. */
  get isCurrent(): boolean {
    const { epochs } = this.#keys
    return heldEpoch(epochs, this.#logEpoch()) === epochs.current
  }

  call(id: CallName, plain: Buffer): Named {
    const suffix = this.#isFirst ? '' : `-${randomBytes(8).toString('hex')}`
    return { name: nameOf(id.session, id.number) + suffix, value: this.#seal(KINDS.call, id, plain) }
  }

  keyChange(plain: Buffer): Named {
    return this.#single(KINDS.keyChange, plain)
  }

  /** The value that ends an era. */
  eraSeal(): Named {
    return this.#isFirst ? FIRST_SEAL : this.#single(KINDS.seal, Buffer.alloc(0))
  }

  isEraSeal({ name, value }: Named): boolean {
    if (this.#isFirst) return name === FIRST_SEAL.name
    const id = value[0] === KINDS.seal ? parseName(name) : undefined
    return id !== undefined && this.#open(id, value) !== undefined
  }

  /**
   * Returns undefined unless the value was sealed in the log's epoch. No device can then use it. Throws STORE_NEWER if
   * a later version of dfs made it: this device then cannot apply any later call either.
   */
  open(id: CallName, value: Buffer): { isKeyChange: boolean; plain: Buffer } | undefined {
    if (value.length === 0) return undefined
    const plain = this.#open(id, value)
    const isKeyChange = value[0] === KINDS.keyChange
    const isCall = value[0] === KINDS.call || value[0] === KINDS.firstCall
    if (!isCall && !isKeyChange && (plain || this.#isFirst))
      throw fail('STORE_NEWER', 'another device is changing the drive with a newer version of dfs; upgrade dfs')
    return plain && { isKeyChange, plain }
  }

  /** The name of a session's heartbeat. A removed device cannot derive it, so its sessions appear dead. */
  beatName(session: string): string {
    const epoch = heldEpoch(this.#keys.epochs, this.#logEpoch())
    if (this.#isFirst || !epoch) return session
    const name = Buffer.alloc(16)
    sodium.crypto_generichash(name, Buffer.from(session, 'hex'), subkey(epoch.key('log'), 'dfs-beat'))
    return name.toString('hex')
  }

  get #isFirst(): boolean {
    return this.#logEpoch().id === undefined
  }

  /** Seals a value as the only call of a new session. */
  #single(kind: number, plain: Buffer): Named {
    const id = { session: randomBytes(16), number: 1 }
    return { name: nameOf(id.session, id.number), value: this.#seal(kind, id, plain) }
  }

  #seal(kind: number, id: CallName, plain: Buffer): Buffer {
    return Buffer.concat([Buffer.of(kind), sealRandom(this.epoch.key('log'), plain, this.#aad(kind, id))])
  }

  #open(id: CallName, value: Buffer): Buffer | undefined {
    const key = this.epoch.key('log')
    try {
      return openRandom(key, value.subarray(1), this.#aad(value[0], id))
    } catch {
      return undefined
    }
  }

  /** Includes the place of the last key change, so that a void call stays void if the log returns to its epoch. */
  #aad(kind: number, { session, number }: CallName): Buffer {
    const parts = [DOMAIN, this.#keys.driveId, session, uint64(number)]
    if (kind !== KINDS.firstCall || !this.#isFirst) parts.push(uint64(this.#logEpoch().since), Buffer.of(kind))
    return Buffer.concat(parts)
  }
}

function uint64(value: number): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeUIntLE(value, 0, 6)
  return bytes
}
