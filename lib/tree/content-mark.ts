import type { Inode } from './inode.js'

/**
 * Identifies the stored content of a file, for code that must notice when it changes. The version alone does not: a
 * change that arrives late can be merged in before the last append, which still gives the file its version.
 */
export interface ContentMark {
  readonly inode: Inode
  readonly version: number
  readonly size: number
  readonly looseAppends: number
}

export function markContent(inode: Inode): ContentMark {
  return { inode, version: inode.version, size: inode.stored.size, looseAppends: inode.looseAppends }
}

/** Whether the content is still that of the mark. Pass the inode unless it has been pinned in the tree's cache. */
export function isUnchanged(mark: ContentMark, now: Inode = mark.inode): boolean {
  return (
    now.ino === mark.inode.ino &&
    now.version === mark.version &&
    now.stored.size === mark.size &&
    now.looseAppends === mark.looseAppends
  )
}
