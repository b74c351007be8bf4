/** The format of membership records (docs/internals/formats.md, "Membership record"). */
import sodium from 'sodium-native'
import { fail, isDfsError } from '../errors.js'
import type { KeyKind } from '../keys/capability.js'
import { EPOCH_ID_BYTES } from '../keys/epochs.js'
import { MAX_DEVICE_NAME_BYTES } from '../limits.js'
import { blake3 } from '../util/blake3.js'
import { Reader, Writer } from '../util/codec.js'

/**
 * 'certified': a device that was enrolled with the drive's original full key. 'added': a device that a record has
 * enrolled. 'key': a key string, with which anybody can join.
 */
export type MemberKind = 'certified' | 'added' | 'key'

export interface Member {
  /** The Ed25519 public key. */
  key: Buffer
  role: KeyKind
  kind: MemberKind
  name: string
  /** Other members whose secret keys this one has. They are removed with it. */
  knows: Buffer[]
}

export interface Grant extends Member {
  /** The epoch's read secret, or for the role 'storage' its storage secret, in a sealed box for `key`. */
  box: Buffer
}

/** The secrets of another epoch, sealed under the keys of the record's epoch. */
export interface CarriedEpoch {
  id: Buffer
  storageSecret: Buffer
  readSecret: Buffer
}

/** How much of a log the author of a removal had applied. */
export interface LogEnd {
  incarnation: Buffer
  seq: number
  /** The hash of entry `seq`. */
  hash: Buffer
}

export interface RecordBody {
  /** The latest records that counted for the author. */
  parents: Buffer[]
  author: Buffer
  clockMs: number
  epoch: Buffer
  grants: Grant[]
  removed: Pick<Member, 'key' | 'name'>[]
  carried: CarriedEpoch[]
  ends: LogEnd[]
}

export interface MembershipRecord extends RecordBody {
  /** The hash of `bytes`, in hex. */
  id: string
  bytes: Buffer
}

/** From the weakest to the strongest. */
export const ROLES: readonly KeyKind[] = ['storage', 'read-only', 'full']

const VERSION = 1
const CONTEXT = Buffer.from('dfs membership record 1\0')
const KINDS: readonly MemberKind[] = ['certified', 'added', 'key']
const SIGNATURE_BYTES = 64
const MAX_SEALED_SECRET_BYTES = 80

/** The author's signature says who wrote the record. The authority's proves that the author had a full key. */
export function signRecord(body: RecordBody, authorSecretKey: Buffer, authoritySecretKey: Buffer): MembershipRecord {
  const w = new Writer()
  const list = <T>(items: readonly T[], write: (item: T) => void): void => {
    w.uint(items.length)
    items.forEach(write)
  }
  w.byte(VERSION)
  list(body.parents, (parent) => w.fixed(parent))
  w.fixed(body.author)
  w.uint(body.clockMs)
  w.fixed(body.epoch)
  list(body.grants, ({ key, role, kind, name, knows, box }) => {
    w.fixed(key)
    w.byte(ROLES.indexOf(role))
    w.byte(KINDS.indexOf(kind))
    w.bytes(nameBytes(name))
    list(knows, (known) => w.fixed(known))
    w.bytes(box)
  })
  list(body.removed, ({ key, name }) => {
    w.fixed(key)
    w.bytes(nameBytes(name))
  })
  list(body.carried, ({ id, storageSecret, readSecret }) => {
    w.fixed(id)
    w.bytes(storageSecret)
    w.bytes(readSecret)
  })
  list(body.ends, ({ incarnation, seq, hash }) => {
    w.fixed(incarnation)
    w.uint(seq)
    w.fixed(hash)
  })
  const fields = w.take()
  // The second half of an Ed25519 secret key is the public key, here the drive's id.
  const message = Buffer.concat([CONTEXT, authoritySecretKey.subarray(32), fields])
  const signatures = [authorSecretKey, authoritySecretKey].map((secretKey) => {
    const signature = Buffer.alloc(SIGNATURE_BYTES)
    sodium.crypto_sign_detached(signature, message, secretKey)
    return signature
  })
  const bytes = Buffer.concat([fields, ...signatures])
  return { ...body, id: recordId(bytes), bytes }
}

export function recordId(bytes: Buffer): string {
  return blake3(bytes).toString('hex')
}

/** Returns undefined unless the bytes are a well-formed record of this drive with both signatures. */
export function readRecord(bytes: Buffer, driveId: Buffer): MembershipRecord | undefined {
  const end = bytes.length - 2 * SIGNATURE_BYTES
  if (end < 1) return undefined
  const fields = bytes.subarray(0, end)
  const message = Buffer.concat([CONTEXT, driveId, fields])
  if (!sodium.crypto_sign_verify_detached(bytes.subarray(end + SIGNATURE_BYTES), message, driveId)) return undefined
  try {
    const body = readBody(new Reader(fields))
    if (!sodium.crypto_sign_verify_detached(bytes.subarray(end, end + SIGNATURE_BYTES), message, body.author))
      return undefined
    return { ...body, id: recordId(bytes), bytes }
  } catch (error) {
    if (isDfsError(error)) return undefined
    throw error
  }
}

function readBody(r: Reader): RecordBody {
  const list = <T>(read: () => T): T[] => Array.from({ length: r.count(r.left) }, read)
  const oneOf = <T>(values: readonly T[]): T => values[r.byte()] ?? malformed()
  const name = (): string => r.bytes(MAX_DEVICE_NAME_BYTES).toString()
  const secret = (): Buffer => r.bytes(MAX_SEALED_SECRET_BYTES)
  if (r.byte() !== VERSION) malformed()
  const body: RecordBody = {
    parents: list(() => r.fixed(32)),
    author: r.fixed(32),
    clockMs: r.uint(),
    epoch: r.fixed(EPOCH_ID_BYTES),
    grants: list(() => ({
      key: r.fixed(32),
      role: oneOf(ROLES),
      kind: oneOf(KINDS),
      name: name(),
      knows: list(() => r.fixed(32)),
      box: secret(),
    })),
    removed: list(() => ({ key: r.fixed(32), name: name() })),
    carried: list(() => ({ id: r.fixed(EPOCH_ID_BYTES), storageSecret: secret(), readSecret: secret() })),
    ends: list(() => ({ incarnation: r.fixed(16), seq: r.uint(), hash: r.fixed(32) })),
  }
  return r.left === 0 ? body : malformed()
}

/** Replacement characters can make a name longer than it was in its certificate. */
function nameBytes(name: string): Buffer {
  return Buffer.from(name).subarray(0, MAX_DEVICE_NAME_BYTES)
}

function malformed(): never {
  throw fail('EIO', 'malformed membership record')
}
