/** Tells a resync what the journals of the former tree mean for their databases. */
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { FormerIndex } from './former-index.js'
import { mainName } from './members.js'
import { namesOf } from './reapply-names.js'

/** Whether this is a journal that a merge has taken from its database. It would corrupt any other that it came to lie beside. */
export function isPartedJournal(tree: Tree, file: Inode): boolean {
  if (!file.isFile || !tree.rows.pairs.of(file.version).at(0)?.database) return false
  return namesOf(tree, file).every((place) => mainName(tree, place).equals(place.name))
}

/**
 * Whether the others have the contents of the database `was`, but only as part of a transaction that this device has since
 * committed. The commit needs a write, or a program that rolls their copy back meanwhile would cause no conflict.
 */
export function hasEndedTransaction(old: FormerIndex, was: Inode, tree: Tree, now: Inode): boolean {
  const isPending = tree.rows.pairs.latestOf(now) !== undefined
  return isPending && old.tree.rows.pairs.journalsOf(was).length === 0 && old.isEqual(was, now)
}

/**
 * The others' conflict copy of an earlier state of the database whose `journal` this device has finished, if they have one.
 * It may be from the middle of a checkpoint or a commit, and is then only consistent with the journal.
 */
export function earlierCopyWith(old: FormerIndex, tree: Tree, journal: Inode): Inode | undefined {
  const databases = tree.rows.pairs.of(journal.version).map(({ database }) => database)
  const copy = databases[0] && tree.rows.pairs.holderOf(databases[0])
  if (!copy || old.former(copy.ino)) return undefined
  const own = databases.flatMap((database) => (database && old.former(database.ino)) ?? [])
  return own.some((was) => old.isEqual(was, copy)) ? undefined : copy
}
