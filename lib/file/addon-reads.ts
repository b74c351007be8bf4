/**
 * Files whose content is at rest. The addon answers reads of them by itself: small ones at once (mount/native/small-reads.c), in half the
 * time, large ones in threads of its own (large-reads.c), with half the processor time. For that it is told where the content of a range
 * lies, once somebody reads much there, or often.
 *
 * Invariant: the reader knows nothing of a file that differs from what the tree has, or that is not flushed. Whoever changes content tells
 * Rows.contentChanges first, and all of this happens on one thread. A large read that is under way may still give what was there when it
 * began: the kernel holds its pages locked until then, and hears of the change after it.
 */
import type { Timers } from '../clock.js'
import type { ChunkSealer } from '../seal/chunk.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Inode } from '../tree/inode.js'
import type { ReadExtent, Rows } from '../tree/rows.js'
import { Alarm } from '../util/alarm.js'
import { SYSTEM_PAGE_BYTES } from '../util/page-size.js'
import { RecentMap } from '../util/recent-map.js'

/** As RANGE_BITS in mount/native/small-reads.c. */
const RANGE_BYTES = 1 << 25
/** Small reads of a range that come here before it is handed over: to look up its extents takes as long as some 20 of them. */
const AFTER_READS = 16
/** The same since the file changed: it may change again soon. */
const AFTER_CHANGE = 64
/** Of a range; with more, the look-up would hold the loop, and the reader's memory grow. */
const MAX_EXTENTS = 2048
const EXTENT_BYTES = 64
/** As MOST in mount/native/small-reads.c. */
const MOST_BYTES = 64 << 10
/** A larger one counts as so many. */
const LARGE_READ = 4
/** Files whose reads are counted. */
const MAX_FILES = 1024
/** So often all is taken back, and reads come here again: access times move once a day, and a cache may have been given a limit. */
const AGAIN_MS = 10 * 60_000

export interface AddonReader {
  /** Once, before the others: `key` and `ad` of ChunkSealer.entrust. False: it answers nothing. */
  readsWith(key: Uint8Array, ad: Uint8Array): boolean
  /** Where the content of a range of a file lies. `extents`: see `pack`. */
  range(ino: number, range: number, extents: Uint8Array): void
  /** The file of a segment that extents name. */
  segment(segment: number, path: string): void
  /** What it knows of the file, or of all, no longer holds. */
  changes(ino?: number): void
}

/** Read when it is used. */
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
  /** By file: reads of each range so far, and where they begin to count. */
  #reads = new RecentMap<number, { first: number; ofRange: Map<number, number> }>(MAX_FILES)
  readonly #given = new Set<number>()
  #hasSegments = false
  readonly #expiry: Alarm
  readonly #changes = (ino: number): void => this.changes(ino)

  /** Undefined where `reader` can not answer anything. */
  static for(host: AddonReadsHost, reader: AddonReader): AddonReads | undefined {
    return host.sealer.entrust((key, ad) => reader.readsWith(key, ad)) ? new AddonReads(host, reader) : undefined
  }

  private constructor(host: AddonReadsHost, reader: AddonReader) {
    this.#host = host
    this.#expiry = new Alarm(host.timers)
    this.#reader = reader
    host.tree.rows.contentReaders.add(this.#changes)
  }

  /** A read has come here. True: from now on the addon answers it, and others of its range. */
  takes(inode: Inode, off: number, size: number): boolean {
    // Of its last byte: one that goes on into the next range finds the first one given.
    const range = Math.floor((Math.min(off + size, inode.size) - 1) / RANGE_BYTES)
    const isLarge = size > MOST_BYTES
    let reads = this.#reads.get(inode.ino)
    if (!reads) this.#reads.set(inode.ino, (reads = { first: 0, ofRange: new Map() }))
    // Who reads much at a time goes on: the range is handed over at once, unless the file changes while it is read.
    const before = reads.ofRange.get(range) ?? (isLarge && reads.first === 0 ? AFTER_READS - 1 : reads.first)
    const count = before + (isLarge ? LARGE_READ : 1)
    reads.ofRange.set(range, count)
    // What cannot be handed over is tried less and less often.
    return times(count) > times(before) && this.#give(inode, range)
  }

  /** 0: all files, and the segments that were named go: an open one that is deleted would keep its room. */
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
    const { tree, store, cache } = this.#host
    // What is behind the last full page may become a part of the file while the kernel has it as zeros (mount/grown-files.ts).
    const to = Math.min((range + 1) * RANGE_BYTES, Math.floor(inode.size / SYSTEM_PAGE_BYTES) * SYSTEM_PAGE_BYTES)
    const from = range * RANGE_BYTES
    if (inode.pending || !cache.keepsEverything || to <= from) return false
    const extents = tree.rows.extents(inode.ino, from, to, MAX_EXTENTS + 1)
    if (extents.length > MAX_EXTENTS) return false
    const here = extents.filter((e) => e.seg > 0 && e.clen > 0 && store.isHere(e.seg))
    for (const segment of new Set(here.map((e) => e.seg))) this.#reader.segment(segment, store.pathOf(segment))
    this.#hasSegments = true
    this.#reader.range(inode.ino, range, packExtents(here, from, to))
    this.#given.add(inode.ino)
    if (!this.#expiry.isSet) this.#expiry.after(AGAIN_MS, () => this.changes(0))
    return true
  }
}

/** How often a range was tried after so many reads. */
function times(reads: number): number {
  return reads < AFTER_READS ? 0 : Math.floor(Math.log2(reads / AFTER_READS)) + 1
}

/** Bytes [from, to) of a file, as the struct `extent` of mount/native/extent.h. */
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
