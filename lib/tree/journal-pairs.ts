/**
 * Keeps the recorded pairs of a journal and a database (docs/internals/units.md, "Pairs"). A pair names two versions
 * that lay side by side on the device that made an op. That stays true in any order of the entries, so a row is never
 * undone, and it outlasts finality for as long as its journal exists.
 */
import { knob } from '../knobs.js'
import type { Source } from '../log/facts.js'
import type { Op } from '../log/ops.js'
import type { Database, Statement } from '../store/index/database.js'
import type { Inode } from './inode.js'
import { copyOf } from './merge/numbers.js'
import type { Grave } from './undo-record.js'

const PRUNED_ROWS = knob('journal-pairs.PRUNED_ROWS', 256)
/** Each new row pays for examining this many, so pruning keeps up. */
const PRUNED_PER_ROW = 2

interface Rows {
  get(ino: number): Inode | undefined
  conflictsOf(ino: number): ReadonlySet<number> | undefined
  orphan(ino: number): Grave | undefined
  flush(): void
}

export interface PairRecord {
  /** The op that has recorded it. */
  op: number
  journal: Source
  /** Undefined if a program has taken the two apart. */
  database: Source | undefined
}

/** `unknown`: the journal has no record, or a program has taken it from its database. */
export type Verdict = 'paired' | 'foreign' | 'unknown'

type Row = [n: number, op: number, journal: number, journalIno: number, database: number, ino: number, parting: number]

/** The values of the column `parting`. */
const PARTINGS = { none: 0, moved: 1, removed: 2 }

const COLUMNS = 'n, op, journal, journal_ino, database, database_ino, parting'

export class JournalPairs {
  /** The versions of the journals that may not lie beside their database. lib/vfs/views/parted-journals.ts takes them. */
  readonly suspects = new Set<number>()
  readonly #rows: Rows
  readonly #db: Pick<Database, 'sql'>
  readonly #insert: Statement
  readonly #delete: Statement
  readonly #ofJournal: Statement
  readonly #ofDatabase: Statement
  readonly #journalsOf: Statement
  readonly #after: Statement
  #isEmpty = true
  /** The last row that `prune` has examined, and how many it may examine. */
  #cursor = 0
  #credit = 0

