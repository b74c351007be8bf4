/**
 * Key strings: what one gives away so that another may join a drive.
 * docs/internals/formats.md, "Key strings".
 *
 *   dfs1- z-base-32( version 4 bits | kind 4 bits, epoch u16 LE, secrets, [ticket,] checksum )
 *
 * The checksum is BLAKE2b of all before it, 5 to 9 bytes so that the whole is a
 * multiple of 5 bytes: no padding bits.
 */
import sodium from 'sodium-native'
import { fail } from '../errors.js'
import { MAX_KEY_TEXT_CHARS } from '../limits.js'
import { isMisread, NOT_UTF8 } from '../util/text.js'
import { EPOCH_ID_BYTES } from './epochs.js'
import { bareKey, keysIn, withoutInvisible } from './key-text.js'
import { ALPHABET, decodeZ32, encodeZ32 } from './zbase32.js'

export type KeyKind = 'full' | 'read-only' | 'storage'

/** What a key string of each kind holds; every secret is 32 bytes. */
export interface KeySecrets {
  full: { root: Buffer }
  'read-only': { driveId: Buffer; readSecret: Buffer }
  storage: { driveId: Buffer; storageSecret: Buffer }
}

/** The addition to a key that was issued after a removal, when the drive's secrets alone no longer admit a device. */
export interface Ticket {
  /** The id of an epoch. A membership that does not lead to its secret was forged by a device that was removed earlier. */
  anchor: Buffer
  /** The seed of the key's own key pair. Zeros in an invitation, where the device itself has been made a member. */
  seed: Buffer
}

export const TICKET_SEED_BYTES = 16

export type Capability = { epoch: number; ticket?: Ticket } & (
  | ({ kind: 'full' } & KeySecrets['full'])
  | ({ kind: 'read-only' } & KeySecrets['read-only'])
  | ({ kind: 'storage' } & KeySecrets['storage']))

const PREFIX = 'dfs1-'
const VERSION = 1
const HEADER_BYTES = 3
/** Characters after the prefix: 64 for a full key and 120 for the others, or 104 and 160 with a ticket. */
const LENGTHS = [64, 104, 120, 160]
const TICKET_BYTES = EPOCH_ID_BYTES + TICKET_SEED_BYTES
/** The length of the checksum, by the length of the whole key in bytes. */
const CHECKSUM_BYTES: Record<number, number> = { 40: 5, 65: 6, 75: 8, 100: 9 }
/** A mail with a key in it. */
const MAX_TEXT_CHARS = 64 * 1024
const KINDS: KeyKind[] = ['full', 'read-only', 'storage']
const CHECK_CONTEXT = Buffer.from('dfs key string 1')

/**
 * The string of a key. `epoch`: 0..65535; 1 with a ticket.
 * KEY_INVALID if a secret is not 32 bytes.
 */
export function formatKey<K extends KeyKind>(kind: K, secrets: KeySecrets[K], epoch = 0, ticket?: Ticket): string {
  const parts = secretsOf(kind, secrets)
  if (parts.some((s) => s.length !== 32)) throw fail('KEY_INVALID', 'each secret in a key must be 32 bytes long')
  if (!Number.isInteger(epoch) || epoch < 0 || epoch > 0xffff) throw fail('KEY_INVALID', `the key epoch ${epoch} is out of range`)
  const body = Buffer.concat([Buffer.from([(VERSION << 4) | KINDS.indexOf(kind), epoch & 0xff, epoch >> 8]), ...parts, ...(ticket ? [ticket.anchor, ticket.seed] : [])])
  return PREFIX + encodeZ32(Buffer.concat([body, checksum(body)]))
}

/**
 * Reads a key string, also from within a text (key-text.ts). Upper or lower case, spaces and dashes do not matter.
 * KEY_INVALID says what is wrong, without repeating the key.
 */
export function parseKey(text: string): Capability {
  if (text.length > MAX_TEXT_CHARS) throw fail('KEY_INVALID', 'the text is too long to be a key')
  const visible = withoutInvisible(text)
  const found = keysIn(visible, LENGTHS, hasChecksum)
  if (found.length > 1) throw fail('KEY_INVALID', `the text contains ${found.length} different keys; enter only one`)
  if (found.length === 0 && isMisread(bareKey(visible).split('\n', 1)[0]!)) throw fail('KEY_INVALID', `the key ${NOT_UTF8}`)
  if (found.length === 0 && text.length > MAX_KEY_TEXT_CHARS) throw fail('KEY_INVALID', 'the text is too long to be a key, and contains no complete key')
  return parseCharacters(charactersOf(found[0] ?? bareKey(visible)))
}

