/** Random files that cannot be compressed or deduplicated. */
import { randomFillSync } from 'node:crypto'
import { closeSync, openSync, writeSync } from 'node:fs'

const block = Buffer.allocUnsafe(4 << 20)

export function randomFile(path: string, bytes: number): void {
  const file = openSync(path, 'w')
  try {
    for (let left = bytes; left > 0; left -= block.length)
      writeSync(file, randomFillSync(block.subarray(0, Math.min(left, block.length))))
  } finally {
    closeSync(file)
  }
}
