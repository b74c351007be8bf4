/** Reconstructs earlier states of a file from undo records. */
import type { Inode } from './inode.js'
import { slice } from './merge/contents.js'
import type { Appendix, Run, Snapshot, Wanted } from './merge/state.js'
import type { Replaced } from './repack.js'
import type { Rows } from './rows.js'
import type { UndoRecord } from './undo-record.js'

/** Columns in the image of an inode (`rowOf` in inode-cache.ts). */
const SIZE = 6
const VERSION = 8

export interface Records {
  recordOf(op: number): UndoRecord | undefined
  /** Of the file, newest first. */
  repacks: readonly Replaced[]
  /** Whether to treat an op as final. */
  hides?(op: number): boolean
}

export interface EarlierVersion extends Snapshot {
  /** Including those of hidden ops. */
  allRuns: Run[]
}

/** Returns undefined if the records do not reach back far enough. */
export function earlierVersion(rows: Rows, records: Records, inode: Inode, wanted: Wanted): EarlierVersion | undefined {
  const isShown = (op: number): boolean => !records.hides?.(op)
  const { version, by } = typeof wanted === 'function' ? { version: undefined, by: undefined } : wanted
  const extents = new Map(rows.allExtents(inode.ino).map((e) => [e.off, e]))
  const runs = new Map(rows.appended.of(inode.ino).map((run) => [run.op, run]))
  const hasRun = (op: number): boolean => runs.has(op) && isShown(op)
  const since: Appendix[] = []
  let { size } = inode.stored
  let first: Run | undefined
  for (let at = inode.version, isReached = false; ;) {
    isReached ||= at === version
    first ??= sorted(runs).find(({ op }) => isShown(op))
    const root = first?.root ?? at
    const isSeen = !by || by.sees(root) || (!first && at === version)
    if (typeof wanted === 'function' ? wanted(root, hasRun) : isReached && isSeen) {
      const allRuns = sorted(runs)
      const shown = allRuns.filter(({ op }) => isShown(op))
      return { version: at, size, extents: sorted(extents), runs: shown, allRuns, root, since }
    }
    const record = at !== 0 && isShown(at) ? records.recordOf(at) : undefined
    if (!record) return undefined
    const run = runs.get(at)
    if (run && by && (run.isLoose || by.sees(at)))
      since.push({ op: at, len: run.len, extents: slice(sorted(extents), run.off, run.off + run.len, 0) })
    const from = at
    // The record lists extents by their offsets, so it fits only the extents that its op has left.
    for (const repack of records.repacks)
      if (repack.version === at) for (const e of repack.extents) extents.set(e.off, e)
    for (const image of record.toReversed()) {
      if (image.t === 'dentry' || image.ino !== inode.ino) continue
      if (image.t === 'extent') {
        if (image.old) extents.set(image.off, { off: image.off, ...image.old })
        else extents.delete(image.off)
      } else if (image.t === 'run') {
        if (image.old) runs.set(image.op, { op: image.op, ...image.old })
        else runs.delete(image.op)
        if (image.old || image.op === first?.op) first = undefined
      } else if (image.t === 'inode' && image.row) {
        size = image.row[SIZE]
        at = image.row[VERSION]
      }
    }
    if (at === from) return undefined
  }
}

/** The version that the file had before all ops that are not final. */
export function lastFinalVersion(records: Pick<Records, 'recordOf'>, inode: Inode): number {
  for (let at = inode.version; ;) {
    const image = at === 0 ? undefined : records.recordOf(at)?.find((im) => im.t === 'inode' && im.ino === inode.ino)
    const before = image?.t === 'inode' ? image.row?.[VERSION] : undefined
    if (before === undefined || before === at) return at
    at = before
  }
}

function sorted<T extends { off: number }>(items: Map<number, T>): T[] {
  return [...items.values()].sort((a, b) => a.off - b.off)
}
