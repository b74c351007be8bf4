/**
 * The index: one SQLite database in WAL mode, shared by tree, log and store.
 *
 * Durability: this connection is the only writer. COMMIT runs at
 * synchronous=NORMAL, which writes the WAL but does not sync it; `syncWal`
 * fdatasyncs the WAL off the event loop, and only then is an fsync answered.
 * Automatic checkpoints are off: a worker with a connection of its own makes
 * them (log/checkpoint.ts).
 *
 * Nothing in it is readable without the keys but sizes, modes, owners and times.
 */
import { closeSync, existsSync, fdatasync, fdatasyncSync, fstatSync, fsyncSync, ftruncateSync, readSync, statSync, writeSync } from 'node:fs'
import { dirname } from 'node:path'
import { codeOf, fail, isDfsError, isFullError } from '../../errors.js'
import { migrateIndex, OLDEST_INDEX_VERSION } from '../../migrations/index-versions.js'
import { Signal } from '../../util/signal.js'
import { trimHeap } from '../../util/idle-memory.js'
import { fsyncPath } from '../../util/fsync-path.js'
import { Sqlite, type SqliteStatement } from '../../util/sqlite.js'
import { watchAutocommit } from './autocommit.js'
import { overwriteInPlace } from './in-place.js'
import { hasLostCommit, hasLostWal } from './wal-end.js'
import { addNotes, DAMAGE_ADVICE } from './damage-notes.js'
import { refuseUnverifiable } from './page-checks.js'
import { connect, createDatabase, countFrames, FRAME_BYTES, mapsWalIndex, PAGE_BYTES } from './connect.js'
import type { MetaKey, MetaValue } from './meta.js'
import { openSync } from '../../util/store-fs.js'
import { diskSize } from '../../util/disk-size.js'

export { FRAME_BYTES } from './connect.js'

export type Db = Sqlite
export type Statement = SqliteStatement

/**
 * Bumped when an older dfs could misread the index. 2: what was made durable last may be in the redo file beside it.
 * 3: names and removals are marked with their ops, so that other devices' can be merged. 4: what was is kept for a while.
 * 5: logs may have ops that append. 6: ops may state their basis, pins belong to paths, and history may be automatic.
 * 7: an absent setting means the safe default, and logs may have ops that release 1.2 does not know.
 */
export const INDEX_VERSION = 7
/** Added to the version while segments may lie in a back end (object-table.ts): an older dfs would take them for lost. */
export const WITH_BACKEND = 100