/** What follows `dfs1`, in lower case. */
function charactersOf(text: string): string {
  const plain = text.toLowerCase().replace(/[\s\p{Pd}\u2212]/gu, '')
  const match = /^dfs([0-9])(.*)$/.exec(plain)
  if (!match) throw fail('KEY_INVALID', `this is not a valid key: keys start with ${PREFIX}`)
  if (match[1] !== '1') throw fail('KEY_INVALID', `this key starts with dfs${match[1]}- instead of ${PREFIX}; check for a typo, or upgrade dfs if a newer version created the key`)
  const chars = match[2]!
  const stranger = [...chars].find((c) => !ALPHABET.includes(c))
  if (stranger !== undefined) throw fail('KEY_INVALID', `the key contains the invalid character '${stranger}'${hint(stranger)}`)
  if (!LENGTHS.includes(chars.length)) {
    throw fail('KEY_INVALID', `the key has ${chars.length} characters after ${PREFIX} instead of 64 or 120, or 104 or 160 if it was issued after a removal; copy it again`)
  }
  return chars
}

function hasChecksum(chars: string): boolean {
  try {
    sodium.sodium_memzero(checkedBytes(chars))
    return true
  } catch {
    return false
  }
}

/** All that a key string holds, with its checksum. KEY_INVALID if that is another. */
function checkedBytes(chars: string): Buffer {
  const bytes = decodeZ32(chars)
  const body = bodyOf(bytes)
  if (!checksum(body).equals(bytes.subarray(body.length))) {
    throw fail('KEY_INVALID', 'the key contains a typo (its checksum does not match); copy it again')
  }
  return bytes
}

function bodyOf(bytes: Buffer): Buffer { return bytes.subarray(0, bytes.length - CHECKSUM_BYTES[bytes.length]!) }

function parseCharacters(chars: string): Capability {
  const bytes = checkedBytes(chars)
  const body = bodyOf(bytes)
  const version = body[0]! >> 4
  const kind = KINDS[body[0]! & 15]
  if (version !== VERSION || kind === undefined) throw fail('KEY_INVALID', 'the key was created by a newer version of dfs; upgrade dfs')
  const end = HEADER_BYTES + (kind === 'full' ? 32 : 64)
  if (body.length !== end && body.length !== end + TICKET_BYTES) throw fail('KEY_INVALID', `the key has the wrong length for a ${kind} key`)
  const first = own(body.subarray(HEADER_BYTES, HEADER_BYTES + 32))
  const second = own(body.subarray(HEADER_BYTES + 32, end))
  const ticket = { anchor: own(body.subarray(end, end + EPOCH_ID_BYTES)), seed: own(body.subarray(end + EPOCH_ID_BYTES)) }
  const issue = { epoch: body.readUInt16LE(1), ...(body.length > end && { ticket }) }
  sodium.sodium_memzero(bytes)
  if (kind === 'full') return { kind, ...issue, root: first }
  if (kind === 'read-only') return { kind, ...issue, driveId: first, readSecret: second }
  return { kind, ...issue, driveId: first, storageSecret: second }
}

function secretsOf<K extends KeyKind>(kind: K, secrets: KeySecrets[K]): Buffer[] {
  const all = secrets as Partial<KeySecrets['full'] & KeySecrets['read-only'] & KeySecrets['storage']>
  const list = kind === 'full' ? [all.root] : kind === 'read-only' ? [all.driveId, all.readSecret] : [all.driveId, all.storageSecret]
  if (list.some((s) => s === undefined)) throw fail('KEY_INVALID', `the ${kind} key is missing one of its secrets`)
  return list as Buffer[]
}

function checksum(body: Buffer): Buffer {
  const sum = Buffer.alloc(32)
  sodium.crypto_generichash(sum, body, CHECK_CONTEXT)
  return sum.subarray(0, 5 + (5 - body.length % 5) % 5)
}

function hint(char: string): string {
  const meant = { '0': 'o', l: '1', '2': 'z', v: 'u' }[char]
  return meant ? ` (did you mean '${meant}'?)` : ''
}

/** A copy with memory of its own: slices of Node's shared pool would leave secrets among other buffers. */
function own(bytes: Uint8Array): Buffer {
  const copy = Buffer.alloc(bytes.length)
  copy.set(bytes)
  return copy
}
