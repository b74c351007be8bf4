/** The size of the file contents on this device. */
import type { Status } from './types.js'

/** Small contents are stored in the index, which `usedBytes` does not count. */
export function storedBytes({ cache, chunks }: Status): number {
  return cache.usedBytes + chunks.inlineBytes
}
