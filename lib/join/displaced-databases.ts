/**
 * A merge names a database and its journal independently, and the journal's writer then brings them together. A resync
 * in between would make this device the writer of both, so it has to pair them itself.
 */
import { JOURNALS, splitSuffix } from '../tree/companions.js'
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
  const groups = new Map<string, { inode: Inode; place: Place }[]>()
  for (const ino of old.tree.rows.conflicts.keys()) {
    const inode = old.tree.get(ino)
    if (!inode?.isFile || inode.nlink !== 1 || old.now(ino) || old.isOwn(authorOf(inode))) continue
    const place = namesOf(old.tree, inode).at(0)
    if (!place) continue
    const { stem } = splitSuffix(plainName(place.name))
    const key = `${old.log.deviceOf(authorOf(inode)).toString('hex')}/${place.parent}/${stem.toString('latin1')}`
    if (!groups.get(key)?.push({ inode, place })) groups.set(key, [{ inode, place }])
  }
  return [...groups.values()].flatMap((group) => {
    const files: Members = new Map(group.map(({ inode, place }) => [splitSuffix(place.name).suffix, inode]))
    const main = group.find(({ inode }) => inode === files.get(''))
    const isUnambiguous = files.size === group.length && JOURNALS.some((suffix) => files.has(suffix))
    return main && isUnambiguous ? { files, from: { parent: main.place.parent, name: plainName(main.place.name) } } : []
  })
}
