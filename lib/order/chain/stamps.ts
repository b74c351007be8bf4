/**
 * Stamps: what an outsider can be shown of a file. A stamp is a salted hash of a file's content, made by the device
 * that wrote it. A block has the root of a hash tree over the stamps of all that it places; a proof is the way from one
 * of them to that root.
 */
import blake from '@napi-rs/blake-hash'
import { NO_STAMPS } from './block.js'

const LEAF = Buffer.from('dfs stamp 1\0')
const NODE = Buffer.from('dfs stamps 1\0')

export interface Stamped {
  salt: Buffer
  device: Buffer
  size: number
  /** BLAKE3 of the content. */ hash: Buffer
}

export function stampOf({ salt, device, size, hash }: Stamped): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(BigInt(size))
  return blake.blake3(Buffer.concat([LEAF, salt, device, bytes, hash]))
}

function join(left: Buffer, right: Buffer): Buffer {
  return blake.blake3(Buffer.concat([NODE, left, right]))
}

/** Of the last one, if their number is odd, it goes up as it is. */
function above(level: readonly Buffer[]): Buffer[] {
  const out: Buffer[] = []
  for (let i = 0; i < level.length; i += 2) out.push(i + 1 < level.length ? join(level[i], level[i + 1]) : level[i])
  return out
}

export function rootOf(stamps: readonly Buffer[]): Buffer {
  if (stamps.length === 0) return NO_STAMPS
  let level = stamps
  while (level.length > 1) level = above(level)
  return level[0]
}

/** A step of the way up: the neighbour, and whether it stands to the left. */
export interface Step {
  hash: Buffer
  isLeft: boolean
}

export function wayFrom(stamps: readonly Buffer[], index: number): Step[] {
  const way: Step[] = []
  for (let level = stamps; level.length > 1; level = above(level), index >>= 1) {
    const beside = level[index ^ 1]
    if (beside) way.push({ hash: beside, isLeft: index % 2 === 1 })
  }
  return way
}

export function climb(stamp: Buffer, way: readonly Step[]): Buffer {
  return way.reduce((at, { hash, isLeft }) => (isLeft ? join(hash, at) : join(at, hash)), stamp)
}
