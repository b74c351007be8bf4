/** Takes the content of a file apart, and recognizes the content that the basis of an op describes. */
import type { SeenFile } from '../../log/basis.js'
import { firstEndingAfter } from '../../util/search.js'
import type { Appendix, Content, Extent, MergeInode, MergeState, View } from './state.js'

/** The digest in a basis begins this far before the appends. */
const DIGEST_LEAD_BYTES = 4096

/** A file without the appends that an op has not seen. */
export interface Split {
  /** The file is unchanged before this offset. */
  from: number
  /** The size without the unseen appends, and the extents from `from` on. */
  seen: Content
  unseen: Appendix[]
}

/** The size in the tree, without unflushed writes. */
export function sizeOf(inode: MergeInode): number {
  return inode.stored.size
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

/** Whether the file, split as `parts`, has the size and the end that `file` describes. */
export function endsAs(state: MergeState, inode: MergeInode, parts: Split, file: SeenFile): boolean {
  if (parts.seen.size !== file.size) return false
  if (!file.appended) return true
  const start = digestStart(file.appended.from)
  const extents = [...state.extents(inode, start, parts.from), ...slice(parts.seen.extents, start, file.size)]
  return state.hasDigest(inode, extents, file.appended.digest)
}

export function split(state: MergeState, inode: MergeInode, view: View): Split {
  const size = sizeOf(inode)
  if (state.unseenAppends(inode).length === 0) {
    return { from: size, seen: { size, extents: [] }, unseen: [] }
  }
  const all = state.runs(inode)
  const runs = all.slice(all.findIndex((run) => !view.sees(run.op)))
  const from = runs[0].off
  const extents = state.extents(inode, from, size)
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

export function digestStart(from: number): number {
  return Math.max(0, from - DIGEST_LEAD_BYTES)
}
