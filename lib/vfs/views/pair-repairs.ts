/** Works out the ops that put one journal beside its version of the database again. parted-journals.ts decides when. */
import { MAX_NAME_BYTES } from '../../limits.js'
import type { Source } from '../../log/facts.js'
import type { Suffix } from '../../tree/companions.js'
import { isConflictName } from '../../tree/conflict-name.js'
import type { Inode } from '../../tree/inode.js'
import type { PairRecord } from '../../tree/journal-pairs.js'
import { beside } from './file-view.js'
import type { JournalPlace } from './recorded-pairs.js'
import type { Place, ViewTree, ViewTreeHost } from './view-tree.js'

export type Repair = () => void

export class PairRepairs {
  readonly #host: ViewTreeHost
  readonly #tree: ViewTree

  constructor(host: ViewTreeHost, tree: ViewTree) {
    this.#host = host
    this.#tree = tree
  }

  /** Undefined if this version of a journal needs no repair. The files of a running program are left to its view. */
  of(source: Source): Repair | 'in use' | undefined {
    const { rows, companions } = this.#host.replica.tree
    const [journal, record] = [rows.pairs.holderOf(source), rows.pairs.of(source.version).at(0)]
    if (!journal) return record && this.#ofRemoved(record)
    const found = journal.nlink === 1 && journal.stored.size > 0 ? this.#tree.pairs.locate(journal) : undefined
    if (!found) return undefined
    const fit = found.database && this.#tree.pairs.fit(found.database, journal)
    if (fit === 'belongs' || (!fit && !record?.database)) return undefined
    if (companions.isOrdinary(journal, found.place.dir, found.place.name)) return undefined
    const database = record?.database && rows.pairs.holderOf(record.database)
    const move = database && this.#moving(journal, found, database)
    if (fit === 'equal' && !move) return () => this.#tree.recordPair(journal)
    if (this.#isOpen(journal)) return 'in use'
    const copy = move ?? (record?.database && this.#copying(journal, found, record.database))
    return copy ?? this.#separating(journal, found)
  }

  /** Moves the journal to its database, unless that has got another one. */
  #moving(journal: Inode, { place, suffix }: JournalPlace, database: Inode): Repair | undefined {
    const home = this.#tree.placeOf(database)!
    if (!this.#isFree(database, home, suffix)) return undefined
    return () => this.#tree.displace(journal, place, beside(home, suffix))
  }

  /** Recreates the database as a conflict copy. A rollback journal has no commit that would be worth it. */
  #copying(journal: Inode, { place, suffix, plain }: JournalPlace, source: Source): Repair | undefined {
    const { tree } = this.#host.replica
    const original = tree.rows.pairs.inodesOf(source).at(0) ?? tree.get(source.ino)
    const content = suffix === '-journal' || !original ? undefined : this.#tree.pairs.contentOf(source)
    if (!content?.size) return undefined
    return () => {
      const home = this.#tree.freeHome(plain, journal)
      this.#tree.recreate(original!, content, home)
      this.#tree.displace(journal, place, beside(home, suffix))
    }
  }

  /** A journal without its version of the database is kept and listed, under a name at which no program would apply it. */
  #separating(journal: Inode, { place, suffix, plain, database }: JournalPlace): Repair | undefined {
    if (!database && isConflictName(place.name) && this.#host.replica.tree.rows.conflicts.has(journal.ino))
      return undefined
    return () => this.#tree.displace(journal, place, beside(this.#tree.freeHome(plain, journal), suffix), true)
  }

  /** Brings back the journal of a database that one device has chosen, while another has removed both. */
  #ofRemoved({ journal: source, database: latest }: PairRecord): Repair | undefined {
    const { tree, applier } = this.#host.replica
    const { pairs } = tree.rows
    const journal = pairs.inodesOf(source).at(0)
    const grave = latest && journal && tree.rows.orphan(journal.ino)
    if (!journal || !grave?.name.length) return undefined
    const chosen = pairs.of(source.version).find(({ op, database }) => {
      const made = database && applier.order.to.unsettled.opOf(op)
      return made && 'basis' in made && made.basis?.keeps && this.#tree.areConcurrent(op, grave.op)
    })?.database
    // The merge has dropped the database if it equals the other one, apart from its journal.
    const database = chosen && (pairs.holderOf(chosen) ?? pairs.inodesOf(chosen).find((one) => tree.isPutAway(one)))
    const place = database && (this.#tree.placeOf(database) ?? tree.lostName(database))
    const name = tree.openName(grave.key, grave.name)
    const suffix = this.#tree.pairs.locate(journal, { dir: grave.parent, name })?.suffix
    if (!place || !suffix || !tree.get(place.dir)?.nlink) return undefined
    return () => {
      const isFree = database.nlink > 0 && this.#isFree(database, place, suffix)
      const home = isFree ? place : this.#tree.freeHome(place, journal)
      if (!isFree) this.#tree.recreate(database, this.#tree.pairs.contentOf(chosen)!, home)
      this.#tree.recreate(journal, this.#tree.pairs.contentOf(source)!, beside(home, suffix), source)
    }
  }

  /** Whether a journal may be put beside the database at `home`. */
  #isFree(database: Inode, home: Place, suffix: Suffix): boolean {
    const there = this.#tree.fileAt(home, suffix)
    if (there && (this.#isOpen(there) || (there.size > 0 && !this.#tree.pairs.isForeign(database, there)))) return false
    return !this.#host.files.find(database.ino)?.writers && home.name.length + suffix.length <= MAX_NAME_BYTES
  }

  #isOpen({ ino }: Inode): boolean {
    return (this.#host.files.find(ino)?.opens ?? 0) > 0
  }
}
