/**
 * Finds the databases that both a returning device and the others have changed. A database and its journals are valid
 * only together (tree/units.ts), so they are not compared file by file: the others' set stays as it is, and this
 * device's set becomes a conflict copy as a whole.
 */
import { SHARED_MEMORY, splitSuffix, withSuffix, type Suffix } from '../tree/companions.js'
import type { Inode } from '../tree/inode.js'
import { listingByNames } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { unitOf } from '../tree/units.js'

export type Members = Map<Suffix, Inode>

export interface DivergedDatabase {
  /** The directory in the former tree, and the name of the main file. */
  parent: number
  stem: Buffer
  /** The database's files in the former tree and in the current one. `was` includes a main file. */
  was: Members
  now: Members
}

export interface DivergedParts {
  /** The former tree, and the current one. */
  old: Tree
  now: Tree
  /** Maps a directory of the former tree to the current tree. */
  directoryNow(ino: number): Inode | undefined
  /** Whether a file of the former tree has content that the others have not seen. */
  isChangedHere(was: Inode): boolean
  /** Whether a file of the current tree has content that this device has not seen. */
  isChangedThere(now: Inode): boolean
  /** Whether a file of the current tree has a name that this device has not seen. */
  isNamedThere(now: Inode): boolean
  /** Maps a file of the former tree to the current tree. */
  fileNow(was: Inode): Inode | undefined
  /** Whether another device wrote a file of the former tree last. */
  isWrittenByOthers(was: Inode): boolean
  isEqual(was: Inode, now: Inode): boolean
}

/** `names` are the names, in the former tree, of the files that this device has changed. */
export function divergedDatabases(
  parts: DivergedParts,
  names: Iterable<{ parent: number; name: Buffer }>,
): DivergedDatabase[] {
  const seen = new Set<string>()
  const found: DivergedDatabase[] = []
  for (const { parent, name } of names) {
    const { stem } = splitSuffix(name)
    const key = `${parent}/${stem.toString('latin1')}`
    if (seen.has(key)) continue
    seen.add(key)
    const was = membersOf(parts.old, parts.old.get(parent), stem)
    const now = membersOf(parts.now, parts.directoryNow(parent), stem)
    const foreign = foreignJournals(parts, was)
    for (const suffix of foreign) was.delete(suffix)
    const isDiverged = foreign.some((suffix) => now.has(suffix)) || hasDiverged(parts, was, now)
    if (isDiverged) found.push({ parent, stem, was, now })
  }
  return found
}

/** The members that hold data. */
export function withData(members: Members): [Suffix, Inode][] {
  return [...members].filter(([suffix]) => suffix !== SHARED_MEMORY)
}

function membersOf(tree: Tree, dir: Inode | undefined, stem: Buffer): Members {
  const members: Members = new Map()
  if (!dir?.isDir) return members
  // The former tree has no headers, and both trees must agree on what a journal is.
  const { journals } = unitOf(listingByNames(tree, dir.ino), stem.toString('latin1'))
  for (const suffix of ['', ...journals.map((journal) => journal.suffix), SHARED_MEMORY] as const) {
    const inode = tree.get(tree.lookup(dir, withSuffix(stem, suffix)))
    if (inode?.isFile) members.set(suffix, inode)
  }
  return members
}

/** The journals of other devices that a merge on this device has put beside its own version of the main file. */
function foreignJournals(parts: DivergedParts, was: Members): Suffix[] {
  const main = was.get('')
  if (!main || !parts.isChangedHere(main) || parts.isWrittenByOthers(main)) return []
  const isForeign = (inode: Inode): boolean =>
    inode.size > 0 && !parts.isChangedHere(inode) && parts.isWrittenByOthers(inode)
  return withData(was)
    .filter(([, inode]) => isForeign(inode))
    .map(([suffix]) => suffix)
}

function hasDiverged(parts: DivergedParts, was: Members, now: Members): boolean {
  const [ours, theirs] = [withData(was), withData(now)]
  const main = was.get('')
  if (!main || [...ours, ...theirs].every(([suffix]) => suffix === '')) return false
  if (!ours.some(([, inode]) => parts.isChangedHere(inode))) return false
  const isSame = ([suffix, inode]: [Suffix, Inode]): boolean =>
    now.has(suffix) && parts.isEqual(inode, now.get(suffix)!)
  if (ours.length === theirs.length && ours.every(isSame)) return false
  // A journal that only this device has written to needs the main file, which the others have removed.
  if (!now.has('') && !parts.isChangedHere(main)) return true
  if (theirs.some(([, inode]) => parts.isChangedThere(inode))) return true
  // This device's journal would not end up beside its database if the others have taken its name, or moved the database.
  const named = [parts.fileNow(main), ...theirs.map(([, inode]) => inode)]
  return (
    ours.some(([suffix, inode]) => suffix !== '' && inode.size > 0) &&
    named.some((inode) => inode && parts.isNamedThere(inode))
  )
}
