/**
 * Describes the content of a file for the basis of an op, and recognizes that content on other devices.
 *
 * Devices learn at different times that an append is final, and then forget its run (appended.ts). No result here may
 * depend on that: the functions only separate the runs that an op has not seen, and those are never final.
 */
import blake from '@napi-rs/blake-hash'
import { knob } from '../knobs.js'
import { DIGEST_BYTES, MAX_TAIL_EXTENTS, type SeenFile } from '../log/basis.js'
import { Writer } from '../util/codec.js'
import { firstEndingAfter } from '../util/search.js'
import { WAS_APPENDED_TO, type Inode } from './inode.js'
import type { Appendix, Content, View } from './merge-steps.js'
import type { Extent, Rows } from './rows.js'

/** The digest begins this far before the appends that are not final. */
const DIGEST_LEAD_BYTES = 4096
/** The longest tail that this device puts into a basis. */
const TAIL_EXTENTS = knob('seen-file.TAIL_EXTENTS', MAX_TAIL_EXTENTS)

/** A file without the appends that an op has not seen. */
export interface Split {
  /** The file is unchanged before this offset. */
  from: number
  /** The size without the unseen appends, and the extents from `from` on. */
  seen: Content
  unseen: Appendix[]
}

/** The size in the tree, without unflushed writes. */
export function sizeOf(inode: Inode): number {
  return (inode.pending ?? inode).size
}

/** The version that holds the file's content up to the first append that is not final. */
export function rootOf(rows: Rows, inode: Inode): number {
  return rows.appended.root(inode.ino) ?? inode.version
}

/** The parts of sorted extents that lie in [from, to), moved so that `from` is at `at`. */
export function slice(extents: readonly Extent[], from: number, to: number, at = from): Extent[] {
  const low = firstEndingAfter(extents, from)
  const out: Extent[] = []
  for (let i = low; i < extents.length && extents[i].off < to && from < to; i++) {
    const { off, len, chunk, coff } = extents[i]
    const start = Math.max(off, from)
    out.push({ off: at + start - from, len: Math.min(off + len, to) - start, chunk, coff: coff + start - off })
  }
  return out
}

/**
 * The file as it is now, for an op that keeps its first `keptBytes`. A tail that is too long for one op is left out,
 * and further ops have to write it (BasisNotes.followers).
 */
export function describe(rows: Rows, inode: Inode, keptBytes: number): SeenFile {
  const size = sizeOf(inode)
  const root = rootOf(rows, inode)
  if (!(inode.flags & WAS_APPENDED_TO)) return { root, size }
  const from = rows.appended.of(inode.ino)[0]?.off ?? size
  const extents = extentsOf(rows, inode, digestStart(from), size)
  const kept = slice(extents, from, Math.min(size, keptBytes))
  const tail = (kept.length > TAIL_EXTENTS.value ? [] : kept).map(({ off, len, coff, chunk }) => {
    const { id, h, len: chunkLen } = rows.chunks.identity(chunk)!
    return { off, len, coff, chunk: { id, h, len: chunkLen } }
  })
  return { root, size, appended: { from, digest: digestOf(rows, extents), tail } }
}

/** Whether the file, split as `parts`, has the size and the end that `file` describes. */
export function endsAs(rows: Rows, inode: Inode, parts: Split, file: SeenFile): boolean {
  if (parts.seen.size !== file.size) return false
  if (!file.appended) return true
  const start = digestStart(file.appended.from)
  const extents = [...extentsOf(rows, inode, start, parts.from), ...slice(parts.seen.extents, start, file.size)]
  return digestOf(rows, extents).equals(file.appended.digest)
}

export function split(rows: Rows, inode: Inode, view: View): Split {
  const size = sizeOf(inode)
  if (rows.appended.lastOps(inode.ino).every((op) => view.sees(op))) {
    return { from: size, seen: { size, extents: [] }, unseen: [] }
  }
  const all = rows.appended.of(inode.ino)
  const runs = all.slice(all.findIndex((run) => !view.sees(run.op)))
  const from = runs[0].off
  const extents = extentsOf(rows, inode, from, size)
  const parts: Split = { from, seen: { size: from, extents: [] }, unseen: [] }
  for (const { op, off, len } of runs) {
    if (view.sees(op)) {
      for (const e of slice(extents, off, off + len, parts.seen.size)) parts.seen.extents.push(e)
      parts.seen.size += len
    } else {
      parts.unseen.push({ op, len, extents: slice(extents, off, off + len, 0) })
    }
  }
  return parts
}

export function extentsOf(rows: Rows, inode: Inode, from: number, to: number): Extent[] {
  return from < to ? slice(rows.extentsBetween(inode.ino, from, to), from, to) : []
}

function digestStart(from: number): number {
  return Math.max(0, from - DIGEST_LEAD_BYTES)
}

function digestOf(rows: Rows, extents: readonly Extent[]): Buffer {
  const w = new Writer(256)
  for (const { off, len, coff, chunk } of extents) {
    for (const n of [off, len, coff]) w.uint(n)
    w.fixed(rows.chunks.identity(chunk)!.h)
  }
  return blake.blake3(w.take()).subarray(0, DIGEST_BYTES)
}