const SCHEMA = `
CREATE TABLE meta(key TEXT PRIMARY KEY, value) WITHOUT ROWID;

-- Who numbers inodes: ino = idx * 2^32 + counter. Index 0 holds the root alone.
CREATE TABLE incarnation(idx INTEGER PRIMARY KEY, id BLOB NOT NULL UNIQUE, device BLOB NOT NULL);

-- parent: of directories '..'; of others where the last name was given, 0 if not known.
-- version: id of the op that last changed the content.
CREATE TABLE inode(ino INTEGER PRIMARY KEY, mode INTEGER NOT NULL, nlink INTEGER NOT NULL, uid INTEGER NOT NULL,
  gid INTEGER NOT NULL, rdev INTEGER NOT NULL, size INTEGER NOT NULL, parent INTEGER NOT NULL, version INTEGER NOT NULL,
  atime INTEGER NOT NULL, atime_ns INTEGER NOT NULL, mtime INTEGER NOT NULL, mtime_ns INTEGER NOT NULL,
  ctime INTEGER NOT NULL, ctime_ns INTEGER NOT NULL, flags INTEGER NOT NULL, bytes INTEGER NOT NULL);

-- op: who placed the name, negative if by moving; 0: before the drive was shared.
CREATE TABLE dentry(parent INTEGER NOT NULL, key BLOB NOT NULL, name BLOB NOT NULL, ino INTEGER NOT NULL,
  op INTEGER NOT NULL, PRIMARY KEY(parent, key)) WITHOUT ROWID;

CREATE TABLE extent(ino INTEGER NOT NULL, off INTEGER NOT NULL, len INTEGER NOT NULL, chunk INTEGER NOT NULL,
  coff INTEGER NOT NULL, PRIMARY KEY(ino, off)) WITHOUT ROWID;

-- id: BLAKE3 of the sealed bytes; h: keyed hash of the plaintext; h48: its first 48 bits, which keep the index small.
-- seg 0: the sealed bytes are in chunk_inline.
CREATE TABLE chunk(num INTEGER PRIMARY KEY, h48 INTEGER NOT NULL, len INTEGER NOT NULL,
  refs INTEGER NOT NULL, seg INTEGER NOT NULL, off INTEGER NOT NULL, id BLOB NOT NULL, h BLOB NOT NULL);
CREATE INDEX chunk_h ON chunk(h48);
CREATE INDEX chunk_dead ON chunk(num) WHERE refs = 0;
CREATE TABLE chunk_inline(num INTEGER PRIMARY KEY, data BLOB NOT NULL);

CREATE TABLE xattr(ino INTEGER NOT NULL, key BLOB NOT NULL, name BLOB NOT NULL, value BLOB NOT NULL,
  PRIMARY KEY(ino, key)) WITHOUT ROWID;
CREATE TABLE symlink(ino INTEGER PRIMARY KEY, target BLOB NOT NULL);

CREATE TABLE log(inc INTEGER NOT NULL, seq INTEGER NOT NULL, hash BLOB NOT NULL, header BLOB NOT NULL, ops BLOB NOT NULL,
  PRIMARY KEY(inc, seq)) WITHOUT ROWID;
CREATE TABLE log_head(inc INTEGER PRIMARY KEY, seq INTEGER NOT NULL, hash BLOB NOT NULL, first INTEGER NOT NULL, bytes INTEGER NOT NULL);
-- The next op and inode that an incarnation of this device will number.
CREATE TABLE counter(inc INTEGER PRIMARY KEY, next_op INTEGER NOT NULL, next_ino INTEGER NOT NULL);
`

/** Since version 3: what drives of several devices need. */
const SHARED = `
-- Inodes without a name: unlinked but open, never linked (O_TMPFILE), or removed by an op that may yet be taken back
-- (then where it was, and by which op).
CREATE TABLE orphan(ino INTEGER PRIMARY KEY, parent INTEGER NOT NULL, key BLOB NOT NULL, name BLOB NOT NULL, op INTEGER NOT NULL);
-- Directories that were made concurrently under one name are one: the later number stands for the earlier.
CREATE TABLE alias(ino INTEGER PRIMARY KEY, target INTEGER NOT NULL);
-- Copies that a conflict has put beside another inode, and the op that did.
CREATE TABLE conflict(ino INTEGER PRIMARY KEY, of INTEGER NOT NULL, op INTEGER NOT NULL);
-- The names of the devices behind the incarnations, as their logs say.
CREATE TABLE author(inc INTEGER PRIMARY KEY, name TEXT NOT NULL);
-- Entries whose place in the order may yet change, by their place; how to take them back.
CREATE TABLE placed(key INTEGER NOT NULL, id BLOB NOT NULL, inc INTEGER NOT NULL, seq INTEGER NOT NULL, first INTEGER NOT NULL,
  count INTEGER NOT NULL, context BLOB NOT NULL, undo BLOB NOT NULL, PRIMARY KEY(key, id)) WITHOUT ROWID;
-- Of each incarnation: ops below final_op have their place for good; what its last entry had seen.
CREATE TABLE seen(inc INTEGER PRIMARY KEY, final_op INTEGER NOT NULL, context BLOB NOT NULL);
-- The devices of the drive and their certificates.
CREATE TABLE device(key BLOB PRIMARY KEY, certificate BLOB NOT NULL) WITHOUT ROWID;
-- Ops that set devices aside, by the entry that they are in.
CREATE TABLE IF NOT EXISTS aside(by INTEGER NOT NULL, seq INTEGER NOT NULL, n INTEGER NOT NULL, op BLOB NOT NULL, PRIMARY KEY(by, seq, n)) WITHOUT ROWID;
`

