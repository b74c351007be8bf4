import type { DriveKeys } from '../keys/derive.js'
import type { Membership } from '../membership/membership.js'
import type { Circle } from './net/link.js'

/** Undefined while the original full key is valid, because any device that has it may join then. */
export function circleOf({ standing }: Membership, { epochs: { current } }: DriveKeys): Circle | undefined {
  if (standing.isOpen) return undefined
  const keysOf = (isKey: boolean): string[] =>
    standing.members.filter(({ kind }) => (kind === 'key') === isKey).map(({ key }) => key.toString('hex'))
  return {
    devices: keysOf(false),
    keys: keysOf(true),
    topic: Uint8Array.from(current.key('topic')),
    proofKey: Uint8Array.from(current.key('proof')),
  }
}
