/**
 * Decides which files a merge has edited. Versions, sizes and times cannot tell, because a late op is put before others,
 * which then set them again. Nor does every touched extent mean an edit: most ops that are undone have the same result
 * again, and a repack only moves bytes. So this compares the extents that `Rows` has removed with those that it has added.
 */
import type { ChangeSet, ExtentChange } from './changes.js'
import type { HiddenEdits, Inode } from './inode.js'
import { slice } from './merge/contents.js'
import type { Repack, RepackTable } from './repack-table.js'
import type { Extent, Rows } from './rows.js'

const TIMES = ['mtime', 'mtimeNs', 'ctime', 'ctimeNs'] as const

type Times = Pick<Inode, (typeof TIMES)[number]>

/** Call it right after a merge. It updates the counters of the edited inodes, and fills `changes.hidden`. */
export function countEdits(rows: Rows, changes: ChangeSet): void {
  const sources = new Sources(rows.repacks)
  for (const [ino, before] of changes.inodes) {
    const inode = before && rows.get(ino)
    if (!before || !inode?.isFile) continue
    const touched = changes.extentChanges.get(ino)
    const from = Math.min(
      touched ? firstDifference(touched, sources) : Infinity,
      inode.size === before.size ? Infinity : Math.min(inode.size, before.size),
    )
    if (from === Infinity) continue
    inode.mergedEdits++
    if (from < before.size) inode.rewrites++
    if (inode.size !== before.size || !hasSameTimes(inode, before)) continue
    const { mtime, mtimeNs, ctime, ctimeNs } = inode
    rows.setHiddenEdits(inode, { count: (inode.hiddenEdits?.count ?? 0) + 1, mtime, mtimeNs, ctime, ctimeNs })
    changes.hidden.add(ino)
  }
}

/** The edits of a file that its times do not show yet. */
export function hiddenEditsOf(inode: Inode): HiddenEdits | undefined {
  return inode.hiddenEdits && hasSameTimes(inode, inode.hiddenEdits) ? inode.hiddenEdits : undefined
}

export function hasSameTimes(a: Times, b: Times): boolean {
  return TIMES.every((field) => a[field] === b[field])
}

/** The lowest offset at which the changes do not cancel out, however the extents were split. Infinity if there is none. */
function firstDifference(touched: readonly ExtentChange[], sources: Sources): number {
  if (touched.every(({ sign }) => sign > 0)) return touched.reduce((low, { off }) => Math.min(low, off), Infinity)
  // Each extent opens at its start and closes at its end, so that the edges of adjacent parts cancel out too.
  const edges = new Map<string, { at: number; sum: number }>()
  const add = ({ off, chunk, coff }: Extent, at: number, sign: number): void => {
    const key = `${chunk} ${coff - off} ${at}`
    const edge = edges.get(key)
    if (!edge) edges.set(key, { at, sum: sign })
    else if ((edge.sum += sign) === 0) edges.delete(key)
  }
  for (const change of touched) {
    for (const extent of sources.of(change)) {
      add(extent, extent.off, change.sign)
      add(extent, extent.off + extent.len, -change.sign)
    }
  }
  let low = Infinity
  for (const { at } of edges.values()) low = Math.min(low, at)
  return low
}

/** Looks through repacks. Their table has all those that a merge can undo. */
class Sources {
  readonly #table: RepackTable
  #byChunk: Map<number, { repack: Repack; ranges?: Extent[] }> | undefined

  constructor(table: RepackTable) {
    this.#table = table
  }

  /** Where the bytes of an extent were before the repacks. Only older ones count in turn, which rules out a cycle. */
  of(extent: Extent, olderThan = Infinity): Extent[] {
    this.#byChunk ??= new Map(
      this.#table
        .all()
        .reverse()
        .map((repack) => [repack.chunk, { repack }]),
    )
    const made = this.#byChunk.get(extent.chunk)
    if (!made || made.repack.n >= olderThan) return [extent]
    made.ranges ??= this.#table.sourcesOf(made.repack)
    const { off, len, coff } = extent
    return slice(made.ranges, coff, coff + len, off).flatMap((part) => this.of(part, made.repack.n))
  }
}