/** Since version 4: what was, within the retention (lib/tree/history.ts). */
const HISTORY = `
-- What: 0 an inode began to be, 1 content was replaced, 2 a name came to stand for something else; in the order of the ops.
-- how: 0 other, 1 create, 2 link, 3 unlink, 4 rename. t: when it was done, since: when this row was written, ms.
-- Content: the version, size and time before, and the version after. Names: in the directory ino, what it stood for before (0: nothing),
-- and whether that was its last name.
CREATE TABLE IF NOT EXISTS history(n INTEGER PRIMARY KEY, ino INTEGER NOT NULL, what INTEGER NOT NULL, how INTEGER NOT NULL, op INTEGER NOT NULL,
  t INTEGER NOT NULL, since INTEGER NOT NULL, after INTEGER NOT NULL, version INTEGER NOT NULL, size INTEGER NOT NULL,
  mtime INTEGER NOT NULL, mtime_ns INTEGER NOT NULL, key BLOB, name BLOB, was INTEGER NOT NULL, gone INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS history_ino ON history(ino);
CREATE INDEX IF NOT EXISTS history_gone ON history(was) WHERE gone = 1;
-- Extents before; length 0: none began there.
CREATE TABLE IF NOT EXISTS history_extent(n INTEGER NOT NULL, off INTEGER NOT NULL, len INTEGER NOT NULL, chunk INTEGER NOT NULL,
  coff INTEGER NOT NULL, PRIMARY KEY(n, off)) WITHOUT ROWID;
`

/** Since version 7: the facts of the ops in the history, and former permissions (history-facts.ts and history-permissions.ts in lib/tree). */
const HISTORY_FACTS = `
-- reason: its position in REASONS. ino, predecessor and is_save: the succession. NULL: the op has none.
CREATE TABLE IF NOT EXISTS history_fact(op INTEGER PRIMARY KEY, t INTEGER NOT NULL, reason INTEGER, ino INTEGER, predecessor INTEGER, is_save INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS history_fact_save ON history_fact(predecessor) WHERE is_save = 1;
-- acl: sealed; empty: there was none; NULL: the op has not changed it.
CREATE TABLE IF NOT EXISTS history_permission(n INTEGER PRIMARY KEY, ino INTEGER NOT NULL, t INTEGER NOT NULL, since INTEGER NOT NULL, mode INTEGER NOT NULL, uid INTEGER NOT NULL, gid INTEGER NOT NULL, parent INTEGER NOT NULL, acl BLOB);
CREATE INDEX IF NOT EXISTS history_permission_ino ON history_permission(ino, t);
`

/** Since version 7: which version of a database each version of a journal belongs to (lib/tree/journal-pairs.ts). */
const JOURNAL_PAIRS = `
-- n: the order of arrival. journal, database: versions. database is minus the inode if it was never written to. parting: 0 none, 1 a move, 2 a removal.
CREATE TABLE IF NOT EXISTS journal_pair(n INTEGER PRIMARY KEY, op INTEGER NOT NULL, journal INTEGER NOT NULL, journal_ino INTEGER NOT NULL, database INTEGER NOT NULL, database_ino INTEGER NOT NULL, parting INTEGER NOT NULL, UNIQUE(journal, op));
CREATE INDEX IF NOT EXISTS journal_pair_database ON journal_pair(database);
`

/** Since version 5: what ops that may yet change their places have appended (lib/tree/appended.ts). */
const APPENDED = `
CREATE TABLE IF NOT EXISTS appended(ino INTEGER NOT NULL, op INTEGER NOT NULL, off INTEGER NOT NULL, len INTEGER NOT NULL, root INTEGER NOT NULL, PRIMARY KEY(ino, op)) WITHOUT ROWID;
`

/** Since version 6: the references of the automatic history (lib/store/spare-chunks.ts, lib/tree/retired.ts). */
const SPARE = `
ALTER TABLE chunk ADD COLUMN past INTEGER NOT NULL DEFAULT 0;
CREATE INDEX chunk_spare ON chunk(seg, len) WHERE past > 0 AND past >= refs;
CREATE TABLE retired(ino INTEGER PRIMARY KEY);
`

