/**
 * Reads the body of an upload. Node allocates a buffer for each socket read, and V8 collects these late, with a full
 * heap scan for every 10 MB received. So the data is copied into reusable blocks, and each buffer is freed at once.
 */
import { IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import { fail } from '../errors.js'
import { freeNow } from '../util/free-now.js'
import { Reservation } from './body-memory.js'
import { giveBlock, MAX_BLOCK_BYTES, takeBlock } from '../util/spare-blocks.js'

/** The largest body that counts as small. */
export const SMALL_BYTES = 64 << 10
/** Size of the first reusable block. Further blocks double up to MAX_BLOCK_BYTES, while there is plenty of memory. */
const FIRST_BLOCK_BYTES = 2 * SMALL_BYTES

/** Reads all of a body that is known to be small. */
export function wholeBody(stream: Readable): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    if (stream.destroyed) return reject(fail('EINTR', 'the connection was closed before the request body was complete'))
    const parts: Buffer[] = []
    stream.on('data', (part: Buffer) => {
      parts.push(part)
    })
    stream.once('end', () => resolve(parts.length === 1 ? parts[0] : Buffer.concat(parts)))
    stream.once('error', reject)
    stream.once('close', () => {
      if (!stream.readableEnded) reject(fail('EINTR', 'the connection was closed before the request body was complete'))
    })
  })
}

/** Yields the parts as they arrive. Each is valid until the next is requested. */
export async function* bodyParts(stream: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  // Buffers from a socket have no other owner, so they can be freed.
  const isOwn = stream instanceof IncomingMessage
  for await (const part of stream) {
    yield part
    if (isOwn) freeNow(part)
  }
}

/**
 * Collects parts into larger blocks. Like a part, a block is valid only until the next is requested, except that a body
 * of up to SMALL_BYTES is a single block that stays valid. A consumer that takes over a block's memory, as a thread
 * does, must pass it to `giveBlock` afterwards.
 */
export async function* bodyBlocks(parts: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let size = FIRST_BLOCK_BYTES
  let block: Buffer | undefined
  let filled = 0
  const reservation = new Reservation()
  try {
    for await (const part of parts) {
      for (let at = 0; at < part.length;) {
        block ??= takeBlock(size)
        const copied = part.copy(block, filled, at)
        at += copied
        filled += copied
        if (filled < size) continue
        yield block
        if (!isTaken(block)) giveBlock(block)
        block = undefined
        filled = 0
        if (size < MAX_BLOCK_BYTES && reservation.growTo(2 * size - FIRST_BLOCK_BYTES, 'speed')) size *= 2
      }
    }
    if (!block) return
    const last = block.subarray(0, filled)
    yield size === FIRST_BLOCK_BYTES && filled <= SMALL_BYTES ? Buffer.from(last) : last
    if (!isTaken(block)) giveBlock(block)
  } finally {
    reservation.release()
  }
}

function isTaken(block: Buffer): boolean {
  return block.length === 0
}
