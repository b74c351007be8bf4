/** Files whose content is derived from their number. */
import { createCipheriv } from 'node:crypto'

export const FILE_BYTES = 300_000

export function contentOf(number: number): Buffer {
  const iv = Buffer.alloc(16)
  iv.writeUInt32LE(number)
  return createCipheriv('aes-128-ctr', Buffer.alloc(16, 7), iv).update(Buffer.alloc(FILE_BYTES))
}