/** Of drives whose order is a chain (lib/order/chain/tables.ts); empty in all others. */
const CHAIN = `
-- state: NULL once it is final. main: whether the order goes by it.
CREATE TABLE IF NOT EXISTS block(hash BLOB PRIMARY KEY, height INTEGER NOT NULL, inc INTEGER NOT NULL, seq INTEGER NOT NULL, bytes BLOB NOT NULL,
  context BLOB NOT NULL, state BLOB, main INTEGER NOT NULL) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS block_height ON block(height);
-- Ops of a log below op, and its entries up to seq, are in the block at this height or before.
CREATE TABLE IF NOT EXISTS block_place(inc INTEGER NOT NULL, op INTEGER NOT NULL, seq INTEGER NOT NULL, height INTEGER NOT NULL, PRIMARY KEY(inc, op)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS stamp(height INTEGER NOT NULL, n INTEGER NOT NULL, ino INTEGER NOT NULL, version INTEGER NOT NULL, stamp BLOB NOT NULL, PRIMARY KEY(height, n)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS stamp_version ON stamp(ino, version);
-- op: that made the file. height: of the block that brought the row, gone: that took it.
CREATE TABLE IF NOT EXISTS record_file(op INTEGER PRIMARY KEY, key BLOB NOT NULL, name BLOB NOT NULL, height INTEGER NOT NULL, gone INTEGER);
CREATE TABLE IF NOT EXISTS record(file INTEGER NOT NULL, n INTEGER NOT NULL, op INTEGER NOT NULL, data BLOB NOT NULL, height INTEGER NOT NULL, PRIMARY KEY(file, n)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS record_op ON record(op);
`

/** Empty until a file has been repacked (lib/tree/repack-table.ts). */
const REPACKS = `
CREATE TABLE IF NOT EXISTS repack(n INTEGER PRIMARY KEY, op INTEGER NOT NULL, ino INTEGER NOT NULL, chunk INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS repack_source(n INTEGER NOT NULL, off INTEGER NOT NULL, len INTEGER NOT NULL, chunk INTEGER NOT NULL,
  coff INTEGER NOT NULL, PRIMARY KEY(n, off)) WITHOUT ROWID;
`

/** Finds the names of an inode. Older versions keep it up to date without knowing it, so it needs no new version. */
const NAMES_BY_INODE = 'CREATE INDEX IF NOT EXISTS dentry_ino ON dentry(ino)'

export class Database {
  readonly sql: Db
  readonly path: string
  /** The index had a WAL when it was opened, so it had not been closed. */
  hasCrashed = false
  #walFd = -1
  #getMeta: Statement | undefined
  #setMeta: Statement | undefined
  #shmFd = -1
  #keptWalBytes = WAL_BYTES
  readonly #word = Buffer.alloc(4)
  #pages: Statement | undefined
  /** Bytes of content that were ever put into the index through this connection: the journal sizes its commits by it. */
  inlinedBytes = 0
  /** Emitted before a write that no transaction encloses. */
  readonly autocommitting = new Signal()

  protected constructor(sql: Db, path: string) {
    this.sql = sql
    this.path = path
    watchAutocommit(sql, () => this.autocommitting.emit())
  }

  /** Creates the index at `path`, empty but for its schema. */
  static create(path: string): Database {
    if (existsSync(path)) throw fail('STORE_EXISTS', `the index ${path} already exists`)
    overwriteInPlace(dirname(path))
    const sql = createDatabase(path)
    pragmas(sql)
    createSchema(sql)
    sql.pragma('wal_checkpoint(TRUNCATE)')
    const db = new Database(sql, path)
    // A checkpoint that finds no room for a larger database leaves the log as it is.
    db.#openWal()
    return db
  }

  /** An index without a disk, empty or as `serialize` gave it: for whoever makes a disk of his own beneath it. */
  protected static memory(image?: Buffer): Db {
    const sql = new Sqlite(image ?? ':memory:')
    pragmas(sql)
    if (!image) createSchema(sql)
    return sql
  }

