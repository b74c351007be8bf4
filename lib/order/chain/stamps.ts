/**
 * Stamps let you prove a file's content to an outsider. A stamp is a salted hash of the content, made by the device
 * that wrote it. A block contains the root of a Merkle tree over the stamps of the entries that it places. A proof is
 * the path from one stamp to that root.
 */
import blake from '@napi-rs/blake-hash'
import { NO_STAMPS } from './block.js'

const LEAF = Buffer.from('dfs stamp 1\0')
const NODE = Buffer.from('dfs stamps 1\0')

export interface Stamped {
  salt: Buffer
  device: Buffer
  size: number
  /** BLAKE3 of the content. */
  hash: Buffer
}

export function stampOf({ salt, device, size, hash }: Stamped): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(BigInt(size))
  return blake.blake3(Buffer.concat([LEAF, salt, device, bytes, hash]))
}

function join(left: Buffer, right: Buffer): Buffer {
  return blake.blake3(Buffer.concat([NODE, left, right]))
}

/** Computes the next level of the tree. With an odd number of nodes, the last one moves up unchanged. */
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

/** One step of a Merkle path: the sibling's hash, and whether the sibling is on the left. */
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
