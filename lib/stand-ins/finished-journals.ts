/**
 * Finds the database journals that a batch of changes has finished. A version of the database that was written while
 * its journal was in use may be half a transaction, so it must not be shown as a former version once the journal is
 * gone. An earlier version is no better if the journal was a write-ahead log, because it lacks committed transactions.
 */
import type { ChangeSet } from '../tree/changes.js'
import { JOURNALS, splitSuffix } from '../tree/companions.js'
import type { Tree } from '../tree/tree.js'

/**
 * `main` is the file that has the database's name now. Its versions from before the op `since` may still be shown.
 * If `since` is 0, none may.
 */
export interface FinishedJournal {
  main: number
  since: number
}

export function finishedJournals(changes: ChangeSet, tree: Tree): FinishedJournal[] {
  const found: FinishedJournal[] = []
  const note = (parent: number, key: Buffer, sealed: Buffer, since: number) => {
    const { stem, suffix } = splitSuffix(tree.openName(key, sealed))
    const dir = JOURNALS.some((one) => one === suffix) ? tree.get(parent) : undefined
    if (dir) found.push({ main: tree.lookup(dir, stem), since: suffix === '-journal' ? since : 0 })
  }
  for (const [parent, names] of changes.dentries) {
    for (const [key, old] of names) if (old) note(parent, Buffer.from(key, 'latin1'), old.name, Math.abs(old.op))
  }
  // In its TRUNCATE mode, SQLite empties the journal and keeps it.
  for (const [ino, old] of changes.inodes) {
    const inode = old && old.size > 0 ? tree.get(ino) : undefined
    const place =
      inode?.isFile && inode.size === 0 && inode.nlink > 0 ? tree.rows.findName(inode.parent, ino) : undefined
    if (place) note(place.parent, place.key, place.name, 0)
  }
  return found
}
