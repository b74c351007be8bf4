/**
 * The messages of an invitation (docs/internals/protocol.md, "Invitations"). Each is a JSON object with a `type`, and
 * bytes are written in hex.
 *
 *   joiner                  inviter
 *   start          ->                  counts as a guess
 *                  <-       answer
 *   proof          ->                  the guess was right, and no longer counts
 *   request        ->                  uses the invitation up
 *                  <-       grant
 *   done           ->
 *
 * The inviter may send `refusal` in place of either of its messages.
 */
import type { InvitedRole } from '../api/invitations.js'
import { MAX_DEVICE_NAME_BYTES, MAX_TOLD_ADDRESSES } from '../limits.js'
import { MAX_TAG_BYTES } from '../membership/isolation.js'
import { PROTOCOL } from '../protocol.js'
import { POINT_BYTES, TAG_BYTES } from './cpace.js'

const SIDES = ['inviter', 'joiner'] as const
export type Side = (typeof SIDES)[number]

const ROLES: readonly InvitedRole[] = ['full', 'read-only', 'storage']
const REASONS = ['used', 'expired', 'guessed', 'canceled', 'busy', 'failed'] as const
export type Reason = (typeof REASONS)[number]

const KEY_BYTES = 32
/** The longest message is a grant, whose key is short. */
const MAX_BYTES = 64 * 1024

export type Message =
  | { type: 'start'; point: string }
  | { type: 'answer'; point: string; role: InvitedRole; tag: string }
  | { type: 'proof'; tag: string }
  | { type: 'request'; device: string; name: string }
  /** `device` is the inviter's public key. It listens on `port` at each of `hosts`. `isolation` is its Isolation.tag. */
  | { type: 'grant'; key: string; device: string; port: number; hosts: string[]; isolation?: string }
  | { type: 'done' }
  | { type: 'refusal'; reason: Reason }

export type MessageOf<Type> = Extract<Message, { type: Type }>

type Check = (value: unknown) => boolean
const isText = (value: unknown): value is string => typeof value === 'string'
const isHex =
  (bytes: number): Check =>
  (value) =>
    isText(value) && value.length === 2 * bytes && /^[0-9a-f]*$/.test(value)
const isOneOf =
  (all: readonly unknown[]): Check =>
  (value) =>
    all.includes(value)
/** Names with a NUL are reserved, as for the quorum. */
const isName: Check = (value) =>
  isText(value) && Buffer.byteLength(value) <= MAX_DEVICE_NAME_BYTES && !value.includes('\0')
const isPort: Check = (value) => typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= 65535
const isTag: Check = (value) => value === undefined || (isText(value) && value.length <= 2 * MAX_TAG_BYTES)
const isHosts: Check = (value) => Array.isArray(value) && value.length <= MAX_TOLD_ADDRESSES && value.every(isText)

const FIELDS: { [Type in Message['type']]: Record<Exclude<keyof MessageOf<Type>, 'type'>, Check> } = {
  start: { point: isHex(POINT_BYTES) },
  answer: { point: isHex(POINT_BYTES), role: isOneOf(ROLES), tag: isHex(TAG_BYTES) },
  proof: { tag: isHex(TAG_BYTES) },
  request: { device: isHex(KEY_BYTES), name: isName },
  grant: { key: isText, device: isHex(KEY_BYTES), port: isPort, hosts: isHosts, isolation: isTag },
  done: {},
  refusal: { reason: isOneOf(REASONS) },
}

export function encodeMessage(message: Message): Buffer {
  return Buffer.from(JSON.stringify(message))
}

/** Returns undefined for an invalid message. Unknown fields are ignored. */
export function decodeMessage(bytes: Buffer): Message | undefined {
  if (bytes.length > MAX_BYTES) return undefined
  let value: Record<string, unknown> | null
  try {
    value = JSON.parse(bytes.toString()) as typeof value
  } catch {
    return undefined
  }
  const [, checks] = Object.entries<Record<string, Check>>(FIELDS).find(([type]) => type === value?.['type']) ?? []
  const isValid = checks && Object.entries(checks).every(([name, check]) => check(value?.[name]))
  return isValid ? (value as Message) : undefined
}

/** Devices that could not sync afterwards must not use up an invitation, so its version is the protocol number. */
export function encodeHello(side: Side): Buffer {
  return Buffer.of(PROTOCOL, SIDES.indexOf(side))
}

export function decodeHello(bytes: Buffer): { version: number | undefined; side: Side | undefined } {
  return { version: bytes.at(0), side: bytes.length < 2 ? undefined : SIDES.at(bytes[1]) }
}

export function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}

export function fromHex(text: string): Buffer {
  return Buffer.from(text, 'hex')
}
