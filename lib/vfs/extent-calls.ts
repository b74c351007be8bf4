/**
 * The calls that work on a file's extents instead of its bytes: copy_file_range(2), and lseek(2) for data and holes.
 */
import type { DataRange } from '../api.js'
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import { MAX_FILE_BYTES } from '../limits.js'
import { type ContentOp, type Piece } from '../log/ops.js'
import type { DriveEngine } from '../order/engine.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Space } from '../store/space.js'
import { Inode } from '../tree/inode.js'
import type { Outcome } from '../tree/tree.js'
import type { LocalChunk } from '../log/ops.js'
import type { Clock } from '../clock.js'
import type { Files } from '../file/files.js'
import type { Tree } from '../tree/tree.js'

/** The maximum number of extents that one copy_file_range copies. */
const COPY_EXTENTS = knob('extent-calls.COPY_EXTENTS', 2048)
/** The number of extents that a search for data or holes reads at once. */
const SEEK_EXTENTS = knob('extent-calls.SEEK_EXTENTS', 512)

export interface ExtentsHost {
  readonly clock: Clock
  readonly tree: Tree
  readonly files: Files
  readonly space: Space
  readonly chunks: ChunkTable
  readonly engine: Pick<DriveEngine, 'ownLog'>
  readonly receipts: { isKept(id: Buffer): boolean }
}

export interface CopyRange {
  from: Inode
  offIn: number
  to: Inode
  offOut: number
  length: number
}

/**
 * Copies extents instead of bytes, at most as many as one op should hold. Returns the number of bytes copied. Throws
 * EXDEV if the content is unreachable, and the kernel then falls back to reading and writing.
 */
export async function copyExtents(
  host: ExtentsHost,
  range: CopyRange,
  submit: (op: ContentOp) => Outcome | Promise<Outcome>,
): Promise<number> {
  const { files, tree, chunks, clock } = host
  const { from, offIn, to, offOut, length } = range
  if (!from.isFile || !to.isFile) throw fail('EINVAL', 'not a regular file')
  let n = Math.max(0, Math.min(length, from.size - offIn))
  if (n === 0) return 0
  if (offOut + n > MAX_FILE_BYTES) throw fail('EFBIG', `a file cannot be larger than ${MAX_FILE_BYTES} bytes`)
  host.space.takeMeta()
  for (const i of from === to ? [from] : [from, to]) {
    const file = files.find(i.ino)
    if (file?.isDirty) await files.flush(file)
  }
  // Nothing has run since the flush, so the tree has the full content of both files.
  const extents = tree.rows.extents(from.ino, offIn, offIn + n, COPY_EXTENTS.value)
  if (extents.length === COPY_EXTENTS.value) {
    const last = extents[extents.length - 1]
    n = Math.min(n, last.off + last.len - offIn)
  }
  const refs = new Map<number, number>()
  const list: LocalChunk[] = []
  const pieces: Piece[] = []
  let at = offIn
  for (const e of extents) {
    const a = Math.max(e.off, offIn)
    const b = Math.min(e.off + e.len, offIn + n)
    if (a >= b) continue
    if (a > at) pieces.push({ off: offOut + at - offIn, len: a - at, chunk: -1, coff: 0 })
    let index = refs.get(e.chunk)
    if (index === undefined) {
      const known = chunks.identity(e.chunk)
      if (!known) throw fail('EIO', `chunk ${e.chunk} is not in the index; run dfs fsck`)
      // If this device is set aside before others learn of the copy, they may delete the content with the original.
      if (e.seg === ELSEWHERE && host.engine.ownLog && !host.receipts.isKept(known.id)) {
        throw fail('EXDEV', 'the file contents are not on this device, and no device that stores them is connected')
      }
      index = list.push({ ...known, num: e.chunk, seg: 0, off: 0 }) - 1
      refs.set(e.chunk, index)
    }
    pieces.push({ off: offOut + a - offIn, len: b - a, chunk: index, coff: e.coff + a - e.off })
    at = b
  }
  if (at < offIn + n) pieces.push({ off: offOut + at - offIn, len: offIn + n - at, chunk: -1, coff: 0 })
  const t = clock.now()
  const outcome = await submit({
    type: 'content',
    ino: to.ino,
    base: to.version,
    cut: Infinity,
    size: Math.max(to.size, offOut + n),
    chunks: list,
    pieces,
    mtime: t,
    ctime: t,
  })
  if (outcome !== '') throw fail(outcome, 'copy_file_range')
  return n
}

/** Returns the offset of the next data (or hole) at or after `offset`. Throws ENXIO as lseek(2) specifies. */
export async function seekExtents(host: ExtentsHost, inode: Inode, offset: number, data: boolean): Promise<number> {
  if (offset < 0 || offset >= inode.size) throw fail('ENXIO', 'the offset is outside the file')
  if (!inode.isFile) return data ? offset : inode.size
  for (let at = offset; at < inode.size;) {
    const { start, end } = await nextData(host, inode, at)
    if (data && start < end) return start
    if (data) break
    if (start > at) return at
    at = end
  }
  if (data) throw fail('ENXIO', 'no data after the offset')
  return inode.size
}

/** As FileHandle.nextData. The range has no holes, but further data may follow it directly. */
export async function nextData({ files, tree }: ExtentsHost, inode: Inode, offset: number): Promise<DataRange> {
  const file = files.find(inode.ino)
  if (file?.isDirty) await files.flush(file)
  // Writes that came during the flush have no extents yet.
  if (file?.isDirty && offset < inode.size) return { start: offset, end: inode.size }
  const extents = offset < inode.size ? tree.rows.extents(inode.ino, offset, inode.size, SEEK_EXTENTS.value) : []
  if (extents.length === 0) return { start: inode.size, end: inode.size }
  let end = extents[0].off
  for (const { off, len } of extents) if (off === end) end += len
  return { start: Math.max(offset, extents[0].off), end }
}
