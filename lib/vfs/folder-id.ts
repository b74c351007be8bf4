/** Identifies a folder regardless of its name, and in the same way after a resync. */
import type { Path } from '../api.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { split } from './path-api.js'

/** As DriveApi.folderId. */
export function folderIdOf(tree: Tree, path: Path): string | null {
  const found = identityAt(tree, path)
  return found?.isDirectory ? found.id : null
}

/**
 * The id of the inode at a path, without following symlinks. Undefined if there is none. The id changes when a merge
 * unites the folder with another one, because it then has the other's contents.
 */
export function identityAt(tree: Tree, path: Path): { id: string; isDirectory: boolean } | undefined {
  let at: Inode | undefined = tree.get(ROOT_INO)
  for (const name of split(path)) at = at?.isDir ? tree.get(tree.lookup(at, name)) : undefined
  if (!at) return undefined
  const united = tree.rows.aliasCounts().get(at.ino) ?? 0
  return { id: `${tree.globalId(at).toString('hex')}+${united}`, isDirectory: at.isDir }
}
