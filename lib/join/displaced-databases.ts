/**
 * A merge names a database and its journal independently, and a device then brings them together. A resync in between
 * makes new files, which are paired by their names, so it has to follow the former records.
 */
import { splitJournal } from '../tree/companions.js'
import { plainName } from '../tree/conflict-name.js'
import { authorOf, type Inode } from '../tree/inode.js'
import type { FormerIndex } from './former-index.js'
import type { Members } from './members.js'
import { namesOf } from './reapply-names.js'
import type { Place } from './unshared-changes.js'

export interface DisplacedDatabase {
  files: Members
  /** The name that the main file has lost. Its conflict name would clash with those that its writer's entries bring. */
  from: Place
}

/** The databases of other devices that only the former tree has, and whose files a merge has moved to conflict names. */
export function displacedDatabases(old: FormerIndex): DisplacedDatabase[] {
  const { conflicts, pairs } = old.tree.rows
  const taken = new Set<number>()
  const placeOf = (file: Inode): Place | undefined =>
    file.isFile && file.nlink === 1 && !old.now(file.ino) && !old.isOwn(authorOf(file)) && !taken.has(file.ino)
      ? namesOf(old.tree, file).at(0)
      : undefined
  return [...conflicts.keys()].flatMap((ino) => {
    const main = old.tree.get(ino)
    const place = main && placeOf(main)
    if (!place) return []
    const files: Members = new Map([['', main]])
    for (const journal of pairs.journalsOf(main)) {
      const name = conflicts.has(journal.ino) ? placeOf(journal)?.name : undefined
      const suffix = name && splitJournal(plainName(name))?.suffix
      if (!suffix || files.has(suffix)) continue
      files.set(suffix, journal)
      taken.add(journal.ino)
    }
    return files.size > 1 ? { files, from: { parent: place.parent, name: plainName(place.name) } } : []
  })
}
