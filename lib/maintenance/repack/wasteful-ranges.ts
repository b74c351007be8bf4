/** Chooses the ranges of a file that are worth copying into new chunks (docs/internals/repacking.md). */
import { slicer } from '../../clock.js'
import { knob } from '../../knobs.js'
import { MAX_CHUNK_BYTES, MAX_REPACK_EXTENTS } from '../../limits.js'
import { WAS_APPENDED_TO, type Inode } from '../../tree/inode.js'
import { digestStart } from '../../tree/merge/contents.js'
import { endOf } from '../../tree/repack.js'
import type { ReadExtent } from '../../tree/rows.js'
import type { Tree } from '../../tree/tree.js'
import { extentsOf } from '../../tree/walk.js'

/** An extent that could be joined with its neighbor counts as this much waste, so that a run of single pages is joined. */
const EXTENT_BYTES = 2560
/** A range must free this share of the bytes that it copies, and at least MIN_WASTE_BYTES. */
const MIN_WASTE_SHARE = 0.5
const MIN_WASTE_BYTES = knob('wasteful-ranges.MIN_WASTE_BYTES', 32 << 10)
/** Neighboring ranges are combined up to this size. */
const CHUNK_BYTES = knob('wasteful-ranges.CHUNK_BYTES', 256 << 10, 8192)
const RANGE_EXTENTS = knob('wasteful-ranges.RANGE_EXTENTS', MAX_REPACK_EXTENTS, 16)
/** A smaller chunk is taken along by its wasteful neighbors. A larger one is never copied while all of it is in use. */
export const SMALL_CHUNK_BYTES = 32 << 10

class Range {
  readonly extents: ReadExtent[] = []
  bytes = 0
  #wasteBytes = 0

  /** `usedBytes`: for each chunk that the file uses only in part. */
  constructor(private readonly usedBytes: ReadonlyMap<number, number>) {}

  add(extent: ReadExtent): void {
    const { off, len, chunk, clen } = extent
    const last = this.extents.at(-1)
    if (last && endOf(last) === off) this.#wasteBytes += EXTENT_BYTES
    // Each extent answers for its share of the dead bytes in its chunk.
    if (len < clen) this.#wasteBytes += len * Math.max(0, clen / (this.usedBytes.get(chunk) ?? clen) - 1)
    this.bytes += len
    this.extents.push(extent)
  }

  hasRoomFor(extents: number, bytes: number, limitBytes: number): boolean {
    return this.extents.length + extents <= RANGE_EXTENTS.value && this.bytes + bytes <= limitBytes
  }

  get isWasteful(): boolean {
    return this.#wasteBytes >= Math.max(MIN_WASTE_BYTES.value, this.bytes * MIN_WASTE_SHARE)
  }
}

/** Yields lists of consecutive extents. If the file changes meanwhile, some of them may be outdated. */
export async function* wastefulRanges(tree: Tree, file: Inode): AsyncGenerator<ReadExtent[]> {
  const usedBytes = await partlyUsedChunks(tree, file)
  let range = new Range(usedBytes)
  for await (const cluster of clustersOf(tree, file, usedBytes)) {
    const isTaken = cluster.isWasteful || cluster.bytes < SMALL_CHUNK_BYTES
    if (!isTaken || !range.hasRoomFor(cluster.extents.length, cluster.bytes, CHUNK_BYTES.value)) {
      if (range.isWasteful) yield range.extents
      range = new Range(usedBytes)
    }
    if (isTaken) for (const extent of cluster.extents) range.add(extent)
  }
  if (range.isWasteful) yield range.extents
}

async function partlyUsedChunks(tree: Tree, file: Inode): Promise<Map<number, number>> {
  const [usedBytes, pause] = [new Map<number, number>(), slicer()]
  for await (const { chunk, len, clen } of extentsOf(tree, file)) {
    if (len < clen) usedBytes.set(chunk, (usedBytes.get(chunk) ?? 0) + len)
    await pause()
  }
  return usedBytes
}

/**
 * Groups the remains of each chunk with the pages that were written between them. Copying only a part of such a cluster
 * would free nothing.
 */
async function* clustersOf(tree: Tree, file: Inode, usedBytes: ReadonlyMap<number, number>): AsyncGenerator<Range> {
  const [end, pause] = [repackableBytes(tree, file), slicer()]
  let cluster = new Range(usedBytes)
  let clusterEnd = 0
  for await (const extent of extentsOf(tree, file)) {
    if (endOf(extent) > end) break
    if (endOf(extent) > clusterEnd || !cluster.hasRoomFor(1, extent.len, MAX_CHUNK_BYTES)) {
      yield cluster
      cluster = new Range(usedBytes)
      clusterEnd = extent.off - extent.coff + extent.clen
    }
    cluster.add(extent)
    await pause()
  }
  yield cluster
}

/** A merge recognizes a log by the extents at its end, so those stay as they are. */
function repackableBytes({ rows }: Tree, file: Inode): number {
  return file.flags & WAS_APPENDED_TO ? digestStart(rows.appended.first(file.ino)?.off ?? file.stored.size) : Infinity
}
