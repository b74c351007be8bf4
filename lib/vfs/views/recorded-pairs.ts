/** Applies the recorded pairs (lib/tree/journal-pairs.ts) to the names that the tree has. */
import type { Source } from '../../log/facts.js'
import type { Replica } from '../../replica/replica.js'
import { JOURNALS, splitJournal, type Suffix } from '../../tree/companions.js'
import { plainName } from '../../tree/conflict-name.js'
import { isSameContent } from '../../tree/content-mark.js'
import type { Inode } from '../../tree/inode.js'
import type { Content } from '../../tree/merge/state.js'

interface Place {
  dir: number
  name: Buffer
}

/** The part of `ViewTree` that this needs. */
interface Names {
  fileAt(place: Place): Inode | undefined
  placeOf(inode: Inode): Place | undefined
  areConcurrent(a: number, b: number): boolean
}

/** `equal`: the journal was recorded for another version, which has the same content. */
export type Fit = 'belongs' | 'equal' | 'foreign'

export interface JournalPlace {
  place: Place
  suffix: Suffix
  /** The name of the database without the mark of a conflict copy. */
  plain: Place
  /** The file to which a program would apply the journal. */
  database: Inode | undefined
}

export class RecordedPairs {
  readonly #replica: Replica
  readonly #tree: Names

  constructor(replica: Replica, tree: Names) {
    this.#replica = replica
    this.#tree = tree
  }

  /** A journal without a record belongs to the database beside it, unless the two were written without knowledge of each other. */
  fit(database: Inode, journal: Inode): Fit {
    const { pairs } = this.#replica.tree.rows
    const verdict = pairs.verdict(database, journal)
    if (verdict === 'paired') return 'belongs'
    if (verdict === 'unknown')
      return this.#tree.areConcurrent(journal.version, database.version) ? 'foreign' : 'belongs'
    const recorded = this.contentOf(pairs.of(journal.version)[0].database!)
    return recorded && isSameContent(recorded, this.#contentNow(database)) ? 'equal' : 'foreign'
  }

  /** Whether a file beside a database has data that must not be applied to it. */
  isForeign(database: Inode, journal: Inode): boolean {
    return journal.stored.size > 0 && this.fit(database, journal) === 'foreign'
  }

  /** Undefined if the version has been replaced, and that is final. */
  contentOf(source: Source): Content | undefined {
    const { tree, applier } = this.#replica
    const [inode, file] = [tree.rows.pairs.inodesOf(source).at(0), tree.get(source.ino)]
    if (inode) return this.#contentNow(inode)
    if (source.version === 0) return { size: 0, extents: [] }
    return file?.isFile ? applier.versionOf(file, source.version) : undefined
  }

  #contentNow({ ino, stored }: Inode): Content {
    return { size: stored.size, extents: this.#replica.tree.rows.allExtents(ino) }
  }

  /** Undefined unless the file has, or had before a conflict, the name of a journal. */
  locate(journal: Inode, place = this.#tree.placeOf(journal)): JournalPlace | undefined {
    const unmarked = place && splitJournal(plainName(place.name))
    if (!unmarked) return undefined
    const stem = splitJournal(place.name)?.stem
    const database = stem && this.#tree.fileAt({ dir: place.dir, name: stem })
    return { place, suffix: unmarked.suffix, plain: { dir: place.dir, name: unmarked.stem }, database }
  }

  /**
   * A merge names a database and its journal independently. Until a device has put them together again, this returns the
   * members that a program here must see in place of those in the tree. Undefined if the tree has the right ones.
   */
  membersFor(view: { members(): Map<Suffix, Inode>; readonly names: unknown }): Map<Suffix, Inode> | undefined {
    const members = view.members()
    const main = members.get('')
    if (!main || !view.names) return undefined
    let isChanged = false
    for (const suffix of JOURNALS) {
      const there = members.get(suffix)
      if (there && this.isForeign(main, there)) isChanged = members.delete(suffix)
    }
    for (const journal of this.#replica.tree.rows.pairs.journalsOf(main)) {
      const found = [...members.values()].includes(journal) ? undefined : this.locate(journal)
      if (!found || members.get(found.suffix)?.size || !this.#isDisplaced(journal, found)) continue
      members.set(found.suffix, journal)
      isChanged = true
    }
    return isChanged ? members : undefined
  }

  /** Whether a merge, and no program, has left a recorded journal without its database. */
  #isDisplaced(journal: Inode, { place, database }: JournalPlace): boolean {
    const { rows, companions } = this.#replica.tree
    // A copy with equal contents does not stand in for a database that still exists, and may be unusable without its journal.
    const isAtHome = database && (journal.stored.size === 0 || this.fit(database, journal) === 'belongs')
    if (!rows.pairs.of(journal.version).at(0)?.database || isAtHome) return false
    return !companions.isOrdinary(journal, place.dir, place.name)
  }
}
