/** Plans a flush: finds which of its ranges are contiguous in memory, and which are cut or packed together. No I/O. */
import { knob } from '../knobs.js'
import type { Piece } from '../log/ops.js'
import { averageFor } from '../seal/chunker.js'
import { pushed } from '../util/short-lists.js'
import type { DirtyRange } from './dirty.js'
import type { FileFlush } from './file.js'
import type { Slab } from './slab.js'

/** Runs at least this long are cut by content; shorter ones of a scattered flush are packed. */
const CUT_FROM_BYTES = 64 << 10
/** A packed chunk holds at most this much. */
const PACK_BYTES = 256 << 10
/**
 * One live page keeps a whole packed chunk, so pages get chunks of their own. That costs time for each, and is done only
 * if the flush has at most so many runs.
 */
const MAX_SINGLE_RUNS = knob('runs.MAX_SINGLE_RUNS', 128)
const PAGE_BYTES = 4096

/** A run of memory that becomes chunks, and where its bytes belong in files. */
export interface Run {
  slab: Slab
  pos: number
  len: number
  cut: number
  /** Sorted by pos. */
  parts: { flush: FileFlush; off: number; pos: number; len: number }[]
}

/** Whether two runs can be cut in one pass. */
export function isAlike(a: Run, b: Run): boolean {
  return a.slab === b.slab && a.cut === b.cut
}

/** Returns the runs to cut and to pack. Holes are added to the flush's pieces immediately. */
export function plan(flushes: FileFlush[], piecesOf: (flush: FileFlush) => Piece[]): Run[] {
  const runs: Run[] = []
  for (const flush of flushes) {
    let small: Run[] = []
    let last: Run | null = null
    for (const r of flush.ranges) {
      if (!r.slab) {
        piecesOf(flush).push({ off: r.off, len: r.len, chunk: -1, coff: 0 })
        last = null
        continue
      }
      const part = { flush, off: r.off, pos: r.pos, len: r.len }
      const tail = last?.parts[last.parts.length - 1]
      if (last && tail && last.slab === r.slab && last.pos + last.len === r.pos && tail.off + tail.len === r.off) {
        last.len += r.len
        last.parts.push(part)
        continue
      }
      last = { slab: r.slab, pos: r.pos, len: r.len, cut: averageFor(flush.size), parts: [part] }
      small = pushed(small, last)
    }
    if (small.length === 1) {
      runs.push(small[0])
      continue
    }
    const packBelowBytes = small.length <= MAX_SINGLE_RUNS.value ? PAGE_BYTES : CUT_FROM_BYTES
    runs.push(...small.filter((r) => r.len >= packBelowBytes))
    const scattered = small.filter((r) => r.len < packBelowBytes)
    scattered.sort((a, b) => (a.slab === b.slab ? a.pos - b.pos : slabOrder(a.slab) - slabOrder(b.slab)))
    let pack: Run | null = null
    for (const r of scattered) {
      if (pack && pack.slab === r.slab && pack.pos + pack.len === r.pos && pack.len + r.len <= PACK_BYTES) {
        pack.len += r.len
        pack.parts.push(...r.parts)
        continue
      }
      pack = { ...r, cut: 0 }
      runs.push(pack)
    }
  }
  return runs
}

const slabNumbers = new WeakMap<Slab, number>()
let slabCount = 0

function slabOrder(slab: Slab): number {
  let n = slabNumbers.get(slab)
  if (n === undefined) slabNumbers.set(slab, (n = slabCount++))
  return n
}

/** Joins ranges that are adjacent in the file. `parts` is null for a hole. */
export function joined(
  ranges: DirtyRange<FileFlush>[],
): { off: number; len: number; parts: DirtyRange<FileFlush>[] | null }[] {
  const out: { off: number; len: number; parts: DirtyRange<FileFlush>[] | null }[] = []
  for (const r of ranges) {
    const last = out[out.length - 1]
    if (r.slab && last?.parts && last.off + last.len === r.off) {
      last.parts.push(r)
      last.len += r.len
    } else {
      out.push({ off: r.off, len: r.len, parts: r.slab ? [r] : null })
    }
  }
  return out
}

/** The bytes [at, at + len) of joined ranges. Returns a view instead of a copy if there is only one part. */
export function gather(parts: DirtyRange<FileFlush>[], at: number, len: number): Buffer {
  if (parts.length === 1) return parts[0].slab!.bytes.subarray(parts[0].pos + at, parts[0].pos + at + len)
  const out = Buffer.allocUnsafe(len)
  const base = parts[0].off
  for (const r of parts) {
    const from = Math.max(r.off - base, at)
    const to = Math.min(r.off - base + r.len, at + len)
    if (from < to)
      out.set(r.slab!.bytes.subarray(r.pos + from - (r.off - base), r.pos + to - (r.off - base)), from - at)
  }
  return out
}
