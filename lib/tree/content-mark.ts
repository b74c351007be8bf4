import type { Inode } from './inode.js'
import type { Content, Extent } from './merge/state.js'

/**
 * Identifies the stored content of a file, for code that must notice when it changes. A new op gives the file another
 * version, but a merge may not (merged-edits.ts).
 */
export interface ContentMark {
  readonly inode: Inode
  readonly version: number
  readonly size: number
  readonly mergedEdits: number
}

export function markContent(inode: Inode): ContentMark {
  return { inode, version: inode.version, size: inode.stored.size, mergedEdits: inode.mergedEdits }
}

/** Whether the content is still that of the mark. Pass the inode unless it has been pinned in the tree's cache. */
export function isUnchanged(mark: ContentMark, now: Inode = mark.inode): boolean {
  // An inode that was evicted and loaded again counts from 0.
  const edits = mark.inode.mergedEdits + (now === mark.inode ? 0 : now.mergedEdits)
  return now.ino === mark.inode.ino && now.version === mark.version && edits === mark.mergedEdits
}

/** Whether two contents consist of the same ranges of the same chunks. */
export function isSameContent(a: Content, b: Content): boolean {
  const isSame = (one: Extent, other: Extent): boolean =>
    one.off === other.off && one.len === other.len && one.chunk === other.chunk && one.coff === other.coff
  return (
    a.size === b.size && a.extents.length === b.extents.length && a.extents.every((e, i) => isSame(e, b.extents[i]))
  )
}
