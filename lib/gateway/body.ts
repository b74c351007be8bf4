/**
 * The body of an upload. Node makes a buffer for each read of a socket, and V8 collects them late: it goes through the whole heap for every
 * 10 MB that come. So their memory is freed as soon as it is copied, into blocks that are used again.
 */
import { IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import { fail } from '../errors.js'
import { freeNow } from '../util/free-now.js'
import { giveBlock, MAX_BLOCK_BYTES, takeBlock } from './spare-blocks.js'

/** Of a small body. */
export const SMALL_BYTES = 64 << 10
/** Of the first block that is used again; each is twice as large as the one before, up to MAX_BLOCK_BYTES. */
export const FIRST_BLOCK_BYTES = 2 * SMALL_BYTES

/** All of one that is known to be small. */
export function wholeBody(stream: Readable): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    if (stream.destroyed) return reject(fail('EINTR', 'the connection ended before the body'))
    const parts: Buffer[] = []
    stream.on('data', (part: Buffer) => {
      parts.push(part)
    })
    stream.once('end', () => resolve(parts.length === 1 ? parts[0] : Buffer.concat(parts)))
    stream.once('error', reject)
    stream.once('close', () => {
      if (!stream.readableEnded) reject(fail('EINTR', 'the connection ended before the body'))
    })
  })
}

/** As they come. Each is good until the next is asked for. */
export async function* bodyParts(stream: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  // Nobody else has what comes from a socket.
  const isOwn = stream instanceof IncomingMessage
  for await (const part of stream) {
    yield part
    if (isOwn) freeNow(part)
  }
}

/**
 * Larger ones, of parts that are good until the next is asked for. So are these, but for a body of up to SMALL_BYTES, which is one block and stays.
 * Who takes the memory of a block, as a thread does, gives it to `giveBlock` afterwards.
 */
export async function* bodyBlocks(parts: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let size = FIRST_BLOCK_BYTES
  let block: Buffer | undefined
  let filled = 0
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
      size = Math.min(2 * size, MAX_BLOCK_BYTES)
    }
  }
  if (!block) return
  const last = block.subarray(0, filled)
  yield size === FIRST_BLOCK_BYTES && filled <= SMALL_BYTES ? Buffer.from(last) : last
  if (!isTaken(block)) giveBlock(block)
}

function isTaken(block: Buffer): boolean {
  return block.length === 0
}
