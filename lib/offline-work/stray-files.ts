/**
 * A write brings a deleted folder back. But programs write some files merely because somebody has looked at the folder, or
 * has run a script in it. These are nobody's work, so a folder that has nothing else is deleted again. The history keeps them.
 */
import { isGitDirectory } from '../git/directories.js'
import { plainName } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { isRegenerated, PYTHON_CACHE } from '../tree/regenerated-files.js'
import { entriesOf } from '../tree/walk.js'
import { bytesOf } from './recent-ops.js'
import type { Scene } from './scene.js'

/** Recognizes a git directory that has lost its other files, including that of a submodule or a linked work tree. */
const GIT_DIRECTORY = /\/\.git(\/worktrees\/[^/]+|\/modules(\/(?!refs(\/|$))[^/]+)+)?$/

/** Whether a file or folder is no sign of work. To stage new contents, git writes objects besides its index. */
export function isStray({ tree, places }: Scene, inode: Inode): boolean {
  const dir = inode.nlink === 1 || (inode.isDir && inode.nlink > 0) ? tree.get(places.parentOf(inode)) : undefined
  if (!dir || inode.ino === ROOT_INO) return false
  const name = plainName(bytesOf(places.of(inode).name)).toString('latin1')
  if (inode.isDir) return name === PYTHON_CACHE
  const folder = dir.ino === ROOT_INO ? '' : places.of(dir).name
  const isIndex =
    name === 'index' && (isGitDirectory(tree, dir) || GIT_DIRECTORY.test(places.pathOf(dir).toString('latin1')))
  return inode.isFile && (isIndex || isRegenerated(name, folder))
}

/** Call it for each removed folder, after the rules that bring files back. */
export function removeStrays(scene: Scene, ino: number): void {
  const folder = scene.tree.get(ino)
  const removal = scene.ops.removals.get(ino)!
  if (!folder?.isDir || folder.nlink === 0 || !isDeleted(scene, folder)) return
  const found = straysIn(scene, folder, removal)
  // `git status` may only create and remove its lock.
  if (!found?.some((one) => isStray(scene, one) || scene.places.of(one).name === '.git')) return
  for (const one of [...found, folder]) scene.edits.remove(one, scene.places.of(one))
}

/** Whether a person has removed the folder, and nobody has moved it or created its namesake meanwhile. */
function isDeleted({ ops }: Scene, { ino }: Inode): boolean {
  const removal = ops.removals.get(ino)
  return removal !== undefined && !ops.isTidying(removal) && ops.writesTo(ino).every((id) => ops.hasSeen(removal, id))
}

/** Everything below the folder, contents first. Undefined if any of it may be wanted. */
function straysIn(scene: Scene, top: Inode, removal: number): Inode[] | undefined {
  const { tree, ops } = scene
  const found = [top]
  for (const folder of found) {
    for (const { ino } of folder.isDir ? entriesOf(tree, folder.ino) : []) {
      const inode = tree.get(ino)!
      // A write that has seen the removal shows that the folder is in use again.
      const isUnused = !scene.isBeingWritten(ino) && !ops.writesTo(ino).some((id) => ops.hasSeen(id, removal))
      if (!(inode.isDir && isDeleted(scene, inode)) && !(isUnused && isStray(scene, inode))) return undefined
      found.push(inode)
    }
  }
  return found.slice(1).reverse()
}
