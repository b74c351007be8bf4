/** Decides whether a repack takes effect (docs/internals/repacking.md). The rule has no horizon. */
import { MAX_REPACK_EXTENTS } from '../../limits.js'
import type { RepackOp } from '../../log/ops.js'
import type { Extent, MergeState, View } from './state.js'

/** The extents that the op replaces. It is refused unless the file has exactly those that its author has copied. */
export function replacedBy(state: MergeState, op: RepackOp, view: View): Extent[] | 'ENOENT' | 'EBUSY' {
  const inode = state.get(op.ino)
  if (!inode?.isFile || state.conflictOf(inode.ino)) return 'ENOENT'
  // After a concurrent removal, every device still has the inode. It stays removed, but a write may yet restore it.
  if (inode.nlink === 0 && view.sees(state.graveOf(inode)?.op ?? 0)) return 'ENOENT'
  // One more byte on each side shows whether an extent reaches beyond the range.
  const around = state.extents(inode, Math.max(0, op.from - 1), op.to + 1)
  const old = around.filter(({ off, len }) => off < op.to && off + len > op.from)
  const last = old.at(-1)
  const isExact = last && old.length <= MAX_REPACK_EXTENTS && old[0].off === op.from && last.off + last.len === op.to
  const bytes = old.reduce((sum, { len }) => sum + len, 0)
  return isExact && bytes === op.chunk.len && state.digestOf(old).equals(op.digest) ? old : 'EBUSY'
}
