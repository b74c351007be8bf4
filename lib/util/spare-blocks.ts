/**
 * A pool of buffers for uploads, downloads and the control socket. Allocating each block would cost a third of the throughput in page
 * faults and garbage collection.
 */

export const MAX_BLOCK_BYTES = 1 << 20
/** Limits the total size of the unused blocks in the pool. */
const MAX_SPARE_BYTES = 32 << 20

/** Unused blocks, by size. */
const spare = new Map<number, Buffer[]>()
let spareBytes = 0
/** The memory of all blocks, whether they are in use or not. */
const known = new WeakSet<ArrayBufferLike>()

/** Callers should use only a few distinct sizes. */
export function takeBlock(size: number): Buffer {
  const reused = spare.get(size)?.pop()
  if (reused) spareBytes -= size
  const block = reused ?? Buffer.allocUnsafeSlow(size)
  known.add(block.buffer)
  return block
}

/** The whole block that contains `part`, or undefined if `part` is in any other memory. */
export function blockOf(part: Buffer): Buffer | undefined {
  return known.has(part.buffer) ? Buffer.from(part.buffer) : undefined
}

/** Returns a block to the pool. It must be a whole block that is no longer in use. */
export function giveBlock(block: Buffer): void {
  if (spareBytes + block.length > MAX_SPARE_BYTES) return
  spareBytes += block.length
  const same = spare.get(block.length)
  if (same) same.push(block)
  else spare.set(block.length, [block])
}
