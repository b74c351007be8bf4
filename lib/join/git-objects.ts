/**
 * In a resync, `git gc` on either side must not remove objects that the work of the other side may need. This does
 * what git/pruned-objects.ts does in a merge.
 */
import { INDEX } from '../git/checkout.js'
import { commonDirOf, GitFolders, inodeBelow, isGitDirectory } from '../git/directories.js'
import { isObject } from '../git/pruned-objects.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { hasUnseenChanges, namesBelow, type DivergedFoldersHost } from './diverged-folders.js'

/**
 * Amends `changes`, so that a repository that this device has changed keeps the objects of both sides. `copied` are the
 * whole folders that are copied as they are.
 */
export function keepGitObjects(host: DivergedFoldersHost, copied: readonly Inode[]): void {
  const { old, now, changes } = host
  const needed = new Set<number>()
  for (const ours of changedRepositories(host)) {
    if (copied.some((folder) => old.tree.isWithin(ours, folder))) continue
    const theirs = host.directoryNow(ours.ino)
    // The others have deleted the repository. A part of it would be useless.
    if (!theirs || !isGitDirectory(now, theirs)) {
      const files = [...namesBelow(old.tree, ours)]
      const hasWork = files.some(({ name, inode }) => String(name) !== INDEX && changes.isChangedHere(inode))
      for (const { inode } of hasWork ? files.filter((one) => old.isStored(one.inode.ino)) : []) {
        // It may be in their trash.
        old.untouchable.add(old.now(inode.ino)?.ino ?? 0)
        changes.recreate(inode.ino)
      }
      continue
    }
    if (old.untouchable.has(inodeBelow(now, theirs, 'objects')?.ino ?? 0)) continue
    for (const { path, ino } of objectsIn(old.tree, ours)) {
      const there = inodeBelow(now, theirs, path)
      if (there && (old.now(ino) || !host.wasSeen(there.version))) continue
      // An object without contents would make git fail.
      if (old.isStored(ino)) changes.recreate(ino)
    }
    if (hasUnseenChanges(host, theirs)) for (const { ino } of objectsIn(now, theirs)) needed.add(ino)
  }
  for (const ino of needed.size > 0 ? changes.touched.keys() : [])
    if (!old.tree.get(ino)?.nlink && needed.has(old.now(ino)?.ino ?? 0)) changes.touched.delete(ino)
}

function changedRepositories({ old: { tree }, changes }: DivergedFoldersHost): Inode[] {
  const folders = new GitFolders(tree)
  const parents = new Set(changes.leftFolders)
  for (const ino of changes.touched.keys()) parents.add(tree.get(ino)?.parent ?? 0)
  const found = new Map<number, Inode>()
  for (const parent of parents) {
    const folder = folders.of(parent)
    const repository = folder && commonDirOf(tree, folder.gitDir)
    if (repository) found.set(repository.ino, repository)
  }
  return [...found.values()]
}

export function* objectsIn(tree: Tree, repository: Inode): Generator<{ path: string; ino: number }> {
  const objects = inodeBelow(tree, repository, 'objects')
  for (const folder of objects?.isDir ? entriesOf(tree, objects.ino) : []) {
    for (const { name, ino } of tree.get(folder.ino)?.isDir ? entriesOf(tree, folder.ino) : []) {
      const path = `objects/${folder.name.toString('latin1')}/${name.toString('latin1')}`
      if (isObject(path)) yield { path, ino }
    }
  }
}
