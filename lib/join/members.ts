/** Finds the files of a database by their names. The former tree has no headers, and both trees must agree. */
import { JOURNALS, splitSuffix, withSuffix, type Suffix } from '../tree/companions.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { Place } from './unshared-changes.js'

/** A file, under the empty suffix, and its journals. */
export type Members = Map<Suffix, Inode>

export function membersOf(tree: Tree, dir: Inode | undefined, stem: Buffer): Members {
  const members: Members = new Map()
  for (const suffix of dir?.isDir ? (['', ...JOURNALS] as const) : []) {
    const inode = tree.get(tree.lookup(dir!, withSuffix(stem, suffix)))
    if (inode?.isFile) members.set(suffix, inode)
  }
  return members
}

export function unitAt(tree: Tree, place: Place): Members {
  return membersOf(tree, tree.get(place.parent), mainName(tree, place))
}

/** The name of the database for one of its journals, and else the name itself. */
export function mainName(tree: Tree, { parent, name }: Place): Buffer {
  const { stem, suffix } = splitSuffix(name)
  const isJournal = JOURNALS.some((one) => one === suffix) && fileAt(tree, { parent, name: stem })
  return isJournal ? stem : name
}

export function fileAt(tree: Tree, { parent, name }: Place): Inode | undefined {
  const dir = tree.get(parent)
  const inode = dir?.isDir ? tree.get(tree.lookup(dir, name)) : undefined
  return inode?.isFile ? inode : undefined
}
