/** Applies the op `repack`, and looks through it (docs/internals/repacking.md). */
import type { ChunkRef, RepackOp } from '../log/ops.js'
import type { Inode } from './inode.js'
import type { MergeOrder } from './merge-order.js'
import type { Extent, Rows } from './rows.js'
import { slice } from './merge/contents.js'
import type { ContentStep } from './steps.js'
import type { UndoRecord } from './undo-record.js'

/** The hidden attribute that holds the `identity` of a file's last repack. */
export const IDENTITY_XATTR = Buffer.from('dfs.identity')
/** A column in the image of an inode (`rowOf` in inode-cache.ts). */
const VERSION = 8

/** What a repack has replaced. */
export interface Replaced {
  ino: number
  /** The version that the file had. */
  version: number
  extents: Extent[]
}

/** A repack that is applied and not final. */
export interface UnsettledRepack extends Replaced {
  op: number
  chunk: number
}

/** Whether to make a repack. A merge recognizes by their extents that the sides of a conflict have become equal. */
export function mayRepack(rows: Rows, { ino, isFile, nlink }: Inode): boolean {
  const isLinked = (copy: number): boolean => Boolean(rows.get(copy)?.nlink)
  return isFile && nlink > 0 && !rows.conflicts.has(ino) && ![...(rows.conflictsOf(ino) ?? [])].some(isLinked)
}

/** `old`: the extents that the op replaces (merge/repacks.ts). */
export function applyRepack(
  tree: { readonly rows: Rows; putXattr(inode: Inode, name: Buffer, value: Buffer): void },
  op: RepackOp,
  id: number,
  chunkNumber: (ref: ChunkRef) => number,
  old: readonly Extent[],
): void {
  const { rows } = tree
  const inode = rows.get(op.ino)!
  const chunk = chunkNumber({ ...op.chunk })
  const { changes } = rows
  // Programs cannot see a difference.
  rows.changes = null
  rows.touch(inode)
  rows.dropExtents(inode, op.from, op.to)
  for (const { off, len, coff } of joined(movedTo(chunk, old))) rows.addExtent(inode, off, len, chunk, coff)
  if (op.identity.length > 0) tree.putXattr(inode, IDENTITY_XATTR, op.identity)
  rows.changes = changes
  rows.repacks.add({ op: id, ino: inode.ino, chunk }, concatenated(old))
}

/** Reads the undo record of a repack. Returns undefined if the op had no effect. */
export function replacedIn(record: UndoRecord): Replaced | undefined {
  const [first] = record
  if (first?.t !== 'inode' || !first.row) return undefined
  const extents = record.flatMap((image) => (image.t === 'extent' && image.old ? { off: image.off, ...image.old } : []))
  return { ino: first.ino, version: first.row[VERSION], extents }
}

/** Adds the undo record of a repack to the list of its file. */
export function noteRepack(byFile: Map<number, Replaced[]>, record: UndoRecord): void {
  const replaced = replacedIn(record)
  if (replaced && !byFile.get(replaced.ino)?.push(replaced)) byFile.set(replaced.ino, [replaced])
}

/** The repacks of a file that are not final, newest first. With `before`, only those that precede this op. */
export function unsettledRepacks(rows: Rows, order: MergeOrder, ino: number, before?: number): UnsettledRepack[] {
  const found = rows.repacks.all().flatMap((repack) => {
    const op = repack.ino === ino && (order.unsettled.opOf(repack.op) ?? order.openOp(repack.op))
    // The number of an op that was taken back from the open batch may have been used again.
    if (!op || op.type !== 'repack' || rows.chunks.findByHash(op.chunk.h) !== repack.chunk) return []
    if (before !== undefined && order.compare(repack.op, before) >= 0) return []
    const replaced = replacedIn(order.recordOf(repack.op) ?? [])
    return replaced?.ino === ino ? { ...repack, ...replaced } : []
  })
  return found.sort((a, b) => order.compare(b.op, a.op))
}

/**
 * A step lists extents by their offsets, so it can only be taken back from the extents that it has left. This adds to
 * each step the extents that the repacks after it have replaced. Both lists are of one file, and oldest first.
 */
export function withRepacks(steps: readonly ContentStep[], repacks: readonly Replaced[] = []): ContentStep[] {
  return steps.map((step) => {
    const replaced = repacks.filter(({ version }) => version === step.after).flatMap(({ extents }) => extents)
    if (replaced.length === 0) return step
    const extents = new Map(step.extents)
    for (const { off, ...old } of replaced) if (!extents.has(off)) extents.set(off, old)
    return { ...step, extents }
  })
}

/** Replaces the extents that refer to `chunk` by the same ranges of its sources. */
export function unpacked(extents: readonly Extent[], chunk: number, sources: readonly Extent[]): Extent[] {
  return extents.flatMap((e) => (e.chunk === chunk ? slice(sources, e.coff, e.coff + e.len, e.off) : e))
}

/** The same extents, one after the other from offset 0. */
export function concatenated(extents: readonly Extent[]): Extent[] {
  let end = 0
  return extents.map(({ len, chunk, coff }) => ({ off: (end += len) - len, len, chunk, coff }))
}

/** The same ranges of the file, in a chunk that holds their bytes one after the other. */
export function movedTo(chunk: number, extents: readonly Extent[]): Extent[] {
  let end = 0
  return extents.map(({ off, len }) => ({ off, len, chunk, coff: (end += len) - len }))
}

/** Joins the results of `movedTo` where no hole lies between them. */
export function joined(extents: readonly Extent[]): Extent[] {
  const all: Extent[] = []
  for (const extent of extents) {
    const last = all.at(-1)
    if (last && endOf(last) === extent.off) last.len += extent.len
    else all.push({ ...extent })
  }
  return all
}

export function endOf({ off, len }: Extent): number {
  return off + len
}

export function lengthOf(extents: readonly Extent[]): number {
  return extents.reduce((sum, { len }) => sum + len, 0)
}
