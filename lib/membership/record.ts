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
  /** Other members whose secret keys this one has. Only its first listing has them. */
  knows: Buffer[]
}

/** A removal that a device has repeated by itself marks the members that the user did not see: each names its own key. */
export function isUnconfirmed({ key, knows }: Member): boolean {
  return knows.some((known) => known.equals(key))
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
  version: 1 | 2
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
  /** In hex: `fieldsHash`, or in version 1 the hash of `bytes`. */
  id: string
  /** The hash of everything but the signatures, in hex. */
  fieldsHash: string
  /** What each box must contain after the secret. Empty in version 1. */
  binding: Buffer
  /** Above 0 for a checkpoint, which takes the place of the records of lower generations. */
  generation: number
  bytes: Buffer
}

/** From the weakest to the strongest. */
export const ROLES: readonly KeyKind[] = ['storage', 'read-only', 'full']

const BINDING_BYTES = 16
const CONTEXT = Buffer.from('dfs membership record 1\0')
const KINDS: readonly MemberKind[] = ['certified', 'added', 'key']
export const NO_BYTES: Buffer = Buffer.alloc(0)
const SIGNATURE_BYTES = 64
const MAX_SEALED_SECRET_BYTES = 96
const GENERATION_PREFIX = Buffer.from('dfs membership checkpoint\0')
const GENERATION_BYTES = 6

/** A checkpoint states its generation in the place of the first removed key. */
export function generationMark(generation: number): Buffer {
  const mark = Buffer.concat([GENERATION_PREFIX], GENERATION_PREFIX.length + GENERATION_BYTES)
  mark.writeUIntBE(Math.min(generation, 256 ** GENERATION_BYTES - 1), GENERATION_PREFIX.length, GENERATION_BYTES)
  return mark
}

export function isGenerationMark(key: Buffer): boolean {
  return key.subarray(0, GENERATION_PREFIX.length).equals(GENERATION_PREFIX)
}

function generationOf({ version, parents, removed: [first] }: RecordBody): number {
  const isCheckpoint = version === 2 && parents.length === 0 && first && isGenerationMark(first.key)
  return isCheckpoint ? first.key.readUIntBE(GENERATION_PREFIX.length, GENERATION_BYTES) : 0
}

/** The author's signature says who wrote the record. The authority's proves that the author had a full key. */
export function signRecord(
  body: RecordBody,
  authorSecretKey: Buffer,
  authoritySecretKey: Buffer,
  boxFor: (grant: Grant, binding: Buffer) => Buffer = ({ box }) => box,
): MembershipRecord {
  const isBound = body.version === 2
  const w = new Writer()
  const list = <T>(items: readonly T[], write: (item: T) => void): void => {
    w.uint(items.length)
    items.forEach(write)
  }
  w.byte(isBound ? 2 : 1)
  list(body.parents, (parent) => w.fixed(parent))
  w.fixed(body.author)
  w.uint(body.clockMs)
  w.fixed(body.epoch)
  list(body.grants, (grant) => {
    const { key, role, kind, name, knows } = grant
    w.fixed(key)
    w.byte(ROLES.indexOf(role))
    w.byte(KINDS.indexOf(kind))
    w.bytes(nameBytes(name))
    list(knows, (known) => w.fixed(known))
    if (!isBound) w.bytes(boxFor(grant, NO_BYTES))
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
  const head = w.take()
  const [binding, boxes] = [bindingOf(head), new Writer()]
  if (isBound) for (const grant of body.grants) boxes.bytes(boxFor(grant, binding))
  const fields = Buffer.concat([head, boxes.take()])
  // The second half of an Ed25519 secret key is the public key, here the drive's id.
  const message = Buffer.concat([CONTEXT, authoritySecretKey.subarray(32), fields])
  const signatures = [authorSecretKey, authoritySecretKey].map((secretKey) => {
    const signature = Buffer.alloc(SIGNATURE_BYTES)
    sodium.crypto_sign_detached(signature, message, secretKey)
    return signature
  })
  return parseRecord(Buffer.concat([fields, ...signatures])) ?? malformed()
}

export function recordId(bytes: Buffer): string {
  return blake3(bytes[0] === 1 ? bytes : fieldsIn(bytes)).toString('hex')
}

/** Returns undefined unless the bytes are a well-formed record of this drive with both signatures. */
export function readRecord(bytes: Buffer, driveId: Buffer): MembershipRecord | undefined {
  const record = parseRecord(bytes)
  return record && isSigned(record, driveId) ? record : undefined
}

/** Like `readRecord`, but does not verify the signatures. */
export function parseRecord(bytes: Buffer): MembershipRecord | undefined {
  try {
    const fields = fieldsIn(bytes)
    return { ...readBody(fields), id: recordId(bytes), fieldsHash: blake3(fields).toString('hex'), bytes }
  } catch (error) {
    if (isDfsError(error)) return undefined
    throw error
  }
}

export function isSigned({ bytes, author }: MembershipRecord, driveId: Buffer): boolean {
  const message = Buffer.concat([CONTEXT, driveId, fieldsIn(bytes)])
  return (
    sodium.crypto_sign_verify_detached(bytes.subarray(-SIGNATURE_BYTES), message, driveId) &&
    sodium.crypto_sign_verify_detached(bytes.subarray(-2 * SIGNATURE_BYTES, -SIGNATURE_BYTES), message, author)
  )
}

function fieldsIn(bytes: Buffer): Buffer {
  return bytes.subarray(0, -2 * SIGNATURE_BYTES)
}

function bindingOf(head: Buffer): Buffer {
  return blake3(head).subarray(0, BINDING_BYTES)
}

function readBody(fields: Buffer): RecordBody & { binding: Buffer; generation: number } {
  const r = new Reader(fields)
  const list = <T>(read: () => T): T[] => Array.from({ length: r.count(r.left) }, read)
  const oneOf = <T>(values: readonly T[]): T => values[r.byte()] ?? malformed()
  const name = (): string => r.bytes(MAX_DEVICE_NAME_BYTES).toString()
  const secret = (): Buffer => r.bytes(MAX_SEALED_SECRET_BYTES)
  const version = r.byte()
  if (version !== 1 && version !== 2) malformed()
  const body: RecordBody = {
    version,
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
      box: version === 1 ? secret() : NO_BYTES,
    })),
    removed: list(() => ({ key: r.fixed(32), name: name() })),
    carried: list(() => ({ id: r.fixed(EPOCH_ID_BYTES), storageSecret: secret(), readSecret: secret() })),
    ends: list(() => ({ incarnation: r.fixed(16), seq: r.uint(), hash: r.fixed(32) })),
  }
  const binding = version === 1 ? NO_BYTES : bindingOf(fields.subarray(0, fields.length - r.left))
  if (version === 2) for (const grant of body.grants) grant.box = secret()
  return r.left === 0 ? { ...body, binding, generation: generationOf(body) } : malformed()
}

/** Replacement characters can make a name longer than it was in its certificate. */
function nameBytes(name: string): Buffer {
  return Buffer.from(name).subarray(0, MAX_DEVICE_NAME_BYTES)
}

function malformed(): never {
  throw fail('EIO', 'malformed membership record')
}