  /** Another connection, for one consistent read of what was committed while this one writes on. */
  reader(): Db {
    return connect(this.path, { readonly: true })
  }

  /** Whether it was left by whoever was killed while he made it: no table is in it. False for what SQLite cannot read. */
  static isBlank(path: string): boolean {
    const sql = connect(path, { fileMustExist: true })
    try {
      return sql.prepare('SELECT 1 FROM sqlite_master').get() === undefined
    } catch {
      return false
    } finally {
      sql.close()
    }
  }

  /** Opens an existing index. STORE_NEWER if a later dfs wrote it, STORE_DAMAGED if SQLite cannot read it, ENOSPC if there is no room for its log or its upgrade. */
  static open(path: string): Database {
    let sql: Db | undefined
    let db: Database | undefined
    try {
      overwriteInPlace(dirname(path))
      refuseUnverifiable(path)
      const hasCrashed = existsSync(path + '-wal')
      if (!hasCrashed && hasLostWal(path)) addNotes(path, 'lost')
      sql = connect(path, { fileMustExist: true })
      pragmas(sql)
      const row = sql.prepare('SELECT value FROM meta WHERE key = ?').get('index_version') as { value: number } | undefined
      if (row === undefined) throw fail('STORE_DAMAGED', `the index ${path} has no format version; ${DAMAGE_ADVICE}`)
      const version = row.value < 2 * WITH_BACKEND ? row.value % WITH_BACKEND : row.value
      if (version > INDEX_VERSION) {
        throw fail('STORE_NEWER', `the index has format ${row.value}, but this version of dfs supports only up to ${INDEX_VERSION}; upgrade dfs`)
      }
      if (version < OLDEST_INDEX_VERSION) throw fail('STORE_DAMAGED', `the index has format ${row.value}, which no release of dfs has written; keep this store, and get the files from another device or a backup`)
      db = new Database(sql, path)
      db.hasCrashed = hasCrashed
      db.#openWal()
      if (hasCrashed && hasLostCommit(sql, db.#walFd)) addNotes(path, 'lost')
      if (version < INDEX_VERSION) db.#upgrade(version, row.value - version)
      sql.exec(HISTORY_FACTS)
      sql.exec(JOURNAL_PAIRS)
      db.#add(CHAIN)
      db.#add(REPACKS)
      db.#add(NAMES_BY_INODE)
      return db
    } catch (e) {
      if (db) db.close()
      else sql?.close()
      if (isDfsError(e)) throw e
      if (NO_ROOM.includes(codeOf(e))) throw fail('ENOSPC', `cannot open the index ${path}, because its disk is full; free some space there and try again`, e)
      // SQLite does not say why a sync has failed.
      if (codeOf(e) === 'SQLITE_IOERR_FSYNC') throw fail('EIO', `cannot write the index ${path}; check whether its disk is full or failing`, e)
      const what = e instanceof Error ? e.message : String(e)
      throw fail('STORE_DAMAGED', `cannot read the index ${path} (${what}); ${DAMAGE_ADVICE}`, e)
    }
  }

  /**
   * After a failed sync, with nobody using the index: writes all that its log holds into the index once more, and syncs
   * that. What is read back may be in the page cache alone, and no later sync of the log would cover it. Throws if the disk refuses.
   */
  static settle(path: string): void {
    const sql = connect(path, { fileMustExist: true })
    try {
      pragmas(sql)
      sql.pragma('synchronous = FULL')
      const [done] = sql.pragma('wal_checkpoint(TRUNCATE)') as { busy: number }[]
      if (done?.busy) throw fail('STORE_LOCKED', `the index ${path} is in use`)
    } finally {
      sql.close()
    }
  }

  /** One transaction: a crash leaves the older version. It is durable before anything is written that an older dfs would misread. */
  #upgrade(from: number, kept: number): void {
    this.sql.exec('BEGIN')
    migrateIndex(this.sql, from)
    this.setMeta('index_version', INDEX_VERSION + kept)
    this.sql.exec('COMMIT')
    this.syncWalNow()
  }

  /** Adds parts of the schema that an older store can do without. If the disk is full, the next open tries again. */
  #add(schema: string): void {
    try {
      this.sql.exec(schema)
    } catch (e) {
      if ((e as { code?: string }).code !== 'SQLITE_FULL') throw e
    }
  }

