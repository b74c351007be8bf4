/**
 * A merge names a database and its journal independently, and a device then brings them together. A resync in between
 * makes new files, which are paired by their names, so it has to follow the former records.
 */
import { splitJournal } from '../tree/companions.js'
import { plainName } from '../tree/conflict-name.js'
import { isSameContent } from '../tree/content-mark.js'
import { authorOf, type Inode } from '../tree/inode.js'
import type { Content } from '../tree/merge/state.js'
import type { FormerIndex } from './former-index.js'
import { unitAt, type Members } from './members.js'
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
  const placeOf = (file: Inode): Place | undefined => (taken.has(file.ino) ? undefined : placeOfForeign(old, file))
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

/**
 * The conflict copies of other devices' databases whose journal this device has continued, beside an equal main file. That
 * pair has all their data. Their writer would have restored their journal, without which they may be corrupt.
 */
export function supersededDatabases(old: FormerIndex): Inode[] {
  const { conflicts, pairs } = old.tree.rows
  const contentOf = ({ ino, size }: Inode): Content => ({ size, extents: old.tree.rows.allExtents(ino) })
  return [...conflicts.keys()].flatMap((ino) => {
    const copy = old.tree.get(ino)
    const place = copy && placeOfForeign(old, copy)
    if (!place || unitAt(old.tree, place).size > 1 || pairs.journalsOf(copy).length > 0) return []
    const files = unitAt(old.tree, { ...place, name: plainName(place.name) })
    const main = files.get('')
    return main && main !== copy && files.size > 1 && isSameContent(contentOf(main), contentOf(copy)) ? copy : []
  })
}

/** The only name of a file that another device has written, and that only the former tree has. */
function placeOfForeign(old: FormerIndex, file: Inode): Place | undefined {
  const isForeign = file.isFile && file.nlink === 1 && !old.now(file.ino) && !old.isOwn(authorOf(file))
  return isForeign ? namesOf(old.tree, file).at(0) : undefined
}
