/**
 * A device keeps its journals beside the version of the database that they were written for (lib/vfs/views/). This
 * module maintains that across a resync, and handles the conflicts that happened while the device was away.
 */
import type { FactualOp } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'
import { JOURNALS, withSuffix } from '../tree/companions.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { GuardedTable } from '../vfs/views/guarded-table.js'

export interface GuardedParts {
  old: { db: Database; tree: Tree }
  replica: Replica
  /** Maps a file of the former tree to the current tree. */
  now(was: Inode): Inode | undefined
  /** Whether the two have the same version. */
  isUnchanged(was: Inode, now: Inode): boolean
  /** Whether this device was the last to write to a file of the former tree. */
  isOwn(was: Inode): boolean
  submit(op: FactualOp): void
}

/** Call it after the changes of the former index have been reapplied. */
export function keepGuarding(parts: GuardedParts): void {
  const {
    old,
    replica: { db, tree, clock },
  } = parts
  const guarded = new GuardedTable(db)
  for (const was of new GuardedTable(old.db).all().flatMap((ino) => old.tree.get(ino) ?? [])) {
    const main = parts.now(was)
    const [wasAt, home] = [placeOf(old.tree, was), main && placeOf(tree, main)]
    if (!main || !wasAt || !home) continue
    guarded.add(main.ino)
    for (const suffix of parts.isUnchanged(was, main) ? JOURNALS : []) {
      const wasJournal = old.tree.get(old.tree.lookup(wasAt.dir, withSuffix(wasAt.name, suffix)))
      const journal = wasJournal && parts.isOwn(wasJournal) ? parts.now(wasJournal) : undefined
      const from = journal && parts.isUnchanged(wasJournal!, journal) ? placeOf(tree, journal) : undefined
      const newName = withSuffix(home.name, suffix)
      if (!journal || !from || tree.lookup(home.dir, newName) !== 0) continue
      parts.submit({
        type: 'rename',
        parent: from.dir.ino,
        name: from.name,
        ino: journal.ino,
        newParent: home.dir.ino,
        newName,
        over: 0,
        exchange: false,
        time: clock.now(),
      })
    }
  }
}

function placeOf(tree: Tree, inode: Inode): { dir: Inode; name: Buffer } | undefined {
  const found = inode.nlink > 0 ? tree.rows.findName(inode.parent, inode.ino) : undefined
  return found && { dir: tree.get(found.parent)!, name: tree.openName(found.key, found.name) }
}
