/** Refuses a file that cannot fit in a drive, before the attempt uses up the trash and the history. */
import type { DriveApi, DriveStatus, Path } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import { ContentHasher } from './digest.js'
import { HostFiles } from './host.js'
import { dataBlocksOf, dataRanges } from './sparse.js'

/** For a smaller file, the status of a large drive would take longer than the copy. */
const CHECK_FROM_BYTES = 16 << 20

/** Returns a function that throws ENOSPC for a local file that certainly does not fit. */
export function roomCheck(
  drive: Pick<DriveApi, 'status'>,
  signal: AbortSignal,
): (source: Path, size: number) => Promise<void> {
  let limit = CHECK_FROM_BYTES
  return async (source, size) => {
    if (size <= limit) return
    limit = await drive.status().then(mostBytes, (error: unknown) => {
      // A token may not be allowed to read the status.
      if (!isDfsError(error)) throw error
      return Infinity
    })
    if (size > limit && (await hasMoreData(source, size, limit, signal)))
      throw fail(
        'ENOSPC',
        `${source.toString()}: no space left on the disk for a file of this size; free some space and try again`,
      )
  }
}

/** Everything in the store counts as room, because the file may have the same contents. */
function mostBytes({ backend, placement, cache, disk, chunks, dirtyBytes }: DriveStatus): number {
  if (backend || placement || cache.limitBytes !== null) return Infinity
  return disk.freeBytes + dirtyBytes + disk.segments + chunks.inlineBytes
}

/** Holes, zeros and repeated blocks take no space. */
async function hasMoreData(source: Path, size: number, limit: number, signal: AbortSignal): Promise<boolean> {
  const file = await new HostFiles().open(source)
  const seen = new Set<string>()
  let bytes = 0
  try {
    for await (const { block } of dataBlocksOf(file, size)) {
      if (signal.aborted) throw fail('EINTR', 'interrupted')
      for (const [start, end] of dataRanges(block)) {
        const digest = new ContentHasher().add(0, block.subarray(start, end)).digest()
        if (!seen.has(digest)) bytes += end - start
        seen.add(digest)
      }
      if (bytes > limit) return true
    }
    return false
  } finally {
    await file.close()
  }
}
