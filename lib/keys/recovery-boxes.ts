/**
 * Lets a key of the drive open a sealed key file in place of its passphrase. The key that seals the file, the file key,
 * is put in a box for each key string that is a member of the drive, so removing a key also ends its use here. One more
 * box is for the store's first device, with which a daemon adds boxes without knowing the passphrase.
 */
import { isDfsError } from '../errors.js'
import { decodeText } from '../util/text.js'
import { DriveKeys } from './derive.js'
import { openBox, originalKeyPairs, sealBox, ticketKeyPair, type KeyPair } from './key-pairs.js'

/** Boxes in base64, by the public key of their owner in hex. */
export type Boxes = Record<string, string>

const BINDING = Buffer.from('dfs key file 1')

export function areBoxes(value: unknown): value is Boxes {
  if (typeof value !== 'object' || value === null) return false
  return Object.entries(value).every(([owner, box]) => /^[0-9a-f]{64}$/.test(owner) && typeof box === 'string')
}

export function ownersOf(boxes: Boxes = {}): Buffer[] {
  return Object.keys(boxes).map((owner) => Buffer.from(owner, 'hex'))
}

/** One box for each owner. Those in `existing` are reused, so they must hold the same file key. */
export function boxesFor(fileKey: Buffer, owners: readonly Buffer[], existing: Boxes = {}): Boxes {
  const secret = Buffer.alloc(fileKey.length + BINDING.length)
  secret.set(fileKey)
  secret.set(BINDING, fileKey.length)
  const boxes: Boxes = {}
  for (const owner of owners.map((key) => key.toString('hex')).sort())
    boxes[owner] = existing[owner] ?? sealBox(secret, Buffer.from(owner, 'hex')).toString('base64')
  secret.fill(0)
  return boxes
}

/** The file key, if `owner` has a box. The caller wipes it. */
export function fileKeyFor(boxes: Boxes | undefined, owner: KeyPair): Buffer | undefined {
  const box = boxes?.[owner.publicKey.toString('hex')]
  return box === undefined ? undefined : openBox(Buffer.from(box, 'base64'), owner, BINDING)
}

/** False for the file of an earlier release, and for one whose passphrase an earlier release has changed. */
export function hasOwnBox(boxes: Boxes | undefined, device: KeyPair, fileKey: Buffer): boolean {
  const boxed = fileKeyFor(boxes, device)
  const isSame = boxed?.equals(fileKey) ?? false
  boxed?.fill(0)
  return isSame
}

/** The file key, if `given` is a key string that has a box. The caller wipes it. */
export function openWithKey(boxes: Boxes | undefined, given: Buffer): Buffer | 'other-key' | 'no-key' {
  const keys = keyIn(given)
  if (!keys) return 'no-key'
  for (const pair of [ticketKeyPair(keys.ticket), ...originalKeyPairs(keys)]) {
    const fileKey = pair && fileKeyFor(boxes, pair)
    if (fileKey) return fileKey
  }
  return 'other-key'
}

function keyIn(given: Buffer): DriveKeys | undefined {
  // Decoding leaves a string that cannot be wiped, so spare the passphrases that are too short for a key.
  if (given.length < 68) return undefined
  try {
    return DriveKeys.fromCapability(decodeText(given))
  } catch (error) {
    if (isDfsError(error, 'KEY_INVALID')) return undefined
    throw error
  }
}
