/** Encodes the messages with which devices delegate locks (lib/vfs/locks/delegations.ts). */
import { MAX_HAVE_LOGS } from '../limits.js'
import type { Writer } from '../util/codec.js'
import { CLAIM_MODES } from '../vfs/locks/claims.js'
import { LOCK_ANSWERS, type LockMessage } from '../vfs/locks/delegations.js'
import { DEVICE_BYTES, INCARNATION_BYTES } from './messages.js'
import type { Strict } from './net/strict-reader.js'
import { GLOBAL_ID_BYTES } from '../vfs/locks/file-key.js'

/** The type bytes, which share one number space with all other messages (wire.ts). */
export const LOCK_TYPES = { lockAsk: 36, lockAnswer: 37, lockClaim: 54 } as const

const NAME_KEY_BYTES = 16

/** Writes the message after its type byte. */
export function writeLockMessage(w: Writer, m: LockMessage): void {
  if (m.type === 'lockClaim') {
    w.bytes(m.name)
    w.fixed(m.inode)
    w.byte(CLAIM_MODES.indexOf(m.mode))
    return
  }
  w.uint(m.request)
  if (m.type === 'lockAsk') {
    w.bytes(m.name)
    w.fixed(m.inode)
    w.byte(m.isWrite ? 1 : 0)
    w.byte(m.waits ? 1 : 0)
    return
  }
  const logs = m.logs.slice(-MAX_HAVE_LOGS)
  w.byte(LOCK_ANSWERS.indexOf(m.answer))
  w.uint(logs.length)
  for (const { incarnation, device, seq } of logs) {
    w.fixed(incarnation)
    w.fixed(device)
    w.uint(seq)
  }
}

/** Reads the message after its type byte. Throws EIO if it is malformed. */
export function readLockMessage(type: LockMessage['type'], r: Strict): LockMessage {
  if (type === 'lockClaim') {
    const name = r.string(NAME_KEY_BYTES, GLOBAL_ID_BYTES)
    return { type, name, inode: r.fixed(GLOBAL_ID_BYTES), mode: r.oneOf(CLAIM_MODES) }
  }
  const request = r.atLeast(1)
  if (type === 'lockAsk') {
    const name = r.string(NAME_KEY_BYTES, GLOBAL_ID_BYTES)
    return { type, request, name, inode: r.fixed(GLOBAL_ID_BYTES), isWrite: r.flag(), waits: r.flag() }
  }
  const answer = r.oneOf(LOCK_ANSWERS)
  const logs = r.list(0, MAX_HAVE_LOGS, INCARNATION_BYTES + DEVICE_BYTES + 1, () => {
    return { incarnation: r.fixed(INCARNATION_BYTES), device: r.fixed(DEVICE_BYTES), seq: r.atLeast(1) }
  })
  return { type, request, answer, logs }
}
