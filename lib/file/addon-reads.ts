/**
 * Lets the addon answer reads of files whose content is at rest. It answers small reads immediately, in half the time
 * (mount/native/small-reads.c), and large reads in its own threads, with half the CPU time (large-reads.c). The addon
 * receives the extents of a range once that range is read often or in large pieces.
 *
 * Invariant: the addon has no extents that differ from the tree's, and none of a file with unflushed writes. Code that
 * changes content calls Rows.contentChanges first, and all of this happens on one thread. A large read in progress may
 * still return the content from when it began: the kernel keeps its pages locked until the read ends, and is notified
 * of the change afterwards.
 */
import type { Timers } from '../clock.js'
import type { ChunkSealer } from '../seal/chunk.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Inode } from '../tree/inode.js'
import type { ReadExtent, Rows } from '../tree/rows.js'
import { Alarm } from '../util/alarm.js'
import { SYSTEM_PAGE_BYTES } from '../util/page-size.js'
import { RecentMap } from '../util/recent-map.js'

/** Must match RANGE_BITS in mount/native/small-reads.c. */
const RANGE_BYTES = 1 << 25
/**
 * Number of small reads of a range before it is handed to the addon. Looking up its extents costs as much as about 20
 * reads.
 */
const AFTER_READS = 16
/** The same threshold after the file has changed. It is higher because the file may change again soon. */
const AFTER_CHANGE = 64
/** Limit per range. With more extents, the lookup would block the event loop and the addon's memory would grow. */
const MAX_EXTENTS = 2048
const EXTENT_BYTES = 64
/** Must match MOST in mount/native/small-reads.c. */
const MOST_BYTES = 64 << 10
/** A read larger than MOST_BYTES counts as this many reads. */
const LARGE_READ = 4
/** Limit on the files whose reads are counted. */
const MAX_FILES = 1024
/**
 * All ranges are withdrawn after this time, so that reads pass through here again: access times are updated once a day,
 * and the cache may have been given a limit.
 */
const AGAIN_MS = 10 * 60_000

export interface AddonReader {
  /**
   * Called once, before the other methods, with `key` and `ad` of ChunkSealer.entrust. Returns false if the addon
   * cannot answer reads.
   */
  readsWith(key: Uint8Array, ad: Uint8Array): boolean
  /** Passes the location of the content of one range of a file. `extents`: see `packExtents`. */
  range(ino: number, range: number, extents: Uint8Array): void
  /** Passes the path of a segment that extents refer to. */
  segment(segment: number, path: string): void
  /** Invalidates the ranges of one file, or of all files. */
  changes(ino?: number): void
}

/** Each property is read at the time of use. */
export interface AddonReadsHost {
  readonly tree: { readonly rows: Rows }
  readonly store: Pick<SegmentStore, 'pathOf' | 'isHere'>
  readonly sealer: ChunkSealer
  readonly timers: Timers
  /** A cache with a limit has to see which chunks are used. */
  readonly cache: { readonly keepsEverything: boolean }
}

export class AddonReads {
  readonly #host: AddonReadsHost
  readonly #reader: AddonReader
  /** The keys that the addon has. Content of an epoch that begins later is read here until the next mount. */
  readonly #keys: Buffer
  /** By file: the read count of each range, and the value at which a count starts. */
  #reads = new RecentMap<number, { first: number; ofRange: Map<number, number> }>(MAX_FILES)
  readonly #given = new Set<number>()
  #hasSegments = false
  readonly #expiry: Alarm
  readonly #changes = (ino: number): void => this.changes(ino)

  /** Returns undefined if `reader` cannot answer reads. */
  static for(host: AddonReadsHost, reader: AddonReader): AddonReads | undefined {
    return host.sealer.entrust((keys, ad) =>
      reader.readsWith(keys, ad) ? new AddonReads(host, reader, keys) : undefined,
    )
  }

