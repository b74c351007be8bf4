/**
 * Keeps git checkouts whole in a resync, as whole-folders/checkout-judge.ts and offline-work/emptied-folders.ts do in a
 * merge. The checkout of the other devices stays at the path, and rebase.ts copies this device's version beside it.
 */
import { INDEX } from '../git/checkout.js'
import { inodeBelow, isGitDirectory } from '../git/directories.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { WholeFolders } from '../tree/whole-folders.js'
import { checkoutEntries, type CheckoutFolders } from '../whole-folders/checkout-files.js'
import { namesBelow, type DivergedFoldersHost } from './diverged-folders.js'

export interface DivergedCheckout {
  /** In the former tree. */
  readonly ours: CheckoutFolders
  readonly theirs: CheckoutFolders
}

/** Returns the checkouts that both sides have switched to different branches, and takes their files out of `changes`. */
export function takeDivergedCheckouts(host: DivergedFoldersHost): DivergedCheckout[] {
  const { old, now, changes } = host
  const diverged = changedWorkTrees(host).flatMap((top) => {
    const [ours, theirs] = [checkoutAt(old.tree, top), checkoutAt(now, old.now(top.ino))]
    if (!ours || !theirs || new WholeFolders(old.tree).around(top.ino)) return []
    const [own, other] = [inodeBelow(old.tree, ours.gitDir, 'HEAD')!, inodeBelow(now, theirs.gitDir, 'HEAD')!]
    const isDiverged = changes.isChangedHere(own) && !host.wasSeen(other.version) && !old.isEqual(own, other)
    return isDiverged ? { ours, theirs } : []
  })
  for (const { ours, theirs } of diverged) {
    const own = new Set(entriesOfCheckout(old.tree, ours).map(({ inode }) => inode.ino))
    const others = new Set(entriesOfCheckout(now, theirs).map(({ inode }) => inode.ino))
    own.delete(ours.gitDir.ino)
    others.delete(theirs.gitDir.ino)
    for (const [ino, { isNamed }] of [...changes.touched]) {
      const was = old.tree.get(ino)
      const isTheirs = others.has(old.now(ino)?.ino ?? 0)
      if (own.has(ino) || (isTheirs && !was?.nlink)) changes.touched.delete(ino)
      else if (isTheirs && isNamed && was) {
        // It was moved out of the checkout here. The others keep theirs, so it becomes a copy.
        changes.recreate(ino)
        for (const { inode } of was.isDir ? namesBelow(old.tree, was) : []) changes.recreate(inode.ino)
      }
    }
    for (const ino of others) old.untouchable.add(ino)
  }
  return diverged
}

/** Amends `changes`, so that a work tree that one side has deleted comes back whole if the other has worked in it. */
export function keepWorkTrees(host: DivergedFoldersHost): void {
  const { old, now, changes } = host
  const isWork = ({ name, inode }: { name: Buffer; inode: Inode }): boolean => !inode.isDir && String(name) !== INDEX
  for (const top of changedWorkTrees(host)) {
    const theirs = host.directoryNow(top.ino)
    // They may only have deleted the repository, and kept the files.
    if (theirs) continue
    const files = [...namesBelow(old.tree, top)]
    if (!files.some((one) => isWork(one) && changes.isChangedHere(one.inode))) continue
    for (const { inode } of files) if (!old.now(inode.ino) && old.isStored(inode.ino)) changes.recreate(inode.ino)
  }
  const kept = new Set<number>()
  for (const ino of changes.touched.keys()) {
    const top = old.tree.get(ino)?.nlink ? undefined : checkoutAt(now, old.now(ino))?.top
    const files = top ? [...namesBelow(now, top)] : []
    if (files.some((one) => isWork(one) && !(host.wasSeen(one.op) && host.wasSeen(one.inode.version))))
      for (const inode of [top!, ...files.map((one) => one.inode)]) kept.add(inode.ino)
  }
  for (const ino of kept.size > 0 ? changes.touched.keys() : [])
    if (!old.tree.get(ino)?.nlink && kept.has(old.now(ino)?.ino ?? 0)) changes.touched.delete(ino)
}

/** The entries of a version of the checkout. Each folder comes before its entries. */
export function* entriesOfCheckout(
  tree: Tree,
  checkout: CheckoutFolders,
): Generator<{ parent: number; name: Buffer; inode: Inode }> {
  const filter = checkoutEntries(tree, checkout, new Set())
  const folders = [checkout.top.ino]
  for (const parent of folders) {
    for (const { name, ino } of entriesOf(tree, parent)) {
      const inode = tree.get(ino) && filter(parent, name, tree.get(ino)!)
      if (inode?.isDir) folders.push(inode.ino)
      if (inode) yield { parent, name, inode }
    }
  }
}

/** The former work trees around the changes of this device. */
function changedWorkTrees({ old: { tree }, changes }: DivergedFoldersHost): Inode[] {
  const folders = new Set([...changes.touched.keys()].flatMap((ino) => tree.get(ino)?.parent ?? []))
  for (const ino of folders) if (ino !== ROOT_INO && tree.get(ino)) folders.add(tree.get(ino)!.parent)
  return [...folders].flatMap((ino) => checkoutAt(tree, tree.get(ino))?.top ?? [])
}

/** The path in a `.git` file cannot be read here, so linked work trees and submodules are not found. */
function checkoutAt(tree: Tree, top: Inode | undefined): CheckoutFolders | undefined {
  const gitDir = top?.isDir && top.nlink > 0 ? inodeBelow(tree, top, '.git') : undefined
  return gitDir?.isDir && isGitDirectory(tree, gitDir) ? { top: top!, gitDir } : undefined
}
