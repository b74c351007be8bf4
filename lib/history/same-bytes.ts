/** Compares a file with a former version of it. */
import { turn } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { ContentThen } from '../tree/past.js'
import type { Extent } from '../tree/rows.js'

/**
 * Repacking gives a file other chunks, and leaves its time alone. If the times are equal, the ranges with different
 * chunks are therefore read. They count as different if they cannot be read.
 */
export async function haveSameBytes(
  reader: Pick<ReadEngine, 'readThen'>,
  a: ContentThen,
  b: ContentThen,
): Promise<boolean> {
  if (a.size !== b.size) return false
  const differing = [...without(a.extents, b.extents), ...without(b.extents, a.extents)]
  if (a.mtime.sec !== b.mtime.sec || a.mtime.nsec !== b.mtime.nsec) return differing.length === 0
  let comparedTo = 0
  try {
    for (const { off, len } of differing.sort((x, y) => x.off - y.off || y.len - x.len)) {
      if (off + len <= comparedTo) continue
      const read = async (content: ContentThen): Promise<Buffer> =>
        Buffer.concat(await reader.readThen(content, off, len))
      if (!(await read(a)).equals(await read(b))) return false
      comparedTo = off + len
      await turn()
    }
  } catch (error) {
    if (isDfsError(error, 'EIO')) return false
    throw error
  }
  return true
}

function without(extents: readonly Extent[], others: readonly Extent[]): Extent[] {
  const byOffset = new Map(others.map((other) => [other.off, other]))
  return extents.filter(({ off, len, chunk, coff }) => {
    const other = byOffset.get(off)
    return other?.len !== len || other.chunk !== chunk || other.coff !== coff
  })
}
