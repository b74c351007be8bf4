/**
 * The epoch that seals the calls and the entries of the shared log. It is part of the log's state, and not the latest
 * epoch that a device has heard of, so all devices agree on it at every place. A key change (key-changes.ts) switches it.
 *
 * Invariant: every call and every entry, including a key change, is sealed in the epoch that the log had before it.
 */
import { fromMs } from '../../clock.js'
import type { Epoch, Epochs } from '../../keys/epochs.js'
import type { Op, XattrOp } from '../../log/ops.js'
import { ROOT_INO } from '../../tree/inode.js'
import type { Tree } from '../../tree/tree.js'

/** An extended attribute of the root directory: "ID PLACE". */
const EPOCH_XATTR = Buffer.from('dfs.epoch')

export interface LogEpoch {
  /** Undefined for the first epoch. */
  readonly id: Buffer | undefined
  /** The place of the key change, or 0 before the first one. */
  readonly since: number
}

const FIRST: LogEpoch = { id: undefined, since: 0 }

export function logEpochIn(tree: Tree): LogEpoch {
  const root = tree.get(ROOT_INO)
  return parse(root && tree.getXattr(root, EPOCH_XATTR))
}

/** The only op of a key change. */
export function keyChangeOp(id: Buffer, place: number, clockMs: number): XattrOp {
  const value = Buffer.from(`${id.toString('hex')} ${place}`)
  return { type: 'xattr', ino: ROOT_INO, name: EPOCH_XATTR, value, ctime: fromMs(clockMs) }
}

export function isKeyChange(op: Op): op is XattrOp {
  return op.type === 'xattr' && op.ino === ROOT_INO && op.name.equals(EPOCH_XATTR)
}

/** Undefined if this device does not have the secret. */
export function heldEpoch(epochs: Epochs, { id }: Pick<LogEpoch, 'id'>): Epoch | undefined {
  return id ? epochs.find(id, 0) : epochs.first
}

/**
 * Returns a check for the consecutive entries that follow `start`. A removed device can sign entries, but cannot seal
 * them in the log's epoch. A key change passes only if this device has the new secret.
 */
export function epochCheck(epochs: Epochs, start: LogEpoch): (sealed: Buffer, ops: Op[]) => boolean {
  let expected = heldEpoch(epochs, start)
  return (sealed, ops) => {
    if ((epochs.find(sealed, 0) ?? epochs.first) !== expected) return false
    for (const op of ops) if (isKeyChange(op)) expected = heldEpoch(epochs, parse(op.value))
    return expected !== undefined
  }
}

function parse(value: Buffer | null | undefined): LogEpoch {
  const [, id, since] = /^([0-9a-f]{16}) (\d{1,14})$/.exec(String(value)) ?? []
  return id ? { id: Buffer.from(id, 'hex'), since: Number(since) } : FIRST
}
