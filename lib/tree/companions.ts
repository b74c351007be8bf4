/**
 * Companions are the files that a database keeps beside its main file, under the same name with a suffix. A journal or
 * write-ahead log is valid only for the version of the database that it was written for: applied to another version, it
 * corrupts it (https://sqlite.org/howtocorrupt.html, "Mispairing database files and hot journals").
 */
import type { Tree } from './tree.js'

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

/** Whether the file of this name has a non-empty journal beside it. If so, the file alone is not the whole database. */
export function hasJournal(tree: Tree, parent: number, name: Buffer): boolean {
  const dir = tree.get(parent)
  return (
    dir !== undefined &&
    JOURNALS.some((suffix) => (tree.get(tree.lookup(dir, withSuffix(name, suffix)))?.size ?? 0) > 0)
  )
}

export const SQLITE_HEADER_BYTES = 20
const SQLITE_MAGIC = Buffer.from('SQLite format 3\0')
const JOURNAL_MAGIC = /^(d9d505f920a163d7|377f068[23])/
/** SQLite locks bytes of the page at 1 GiB, whatever the size of the database. */
const SQLITE_LOCK_PAGE = { start: 2 ** 30, end: 2 ** 30 + 512 }

/** Whether a file that begins with `header` is an SQLite database in WAL mode (https://sqlite.org/fileformat2.html). */
export function isWalDatabase(header: Buffer): boolean {
  return header.subarray(0, SQLITE_MAGIC.length).equals(SQLITE_MAGIC) && header[18] === 2
}

/** Whether a file that begins with `header` is a journal or write-ahead log that SQLite would apply. */
export function isLiveJournal(header: Buffer): boolean {
  return JOURNAL_MAGIC.test(header.toString('hex'))
}

export function isSqliteLock({ start, end }: { start: number; end: number }): boolean {
  return start >= SQLITE_LOCK_PAGE.start && end <= SQLITE_LOCK_PAGE.end
}
