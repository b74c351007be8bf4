/**
 * Identifies reapplied appends. A device that resyncs its metadata from others (lib/join/resync.ts) repeats the appends
 * that only its former index had. A copy of the device may do the same, and the original entry may still reach the
 * others. All three have the same origin, and merging applies only the first.
 */
import blake from '@napi-rs/blake-hash'
import { INO_HIGH, type Op } from './ops.js'

/**
 * Returns the origin of op `id` of an incarnation, or undefined unless the op appends data. The origin includes the
 * content, because two copies of a device assign the same number to different ops.
 */
export function originOf(op: Op | undefined, id: number, incarnation: Buffer): number | undefined {
  if (op?.type !== 'content' || !op.appends || !op.chunks[0]) return undefined
  if (op.again) return op.again
  const counter = Buffer.alloc(8)
  counter.writeBigUInt64LE(BigInt(id % INO_HIGH))
  return blake.blake3(Buffer.concat([incarnation, counter, op.chunks[0].h])).readUIntLE(0, 6)
}
