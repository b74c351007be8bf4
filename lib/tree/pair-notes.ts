/**
 * The one place that decides which database a journal belongs to. Whenever an op of this device changes or names one of the
 * two, it records the versions that then lie side by side (docs/internals/units.md, "Pairs"). It goes by names alone.
 */
import { MAX_PAIRS, type Pair, type Source } from '../log/facts.js'
import { isFactual, type ContentOp, type FactualOp, type Op, type RenameOp, type UnlinkOp } from '../log/ops.js'
import { RecentMap } from '../util/recent-map.js'
import { JOURNALS, splitJournal, withSuffix } from './companions.js'
import { plainName } from './conflict-name.js'
import type { Inode } from './inode.js'
import type { Tree } from './tree.js'
import type { Place } from './writer/tree-writer.js'

const MAX_NEW_FILES = 8192
/** The smallest page of SQLite. Files of other sizes are spared the search for journals, unless they have had one. */
const PAGE_BYTES = 512

export class PairNotes {
  readonly #tree: Tree
  /** The names of the files that have not been written to yet. Finding a name would write all pending names to the index. */
  readonly #newFiles = new RecentMap<number, Place>(MAX_NEW_FILES)

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Call it just before the op is applied. An op that is submitted again loses its former pairs. */
  add(op: Op): void {
    if (!isFactual(op)) return
    const found = this.#pairsOf(op)
    if (found.length > 0) {
      // For each journal, the last pair counts.
      const pairs = [...new Map(found.map((pair) => [pair.journal.ino, pair])).values()]
      op.facts = { ...op.facts, pairs: pairs.slice(-MAX_PAIRS) }
    } else if (op.facts?.pairs) op.facts = { ...op.facts, pairs: undefined }
  }

  forget(): void {
    this.#newFiles.clear()
  }

  #pairsOf(op: FactualOp): Pair[] {
    if (op.type === 'create') {
      this.#newFiles.set(op.ino, op)
      // dfs recreates a removed journal only once.
      return op.facts?.reason === 'journal' && op.facts.source ? this.#moved(op.facts.source) : []
    }
    const file = op.type === 'xattr' ? undefined : this.#tree.get(op.ino)
    if (!file?.isFile) return []
    // A write to a database does not adopt the journal that a merge has put beside it.
    if (op.type === 'content')
      return this.#ofContent(op, file).filter((pair) => pair.journal.ino === file.ino || !this.#isForeign(pair))
    if (op.type === 'setattr') return op.facts?.reason === 'journal' ? this.#inPlace(file, file.stored.size) : []
    this.#newFiles.delete(op.ino)
    if (op.type === 'link') return this.#naming(op, file, op)
    if (op.type === 'unlink') return [...this.#kept(op), ...this.#parting(op, file, op)]
    return op.type === 'rename' ? this.#ofRename(op, file) : []
  }

