/**
 * A version of a file is its inode, and the op that wrote it last. Unlike a path with a time, that holds after any rename,
 * and depends on no clock. The numbers are those of this store.
 */
import { fail } from '../errors.js'
import type { Inode } from '../tree/inode.js'
import type { ContentThen, Past } from '../tree/past.js'
import type { Tree } from '../tree/tree.js'

export interface VersionHost {
  tree: Tree
  /** It must be in sync. */
  past: Past
}

export interface FoundVersion {
  inode: Inode
  content: ContentThen
  /** When it was written; -Infinity if that is older than the history. */
  sinceMs: number
}

export function versionId(ino: number, version: number): string {
  return `${ino}.${version}`
}

/** Throws EINVAL, and ENOENT if the history no longer has the version. */
export function findVersion({ tree, past }: VersionHost, id: string): FoundVersion {
  if (!/^\d{1,16}\.\d{1,16}$/.test(id)) throw fail('EINVAL', `"${id}" is not the ID of a version; see dfs log --json`)
  const [ino, version] = id.split('.').map(Number)
  const inode = tree.rows.get(ino)
  const steps = inode?.isFile ? past.contentsOf(ino) : []
  const count = inode?.version === version ? steps.length : steps.findLastIndex((step) => step.version === version)
  const content = inode?.isFile && count >= 0 ? past.contentAfter(ino, () => count) : undefined
  if (!inode || !content) throw fail('ENOENT', 'the history no longer has this version; list the versions again')
  return { inode, content, sinceMs: (steps[count - 1] ?? past.birthOf(ino))?.tMs ?? -Infinity }
}
