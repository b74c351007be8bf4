/** Decides which journals belong to the version of a database that the tree has. */
import type { Files } from '../../file/files.js'
import type { ReadEngine } from '../../file/read.js'
import { Reading } from '../../file/reading.js'
import type { Replica } from '../../replica/replica.js'
import { isLiveJournal, JOURNALS, withSuffix } from '../../tree/companions.js'
import { plainName } from '../../tree/conflict-name.js'
import type { Inode } from '../../tree/inode.js'
import type { FileView, Members } from './file-view.js'
import type { ViewTree } from './view-tree.js'

export interface PairingHost {
  readonly files: Files
  readonly reader: Pick<ReadEngine, 'start'>
  readonly replica: Replica
}

const MAGIC_BYTES = 8

/**
 * A merge treats a database and its journal as two files, and may take them from different devices. The journal's
 * writer fixes that when it learns of the conflict. Until then, this returns the members that a program here must see
 * in place of those in the tree, or undefined if the tree has the right ones.
 */
export function repaired(view: FileView, tree: ViewTree, { replica }: PairingHost): Members<Inode> | undefined {
  const members = view.members()
  const main = members.get('')
  const home = view.names?.home
  if (!main || !home) return undefined
  const { rows } = replica.tree
  // If the database has lost its name, its journal may still have the matching one.
  const plain = rows.conflicts.has(main.ino) ? { dir: home.dir, name: plainName(home.name) } : home
  const displaced =
    tree.isOwn(main) || tree.isFinal(main.version)
      ? []
      : [...rows.conflicts.keys()]
          .map((ino) => rows.get(ino))
          .concat(plain === home ? [] : JOURNALS.map((suffix) => tree.fileAt(plain, suffix)))
          .flatMap((file) => (file?.parent === home.dir && file.nlink > 0 && file.size > 0 ? file : []))
          .filter((file) => !tree.isFinal(file.version))
  let isRepaired = false
  for (const suffix of JOURNALS) {
    const there = members.get(suffix)
    const isForeign = there && (tree.areConcurrent(there.version, main.version) || tree.isBesideOlderCopy(there, main))
    if (there && there.size > 0 && !isForeign) continue
    const name = withSuffix(plain.name, suffix)
    const right = displaced.find(
      (copy) =>
        plainName(tree.placeOf(copy)?.name ?? Buffer.alloc(0)).equals(name) && tree.wereUsedTogether(main, copy),
    )
    if (right) members.set(suffix, right)
    else if (there && there.size > 0) members.delete(suffix)
    else continue
    isRepaired = true
  }
  return isRepaired ? members : undefined
}

/** Whether SQLite would apply this journal, and no program here has written to it since its last flush. */
export function isReplayable(journal: Inode, { files, reader }: PairingHost): boolean {
  if (journal.size < MAGIC_BYTES || files.find(journal.ino)?.isDirty) return false
  try {
    const read = reader.start(journal, 0, MAGIC_BYTES)
    if (!(read instanceof Reading)) return isLiveJournal(Buffer.concat(read))
    read.done.catch(() => {
      /* the result is not needed */
    })
    read.cancel()
  } catch {
    /* SQLite cannot have read it either */
  }
  return false
}
