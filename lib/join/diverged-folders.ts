/** Finds the whole folders in which a resync must not mix this device's changes with those of the others (rebase.ts). */
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { WholeFolders } from '../tree/whole-folders.js'
import type { FormerIndex } from './former-index.js'
import type { UnsharedChanges } from './unshared-changes.js'

export interface DivergedFoldersHost {
  old: FormerIndex
  now: Tree
  changes: UnsharedChanges
  /** The present folder for a former one. */
  directoryNow(ino: number): Inode | undefined
  wasSeen(op: number): boolean
  /** Whether an interrupted run has begun to copy a former folder. */
  isCopied(was: Inode): boolean
}

/** A whole folder that has been copied together with the rejected changes in it (late-folders.ts). */
export interface LateFolder {
  top: Inode
  /** The inodes in the folder before anything is undone. */
  contents: number[]
  /** A rejected op may have destroyed earlier work that only this device had, which the copy then lacks. */
  hasEarlierWork: boolean
}

/**
 * Returns the former whole folders that both sides have changed, and takes their files out of `changes`. The `late` ones
 * count as changed by the others.
 */
export function takeDivergedFolders(host: DivergedFoldersHost, late: ReadonlyMap<number, LateFolder>): Inode[] {
  const { old, changes } = host
  // A folder that the removed device has made is no longer recognizable as a whole one.
  for (const { top, contents, hasEarlierWork } of late.values())
    if (!hasEarlierWork && !old.now(top.ino))
      for (const ino of [top.ino, ...contents]) if (!old.now(ino)) changes.touched.delete(ino)
  const [before, after] = [new WholeFolders(old.tree), new WholeFolders(host.now)]
  keepChangedFolders(host, after)
  const changed = new Set<number>()
  for (const [ino, { isNamed, isLinked }] of changes.touched) {
    const [was, folder] = [old.tree.get(ino), before.around(ino)]
    if (!was || !folder) continue
    // Choosing a version counts as a change, so that the opposite choice on another device cannot delete it.
    if (folder.ino === ino ? isLinked && !old.now(ino) : isNamed || changes.isChangedHere(was)) changed.add(folder.ino)
  }
  for (const ino of changes.leftFolders) {
    const folder = before.around(ino)
    if (folder) changed.add(folder.ino)
  }
  const diverged = [...changed]
    .map((ino) => old.tree.get(ino)!)
    .filter((was) => late.has(was.ino) || host.isCopied(was) || isChangedThere(host, was))
  const ours = new Set(diverged.map(({ ino }) => ino))
  const theirs = new Set<number>()
  for (const folder of diverged.flatMap(({ ino }) => host.directoryNow(ino) ?? []))
    for (const { inode } of namesBelow(host.now, folder)) theirs.add(inode.ino)
  const isTheirs = (ino: number): boolean => theirs.has(old.now(ino)?.ino ?? 0)
  for (const [ino, { isNamed }] of diverged.length > 0 ? [...changes.touched] : []) {
    // The folder itself still gets the name and the permissions that it had here.
    if (ours.has(ino) && old.now(ino)) continue
    const was = old.tree.get(ino)
    if (ours.has(before.around(ino)?.ino ?? 0)) changes.touched.delete(ino)
    else if (isNamed && was?.nlink && isTheirs(ino)) {
      // It was moved out of the folder here. The others keep theirs, so it becomes a copy.
      changes.recreate(ino)
      for (const { inode } of was.isDir ? namesBelow(old.tree, was) : []) changes.recreate(inode.ino)
    }
  }
  for (const ino of theirs) old.untouchable.add(ino)
  return diverged
}

/** A folder that this device has deleted stays whole if the others have changed, moved or chosen it. */
function keepChangedFolders(host: DivergedFoldersHost, after: WholeFolders): void {
  const { old, changes } = host
  const removed = [...changes.touched.keys()].flatMap((ino) => {
    const now = old.tree.get(ino)?.nlink ? undefined : old.now(ino)
    return now ? { ino, now, folder: after.around(now.ino) } : []
  })
  const isRenamed = ({ parent, ino }: Inode): boolean =>
    !host.wasSeen(Math.abs(host.now.rows.findName(parent, ino)?.op ?? 0))
  const kept = new Set(
    removed
      .filter(({ now, folder }) => folder?.ino === now.ino && (isRenamed(now) || hasUnseenChanges(host, now)))
      .map(({ now }) => now.ino),
  )
  for (const { ino, folder } of removed) if (folder && kept.has(folder.ino)) changes.touched.delete(ino)
}

function isChangedThere(host: DivergedFoldersHost, was: Inode): boolean {
  const { old } = host
  const now = host.directoryNow(was.ino)
  if (now && hasUnseenChanges(host, now)) return true
  // The others may only have removed something, or moved it out.
  for (const { parent, name, inode, op } of namesBelow(old.tree, was)) {
    if (!old.isThere(op)) continue
    const folder = old.now(parent)
    if (!old.now(inode.ino) || (folder && host.now.lookup(folder, name) === 0)) return true
  }
  return false
}

export function hasUnseenChanges(
  { now, wasSeen }: Pick<DivergedFoldersHost, 'now' | 'wasSeen'>,
  folder: Inode,
  except?: Inode,
): boolean {
  for (const { inode, op } of namesBelow(now, folder))
    if (inode.ino !== except?.ino && !(wasSeen(op) && wasSeen(inode.version))) return true
  return false
}

/** Each folder comes before its entries. `op` has placed the name. */
export function* namesBelow(
  tree: Tree,
  top: Inode,
): Generator<{ parent: number; name: Buffer; inode: Inode; op: number }> {
  const folders = new Set([top.ino])
  for (const parent of folders) {
    for (const { name, ino } of entriesOf(tree, parent)) {
      const inode = tree.get(ino)
      if (inode?.isDir) folders.add(inode.ino)
      if (inode)
        yield { parent, name, inode, op: Math.abs(tree.rows.named(parent, tree.keyOf(parent, name)!)?.op ?? 0) }
    }
  }
}