  private constructor(host: AddonReadsHost, reader: AddonReader, keys: Uint8Array) {
    this.#host = host
    this.#keys = Buffer.from(keys)
    this.#expiry = new Alarm(host.timers)
    this.#reader = reader
    host.tree.rows.contentReaders.add(this.#changes)
  }

  /** Counts a read. Returns true if the addon now answers this read and the others in its range. */
  takes(inode: Inode, off: number, size: number): boolean {
    // Use the range of the last byte: if a read crosses into the next range, the first was already handed over.
    const range = Math.floor((Math.min(off + size, inode.size) - 1) / RANGE_BYTES)
    const isLarge = size > MOST_BYTES
    let reads = this.#reads.get(inode.ino)
    if (!reads) this.#reads.set(inode.ino, (reads = { first: 0, ofRange: new Map() }))
    // Large reads tend to continue, so the range is handed over at once, unless the file changes while it is read.
    const before = reads.ofRange.get(range) ?? (isLarge && reads.first === 0 ? AFTER_READS - 1 : reads.first)
    const count = before + (isLarge ? LARGE_READ : 1)
    reads.ofRange.set(range, count)
    // If a range cannot be handed over, retry with exponential backoff.
    return times(count) > times(before) && this.#give(inode, range)
  }

  /**
   * `ino` 0 means all files, and also closes the segments: a deleted segment that is still open would keep its space.
   */
  changes(ino: number): void {
    if (ino !== 0) {
      const reads = this.#reads.get(ino)
      if (reads) {
        reads.first = AFTER_READS - AFTER_CHANGE
        reads.ofRange.clear()
      }
      if (this.#given.size > 0 && this.#given.delete(ino)) this.#reader.changes(ino)
      return
    }
    if (!this.#hasSegments) return
    this.#hasSegments = false
    this.#given.clear()
    this.#reads = new RecentMap(MAX_FILES)
    this.#reader.changes()
  }

  close(): void {
    this.changes(0)
    this.#expiry.close()
    this.#host.tree.rows.contentReaders.delete(this.#changes)
  }

  #give(inode: Inode, range: number): boolean {
    const { tree, store, cache, sealer } = this.#host
    // Leave out the last partial page. Bytes in it may become part of the file while the kernel has them cached as
    // zeros (mount/grown-files.ts).
    const to = Math.min((range + 1) * RANGE_BYTES, Math.floor(inode.size / SYSTEM_PAGE_BYTES) * SYSTEM_PAGE_BYTES)
    const from = range * RANGE_BYTES
    if (inode.pending || !cache.keepsEverything || to <= from) return false
    const extents = tree.rows.extents(inode.ino, from, to, MAX_EXTENTS + 1)
    if (extents.length > MAX_EXTENTS) return false
    const here = extents.filter(
      (e) => e.seg > 0 && e.clen > 0 && store.isHere(e.seg) && this.#keys.includes(sealer.keyOf(e.h)),
    )
    for (const segment of new Set(here.map((e) => e.seg))) this.#reader.segment(segment, store.pathOf(segment))
    this.#hasSegments = true
    this.#reader.range(inode.ino, range, packExtents(here, from, to))
    this.#given.add(inode.ino)
    if (!this.#expiry.isSet) this.#expiry.after(AGAIN_MS, () => this.changes(0))
    return true
  }
}

/** The number of attempts to hand over a range after `reads` reads. */
function times(reads: number): number {
  return reads < AFTER_READS ? 0 : Math.floor(Math.log2(reads / AFTER_READS)) + 1
}

/** Packs the extents for bytes [from, to) of a file as the struct `extent` of mount/native/extent.h. */
export function packExtents(extents: readonly ReadExtent[], from: number, to: number): Buffer {
  const out = Buffer.alloc(extents.length * EXTENT_BYTES)
  extents.forEach((e, i) => {
    const at = i * EXTENT_BYTES
    const start = Math.max(e.off, from)
    out.writeBigUInt64LE(BigInt(start), at)
    out.writeBigUInt64LE(BigInt(e.soff), at + 8)
    out.writeUInt32LE(Math.min(e.off + e.len, to) - start, at + 16)
    out.writeUInt32LE(e.coff + start - e.off, at + 20)
    out.writeUInt32LE(e.clen, at + 24)
    out.writeUInt32LE(e.seg, at + 28)
    out.set(e.h, at + 32)
  })
  return out
}