  constructor(db: Pick<Database, 'sql'>, rows: Rows) {
    const query = (text: string): Statement => db.sql.prepare(text).raw(true)
    this.#db = db
    this.#rows = rows
    this.#insert = db.sql.prepare('INSERT OR IGNORE INTO journal_pair VALUES (NULL,?,?,?,?,?,?)')
    this.#delete = db.sql.prepare('DELETE FROM journal_pair WHERE n = ?')
    this.#ofJournal = query(`SELECT ${COLUMNS} FROM journal_pair WHERE journal = ?`)
    this.#ofDatabase = query(
      `SELECT ${COLUMNS} FROM journal_pair WHERE database = ? AND parting = 0 ORDER BY n DESC LIMIT 1`,
    )
    this.#journalsOf = query(
      'SELECT max(journal_ino), journal FROM journal_pair WHERE database = ? AND parting = 0 GROUP BY journal',
    )
    this.#after = query(`SELECT ${COLUMNS} FROM journal_pair WHERE n > ? ORDER BY n LIMIT ?`)
  }

  reload(): void {
    this.#isEmpty = this.#after.get(0, 1) === undefined
  }

  /** Call it for each op that is in a log. An op that is applied again changes nothing. */
  add(op: Op, id: number): void {
    const pairs = 'facts' in op ? op.facts?.pairs : undefined
    if (!pairs) return
    const written = op.type === 'content' ? op.ino : 0
    const after = (file: Source): Source => (file.ino === written ? { ino: written, version: id } : file)
    for (const pair of pairs) {
      const [journal, database] = [after(pair.journal), after(pair.database)]
      this.#insert.run(
        id,
        journal.version,
        journal.ino,
        keyOf(database),
        database.ino,
        PARTINGS[pair.parting ?? 'none'],
      )
      this.#credit += PRUNED_PER_ROW
      if (written === 0) this.suspects.add(journal.version)
    }
    this.#isEmpty = false
  }

  /** Call it when ops are taken back for good, because their ids may be used again. */
  takeBack(firstOp: number, count: number): void {
    if (count > 0 && !this.#isEmpty)
      this.#db.sql.prepare('DELETE FROM journal_pair WHERE op >= ? AND op < ?').run(firstOp, firstOp + count)
  }

  /** The records of one version of a journal, the latest first. */
  of(journalVersion: number): PairRecord[] {
    const rows = this.#isEmpty ? [] : (this.#ofJournal.all(journalVersion) as Row[])
    // A removal parts nothing if it has lost against a concurrent change.
    const isVoid = ([, , , , key, ino, parting]: Row): boolean =>
      parting === PARTINGS.removed && this.holderOf(sourceOf(key, ino)) !== undefined
    return rows
      .filter((row) => !isVoid(row))
      .sort(([a], [b]) => b - a)
      .map(recordOf)
  }

  /** The latest record of one version of a database. */
  latestOf(database: Source): PairRecord | undefined {
    const row = this.#isEmpty ? undefined : (this.#ofDatabase.get(keyOf(database)) as Row | undefined)
    return row && recordOf(row)
  }

  /** The journals that were recorded for one version of a database, and still exist in that version. */
  journalsOf(database: Source): Inode[] {
    const rows = this.#isEmpty ? [] : (this.#journalsOf.all(keyOf(database)) as [number, number][])
    return rows.flatMap(([ino, version]) => this.holderOf({ ino, version }) ?? [])
  }

  /** Whether a database has a journal under any name, or was chosen or moved with one that may have to come back. */
  needsJournal(database: Source): boolean {
    const latest = this.latestOf(database)
    if (!latest) return false
    const isWrite = [database, latest.journal].some(({ version }) => version === latest.op)
    return (!isWrite && this.inodesOf(latest.journal).length > 0) || this.journalsOf(database).length > 0
  }

  verdict(database: Source, journal: Source): Verdict {
    const records = this.of(journal.version)
    if (records.some((record) => record.database && keyOf(record.database) === keyOf(database))) return 'paired'
    return records.at(0)?.database ? 'foreign' : 'unknown'
  }

  /** The file with a name that has this version. A merge may have moved the version to a conflict copy. */
  holderOf(source: Source): Inode | undefined {
    return this.inodesOf(source).find((inode) => inode.nlink > 0)
  }

  /** The same, including removed files. */
  inodesOf({ ino, version }: Source): Inode[] {
    const copies = version === 0 ? [] : [copyOf(version), ...(this.#rows.conflictsOf(ino) ?? [])]
    return [ino, ...copies].flatMap((one) => this.#rows.get(one) ?? []).filter((inode) => inode.version === version)
  }

  /** Call it when a merge has moved, changed or removed this version of a journal or a database. */
  suspect(file: Source): void {
    if (this.of(file.version).length > 0) this.suspects.add(file.version)
    for (const { version } of this.journalsOf(file)) this.suspects.add(version)
  }

  /** Suspects all journals that exist, and those that are the last of an existing database. */
  suspectAll(): void {
    if (this.#isEmpty) return
    this.#rows.flush()
    const query = `SELECT journal FROM journal_pair JOIN inode ON ino = journal_ino AND version = journal AND nlink > 0
      UNION SELECT journal FROM journal_pair JOIN inode ON version = journal AND ino IN (SELECT ino FROM conflict)
      UNION SELECT journal FROM journal_pair JOIN inode ON ino = database_ino AND version = database AND nlink > 0`
    for (const version of this.#db.sql.prepare(query).pluck().all() as number[]) this.suspects.add(version)
  }

  /** Deletes some of the rows whose journal is gone for good. Call it when entries have become final. */
  prune(isFinal: (op: number) => boolean): void {
    if (this.#credit < PRUNED_ROWS.value) return
    const next = this.#after.all(this.#cursor, PRUNED_ROWS.value) as Row[]
    const end = next.findIndex(([, op]) => !isFinal(op))
    const rows = end < 0 ? next : next.slice(0, end)
    this.#credit -= rows.length
    this.#cursor = rows.length < PRUNED_ROWS.value ? 0 : rows.at(-1)![0]
    const mayExist = ({ ino, nlink }: Inode): boolean => nlink > 0 || !isFinal(this.#rows.orphan(ino)?.op ?? 0)
    for (const row of rows) if (!this.inodesOf(recordOf(row).journal).some(mayExist)) this.#delete.run(row[0])
  }
}

/** A file that was never written to has the version 0, and only its number tells it from others. */
function keyOf({ ino, version }: Source): number {
  return version || -ino
}

function sourceOf(key: number, ino: number): Source {
  return { ino, version: Math.max(key, 0) }
}

function recordOf([, op, journal, journalIno, key, ino, parting]: Row): PairRecord {
  const database = parting === PARTINGS.none ? sourceOf(key, ino) : undefined
  return { op, journal: { ino: journalIno, version: journal }, database }
}
