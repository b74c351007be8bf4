/**
 * Companions are the files that a database keeps beside its main file, under the same name with a suffix. A journal or
 * write-ahead log is valid only for the version of the database that it was written for: applied to another version, it
 * corrupts it (https://sqlite.org/howtocorrupt.html, "Mispairing database files and hot journals").
 */

/** Companions that hold data: SQLite's rollback journal and write-ahead log, and DuckDB's write-ahead log. */
export const JOURNALS = ['-journal', '-wal', '.wal'] as const
/** SQLite's shared memory. It means nothing to another machine, and the first program to open it starts afresh. */
export const SHARED_MEMORY = '-shm'
export const COMPANIONS = [...JOURNALS, SHARED_MEMORY] as const

/** The empty suffix stands for the main file. */
export type Suffix = '' | (typeof COMPANIONS)[number]

export function withSuffix(name: Buffer, suffix: Suffix): Buffer {
  return suffix === '' ? name : Buffer.concat([name, Buffer.from(suffix)])
}

/** Splits the name of a companion. Any other name has the empty suffix. */
export function splitSuffix(name: Buffer): { stem: Buffer; suffix: Suffix } {
  const text = name.toString('latin1')
  const suffix = COMPANIONS.find((s) => text.length > s.length && text.endsWith(s)) ?? ''
  return { stem: name.subarray(0, name.length - suffix.length), suffix }
}

/** Like `splitSuffix`. Undefined unless the name is that of a journal. */
export function splitJournal(name: Buffer): { stem: Buffer; suffix: Suffix } | undefined {
  const parts = splitSuffix(name)
  return parts.suffix === '' || parts.suffix === SHARED_MEMORY ? undefined : parts
}

export const SQLITE_HEADER_BYTES = 20
const SQLITE_HEADER = /^SQLite format 3\0/
/** The magic number follows a checksum (https://duckdb.org/docs/stable/internals/storage). */
const DUCKDB_HEADER = /^.{8}DUCK/s
/** The format version 3007000, in the machine's byte order (https://sqlite.org/walformat.html). */
const SHARED_MEMORY_MAGIC = /^(18e22d00|002de218)/
const JOURNAL_MAGIC = /^(d9d505f920a163d7|377f068[23])/
/** SQLite locks bytes of the page at 1 GiB, whatever the size of the database. */
const SQLITE_LOCK_PAGE = { start: 2 ** 30, end: 2 ** 30 + 512 }

/** Whether a file that begins with `header` is an SQLite database in WAL mode (https://sqlite.org/fileformat2.html). */
export function isWalDatabase(header: Buffer): boolean {
  return SQLITE_HEADER.test(header.toString('latin1')) && header[18] === 2
}

export function isDatabase(header: Header): boolean {
  return [SQLITE_HEADER, DUCKDB_HEADER].some((magic) => magic.test(header?.toString('latin1') ?? ''))
}

/** Whether a file that begins with `header` is a journal or write-ahead log that SQLite would apply. */
export function isLiveJournal(header: Buffer): boolean {
  return JOURNAL_MAGIC.test(header.toString('hex'))
}

/** The first HEADER_BYTES of a file, or undefined if the file is missing or cannot be read. */
export type Header = Buffer | undefined
export const HEADER_BYTES = 64

/** An `unknown` file stays with its database like a companion, but dfs does not delete its contents unasked. */
export type CompanionKind = 'companion' | 'ordinary' | 'unknown'

/**
 * Decides whether a file that is named like a companion is one: `work-journal` may just as well be a diary. `own` is the
 * header of the file, and `main` reads that of the file without the suffix.
 */
export function companionKind(suffix: Suffix, own: Header, main: () => Header): CompanionKind {
  if (suffix === '') return 'ordinary'
  if (own && (isLiveJournal(own) || SHARED_MEMORY_MAGIC.test(own.toString('hex')))) return 'companion'
  const beside = main()
  if (beside && (suffix === '.wal' ? DUCKDB_HEADER : SQLITE_HEADER).test(beside.toString('latin1'))) return 'companion'
  // SQLite writes its magic number last, an encrypted database has none, and other databases use `.wal` too.
  const mayBe = !own || own.subarray(0, 8).every((byte) => byte === 0) || (suffix === '.wal' && !isText(own))
  return mayBe && !(beside && isText(beside)) ? 'unknown' : 'ordinary'
}

function isText(header: Buffer): boolean {
  // The end of the header may be in the middle of a character.
  return header.length > 0 && !header.includes(0) && !header.toString().slice(0, -1).includes('\ufffd')
}

export function isSqliteLock({ start, end }: { start: number; end: number }): boolean {
  return start >= SQLITE_LOCK_PAGE.start && end <= SQLITE_LOCK_PAGE.end
}
