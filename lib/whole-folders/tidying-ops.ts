/**
 * Recognizes the ops with which dfs tidies up after a merge. They carry no mark, so it goes by their names, which works
 * for the ops of other devices too.
 */
import { GitFolders } from '../git/directories.js'
import type { Op } from '../log/ops.js'
import { isConflictName } from '../tree/conflict-name.js'
import { folderName } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'

/** A conflict branch, or a reflog that is named like one (`conflictRef`). */
const CONFLICT_REF = /-conflict-[\w-]{1,40}-[0-9a-f]{5,16}$/

/** Whether only dfs gives this name to an entry of a git directory. */
export function isTidyingName(name: Buffer): boolean {
  return isConflictName(name) || CONFLICT_REF.test(name.toString('latin1'))
}

/** Use it only while the tree does not change. */
export class TidyingOps {
  readonly #git: GitFolders
  /** The files that tidying has created. They may have got another name since. */
  readonly #created = new Set<number>()

  constructor(private readonly tree: Tree) {
    this.#git = new GitFolders(tree)
  }

  /** Call it for the ops in their order. */
  isCertain(op: Op): boolean {
    if (op.type === 'content') {
      const file = this.tree.get(op.ino)
      const path = file && this.#git.of(file.parent)?.path
      if (this.#created.has(op.ino)) return true
      return path !== undefined && !path.startsWith('objects/') && isTidyingName(folderName(this.tree, file!))
    }
    if (op.type === 'rename') {
      // Choosing a version of the reftables renames a folder inside a git directory.
      const isTidying = (isConflictName(op.name) || isTidyingName(op.newName)) && !this.tree.get(op.ino)?.isDir
      return isTidying && [op.parent, op.newParent].every((dir) => this.#git.of(dir))
    }
    if ((op.type !== 'create' && op.type !== 'link') || !isTidyingName(op.name) || !this.#git.of(op.parent))
      return false
    this.#created.add(op.ino)
    return true
  }

  /**
   * dfs also brings back git's objects, creates its folders, and moves journals to their conflict copies. A
   * program could do the same, but not without other changes.
   */
  isLikely(op: Op): boolean {
    if (op.type === 'rename' && [op.name, op.newName].some(isConflictName)) return !this.tree.get(op.ino)?.isDir
    const dir = op.type === 'content' ? this.tree.get(op.ino)?.parent : 'parent' in op ? op.parent : undefined
    const path = dir === undefined ? undefined : this.#git.of(dir)?.path
    if (path === undefined) return false
    return path.startsWith('objects/') || (op.type === 'create' && this.tree.get(op.ino)?.isDir === true)
  }
}
