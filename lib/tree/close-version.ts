/** Keeps a saved version of a whole folder as private as the folder (docs/internals/merging.md, "Permissions"). */
import { foldersFrom, permissionsOf } from './inode-permissions.js'
import { S_IFMT, type Inode } from './inode.js'
import { closedBy, closedByFolders } from './permissions.js'
import type { Tree } from './tree.js'
import { entriesOf } from './walk.js'
import type { TreeWriter } from './writer/tree-writer.js'

/** Lowers each mode in `version` to what the entry with the same path in `folder` allows. */
export function closeVersion(writer: TreeWriter, tree: Tree, version: Inode, folder: Inode): void {
  const close = (copy: Inode, original: Inode, closedAbove = 0): void => {
    const closed = closedAbove | closedBy(permissionsOf(tree, copy), permissionsOf(tree, original))
    writer.close(copy, closed)
  }
  const [left, entered] = [foldersFrom(tree, folder.parent), foldersFrom(tree, version.parent)]
  close(version, folder, closedByFolders(permissionsOf(tree, version), left, entered))
  const pairs = [[version, folder]]
  for (const [copies, originals] of pairs) {
    for (const { name, ino } of entriesOf(tree, copies.ino)) {
      const [copy, original] = [tree.get(ino), tree.get(tree.lookup(originals, name))]
      if (!copy || !original || (copy.mode & S_IFMT) !== (original.mode & S_IFMT)) continue
      close(copy, original)
      if (copy.isDir) pairs.push([copy, original])
    }
  }
}