  #ofContent(op: ContentOp, file: Inode): Pair[] {
    const created = this.#newFiles.get(op.ino)
    if (created) this.#newFiles.delete(op.ino)
    // Lines of text are neither a journal nor a database.
    if (op.appends) return this.#isRecorded(file) ? this.#inPlace(file, 0) : []
    if (!created) return this.#inPlace(file, op.size)
    const pairs = splitJournal(created.name) || op.size % PAGE_BYTES === 0 ? this.#at(file, op.size, created) : []
    return pairs.length === 0 || this.#fileAt(created) === file ? pairs : this.#inPlace(file, op.size)
  }

  #ofRename(op: RenameOp, file: Inode): Pair[] {
    const to = { parent: op.newParent, name: op.newName }
    const over = op.over === 0 ? undefined : this.#tree.get(op.over)
    this.#newFiles.delete(op.over)
    return [
      ...this.#kept(op),
      ...this.#parting(op, file, op),
      ...(over?.isFile ? this.#parting(op, over, to) : []),
      ...(over?.isFile && op.exchange ? this.#naming(op, over, op) : []),
      ...this.#naming(op, file, to),
    ]
  }

  /** The pairs of a file under its present names, once it has this size. */
  #inPlace(file: Inode, size: number): Pair[] {
    const tree = this.#tree
    return tree.rows
      .namesOf(file)
      .flatMap(({ parent, key, name }) => this.#at(file, size, { parent, name: tree.listedName(key, name) }))
  }

  #at(file: Inode, size: number, place: Place): Pair[] {
    const stem = splitJournal(place.name)?.stem
    if (!stem) {
      const mayBeDatabase = (size > 0 && size % PAGE_BYTES === 0) || this.#isRecorded(file)
      return mayBeDatabase ? this.#journalsAt(place, file).map((journal) => pairOf(journal, file)) : []
    }
    const database = size > 0 ? this.#fileAt({ parent: place.parent, name: stem }) : undefined
    return database && database !== file ? [pairOf(file, database)] : []
  }

  /** The file gets this name. */
  #naming(op: FactualOp, file: Inode, place: Place): Pair[] {
    const pairs = this.#at(file, file.stored.size, place)
    if (op.facts?.reason === 'journal' || !splitJournal(place.name)) return pairs
    // A program moves the two files one after the other, so this may still be the database that it is going to replace.
    const { pairs: known } = this.#tree.rows
    const own = known.of(file.version).at(0)?.database
    return pairs.filter(({ database }) => !own || known.verdict(database, file) === 'paired' || !known.holderOf(own))
  }

  /** The file loses this name. dfs reunites only the pairs that a merge has parted, so a program's choice is recorded. */
  #parting(op: RenameOp | UnlinkOp, file: Inode, place: Place): Pair[] {
    const { pairs } = this.#tree.rows
    if (op.facts?.reason === 'journal') return []
    const isMoved = op.type === 'rename' && (op.ino === file.ino || op.exchange)
    if (splitJournal(place.name) ?? splitJournal(plainName(place.name))) return isMoved ? this.#moved(file) : []
    // A database that has another name lives on there, and only a journal with another name can have gone along.
    const isLeft = (journal: Inode): boolean => isMoved || (file.nlink > 1 && journal.nlink === 1)
    return (this.#isRecorded(file) ? this.#journalsAt(place, file) : [])
      .filter((journal) => pairs.verdict(file, journal) === 'paired')
      .map((journal) => ({ ...pairOf(journal, file), parting: isLeft(journal) ? 'moved' : 'removed' }))
  }

  #moved(journal: Source): Pair[] {
    const database = this.#tree.rows.pairs.of(journal.version).at(0)?.database
    return database ? [{ ...pairOf(journal, database), parting: 'moved' }] : []
  }

  /** The choice of a database includes its journals, which another device may be removing with the opposite choice. */
  #kept(op: RenameOp | UnlinkOp): Pair[] {
    const { rows } = this.#tree
    const kept = op.basis?.keeps?.flatMap(({ ino }) => (ino !== op.ino && rows.get(ino)) || []) ?? []
    return kept
      .flatMap((file) => (file.isFile ? this.#inPlace(file, file.stored.size) : []))
      .filter((pair) => !this.#isForeign(pair))
  }

  #isForeign({ database, journal }: Pair): boolean {
    return this.#tree.rows.pairs.verdict(database, journal) === 'foreign'
  }

  #isRecorded(database: Inode): boolean {
    return this.#tree.rows.pairs.latestOf(database) !== undefined
  }

  #journalsAt({ parent, name }: Place, database: Inode): Inode[] {
    return JOURNALS.flatMap((suffix) => this.#fileAt({ parent, name: withSuffix(name, suffix) }) ?? []).filter(
      (journal) => journal !== database && journal.stored.size > 0,
    )
  }

  #fileAt({ parent, name }: Place): Inode | undefined {
    const tree = this.#tree
    const dir = tree.get(parent)
    const ino = dir ? tree.lookup(dir, name) : 0
    const inode = ino === 0 ? undefined : tree.get(ino)
    return inode?.isFile ? inode : undefined
  }
}

function pairOf(journal: Source, database: Source): Pair {
  return {
    journal: { ino: journal.ino, version: journal.version },
    database: { ino: database.ino, version: database.version },
  }
}