  /** Gives the clean pages of SQLite's cache back to the system; the kernel still has them. Not while a query is iterated. */
  releaseCache(): void {
    if (!this.sql.open) return
    this.sql.pragma('shrink_memory')
    trimHeap()
  }

  getMeta<Key extends MetaKey>(key: Key): MetaValue<Key> | undefined {
    this.#getMeta ??= this.sql.prepare('SELECT value FROM meta WHERE key = ?')
    return (this.#getMeta.get(key) as { value: MetaValue<Key> } | undefined)?.value
  }

  setMeta(key: MetaKey, value: string | number | Buffer): void {
    this.#setMeta ??= this.sql.prepare('INSERT OR REPLACE INTO meta VALUES (?, ?)')
    this.#setMeta.run(key, value)
  }

  /** Makes what was committed durable; resolves off the loop, rejects when the disk says no. */
  syncWal(): Promise<void> {
    return new Promise((resolve, reject) => {
      fdatasync(this.#walFd, (e) => (e ? reject(e) : resolve()))
    })
  }

  /** As syncWal, on this thread: for when nobody else waits and the disk answers faster than another thread wakes. */
  syncWalNow(): void {
    fdatasyncSync(this.#walFd)
  }

  /** Bytes of frames in the write-ahead log, which starts over without shrinking: mxFrame of the WAL-index header (walformat.html, 2.1). */
  walBytes(): number {
    if (this.#shmFd < 0) return countFrames(this.#walFd, fstatSync(this.#walFd).size) * FRAME_BYTES
    readSync(this.#shmFd, this.#word, 0, 4, 16)
    return this.#word.readUInt32LE(0) * FRAME_BYTES
  }

  /** Of the database as the open transaction sees it. */
  pages(): number { return (this.#pages ??= this.sql.prepare('PRAGMA page_count').pluck()).get() as number }

  get isOpen(): boolean { return this.sql.open }

  /** Bytes by which the database file grows when its log is checkpointed. */
  growthBytes(): number {
    return Math.max(0, this.pages() * PAGE_BYTES - (statSync(this.path, { throwIfNoEntry: false })?.size ?? 0))
  }

  /** Bytes of new rows that fit into pages which hold nothing. */
  reusableBytes(): number { return this.freePages() * PAGE_BYTES }

  /** Pages that hold nothing. */
  freePages(): number { return this.sql.pragma('freelist_count', { simple: true }) as number }

  /** Whether `shrink` does anything. */
  get canShrink(): boolean { return this.sql.pragma('auto_vacuum', { simple: true }) === INCREMENTAL }

  /** Moves pages from the end of the database into free ones, `pages` at most. The file is shorter after the next whole checkpoint. */
  shrink(pages: number): void { this.sql.exec(`PRAGMA incremental_vacuum(${pages})`) }

  /** The log is kept at least this long. */
  get keptWalBytes(): number { return this.#keptWalBytes }

  /** Bytes that the log still takes in blocks that it has. */
  logRoom(): number {
    return Math.max(0, fstatSync(this.#walFd).size - this.walBytes())
  }

  /** Checkpoints everything, and closes. May be called twice. */
  close(): void {
    if (!this.sql.open) return
    this.sql.close()
    // After SQLite has: closing a descriptor of the WAL-index drops this process's locks on it.
    for (const fd of [this.#walFd, this.#shmFd]) if (fd >= 0) closeSync(fd)
    this.#walFd = this.#shmFd = -1
  }

  /**
   * Writes zeros behind the log's frames: an fdatasync of a file that grows waits
   * for the file system's journal too, one that overwrites does not (twice as
   * fast on ext4). A zero frame has no valid salt: SQLite reads it as the end
   * (walformat.html, 4.2). And a commit has room when others have filled the
   * disk; so has the WAL-index, a block for so many frames.
   */
  #extendWal(): void {
    const disk = diskSize(dirname(this.path))
    const bytes = this.#keptWalBytes = Math.min(WAL_BYTES, Math.floor(disk.totalBytes * WAL_SHARE))
    // A small disk needs back what the log has grown by.
    if (bytes < WAL_BYTES) this.sql.pragma(`journal_size_limit = ${bytes}`)
    const affordable = Math.min(bytes, Math.floor(disk.freeBytes / WAL_FREE_TIMES))
    if (affordable < SHM_BLOCK_BYTES * 2) return
    extendWithinQuota(this.#walFd, affordable)
    fsyncSync(this.#walFd)
    if (this.#shmFd >= 0) extend(this.#shmFd, SHM_BLOCK_BYTES * Math.ceil(bytes / FRAME_BYTES / SHM_BLOCK_FRAMES + 1))
  }

  /** The WAL is not under POSIX locks, so that a descriptor of our own on it is safe (those on the database are not). */
  #openWal(): void {
    // SQLite makes the WAL at the first read or write.
    this.sql.prepare('SELECT count(*) FROM incarnation').get()
    if (!existsSync(this.path + '-wal')) this.setMeta('opened', Date.now())
    this.#walFd = openSync(this.path + '-wal', 'r+')
    if (mapsWalIndex(this.sql)) this.#shmFd = openSync(this.path + '-shm', 'r+')
    this.#extendWal()
    fsyncPath(dirname(this.path))
  }
}

/** The errors of a full disk. SQLite reports the second and third when it cannot extend the WAL-index. */
const NO_ROOM = ['SQLITE_FULL', 'SQLITE_IOERR_SHMOPEN', 'SQLITE_IOERR_SHMSIZE', 'ENOSPC', 'EDQUOT']
/** A value of the pragma auto_vacuum. */
const INCREMENTAL = 2
/** The log is kept at least this long; on a small disk, this share of it. */
const WAL_BYTES = 32 << 20
const WAL_SHARE = 0.05
/** It takes no more than this part of the free space. */
const WAL_FREE_TIMES = 4
/** The WAL-index grows by blocks, each for so many frames (walformat.html, 2). SQLite clears them itself before use. */
const SHM_BLOCK_BYTES = 32 << 10
const SHM_BLOCK_FRAMES = 4096

/** With real blocks, up to `bytes`. */
function extend(fd: number, bytes: number): void {
  const zeros = Buffer.alloc(1 << 20)
  for (let at = fstatSync(fd).size; at < bytes;) at += writeSync(fd, zeros, 0, Math.min(zeros.length, bytes - at), at)
}

/** A quota may allow less than the disk has free. */
function extendWithinQuota(fd: number, bytes: number): void {
  const { size } = fstatSync(fd)
  try {
    extend(fd, bytes)
  } catch (e) {
    if (!isFullError(e)) throw e
    ftruncateSync(fd, size + Math.floor((fstatSync(fd).size - size) / WAL_FREE_TIMES))
  }
}

export function createSchema(sql: Db): void {
  sql.exec('BEGIN')
  sql.exec(SCHEMA)
  sql.exec(SHARED)
  sql.exec(HISTORY)
  sql.exec(HISTORY_FACTS)
  sql.exec(JOURNAL_PAIRS)
  sql.exec(APPENDED)
  sql.exec(SPARE)
  sql.exec(CHAIN)
  sql.exec(REPACKS)
  sql.exec(NAMES_BY_INODE)
  sql.prepare('INSERT INTO meta VALUES (?, ?)').run('index_version', INDEX_VERSION)
  sql.exec('COMMIT')
}

function pragmas(sql: Db): void {
  sql.pragma('journal_mode = WAL')
  sql.pragma('synchronous = NORMAL')
  sql.pragma('wal_autocheckpoint = 0')
  sql.pragma('foreign_keys = OFF')
  sql.pragma('temp_store = MEMORY')
  sql.pragma('cache_size = -32768')
  // The file is ours alone until the next open: it never needs to shrink at close.
  sql.pragma('journal_size_limit = 67108864')
}
