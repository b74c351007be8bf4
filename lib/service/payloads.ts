/** Reads files into pooled buffers for the control socket. Otherwise, a third of a download goes to garbage collection. */
import type { FileHandle } from '../api.js'
import { MAX_PAYLOAD_BYTES } from '../client/protocol.js'
import { blockOf, giveBlock, takeBlock } from '../util/spare-blocks.js'

export async function readPayload(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  if (length < MAX_PAYLOAD_BYTES || !file.readInto) return file.read(offset, Math.min(length, MAX_PAYLOAD_BYTES))
  const block = takeBlock(MAX_PAYLOAD_BYTES)
  return block.subarray(0, await file.readInto(offset, block))
}

/** Call it once the kernel has taken a payload. It ignores those that are not from `readPayload`. */
export function releasePayload(payload: Buffer): void {
  const block = blockOf(payload)
  if (block) giveBlock(block)
}
