/** Each page of the index has a checksum, in the database and in its WAL. */
import test, { type Assert } from 'brittle'
import { copyFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, FRAME_BYTES, PAGE_BYTES, WAL_HEADER_BYTES } from '../../lib/store/index/connect.js'
import { indexDamageOf } from '../../lib/store/index/damage-notes.js'
import { Database } from '../../lib/store/index/database.js'
import { hasChecksums } from '../../lib/store/index/page-checks.js'
import { Sqlite } from '../../lib/util/sqlite.js'
import { scratchDir } from '../helpers/scratch.js'

const ROWS = 40
const INTACT = { damagedPages: 0, correctedPages: 0, hasLostCommits: false, wasRebuilt: false, losses: [] }

const valueOf = (n: number): Buffer => Buffer.alloc(n === 0 ? 10_000 : 1000, `row ${n};`)
const damageOf = (path: string) => indexDamageOf({ path, getMeta: () => undefined }, Date.now()) ?? INTACT

/** Each row has its own commit. */
function filled(t: Assert): Database {
  const db = Database.create(join(scratchDir(t), 'index.db'))
  t.teardown(() => db.close(), { order: -1 })
  for (let n = 0; n < ROWS; n++) db.sql.prepare('INSERT INTO chunk_inline VALUES (?, ?)').run(n, valueOf(n))
  return db
}

function readRow({ sql }: Pick<Database, 'sql'>, n: number): Buffer | undefined {
  return sql.prepare('SELECT data FROM chunk_inline WHERE num = ?').pluck().get(n) as Buffer | undefined
}

/** Throws if a row is wrong. */
function countRows(db: Pick<Database, 'sql'>): number {
  const rows = Array.from({ length: ROWS }, (_, n) => readRow(db, n))
  if (rows.some((row, n) => row && !row.equals(valueOf(n)))) throw new Error('a row is wrong')
  return rows.filter(Boolean).length
}

function change(path: string, edit: (bytes: Buffer) => unknown): void {
  const bytes = readFileSync(path)
  edit(bytes)
  writeFileSync(path, bytes)
}

function using<T>(path: string, work: (db: Database) => T): T {
  const db = Database.open(path)
  try {
    return work(db)
  } finally {
    db.close()
  }
}

function codeOf(action: () => unknown): string | undefined {
  try {
    action()
    return undefined
  } catch (error) {
    return (error as { code: string }).code
  }
}

/** The files as a crash would leave them. */
function crashed(t: Assert, db: Database): string {
  const path = join(scratchDir(t), 'index.db')
  copyFileSync(db.path, path)
  writeFileSync(`${path}-wal`, readFileSync(`${db.path}-wal`).subarray(0, WAL_HEADER_BYTES + db.walBytes()))
  return path
}

test('a trailer has the magic, the number and the XXH64 of its page', (t) => {
  const path = join(scratchDir(t), 'small.db')
  const sql = connect(path)
  sql.exec("PRAGMA page_checksums = ON; CREATE TABLE t(a); INSERT INTO t VALUES ('text')")
  sql.close()
  const trailer = readFileSync(path).subarray(2 * PAGE_BYTES - 40)
  t.is(trailer.toString('latin1', 0, 4), 'DFSP')
  t.is(trailer.readUInt32LE(4), 2)
  // From `xxhsum -H1`, for the first 4,064 bytes of the page.
  t.is(trailer.readBigUInt64LE(8).toString(16), '64489366baecb0ff')
})

test('a flipped bit is corrected in the file, and reported', (t) => {
  const db = filled(t)
  db.close()
  const intact = readFileSync(db.path)
  const row = intact.indexOf('row 7;')
  const page = row - (row % PAGE_BYTES)
  const overflow = intact.lastIndexOf('row 0;')
  const places = { signature: 0, 'page size': 16, reserve: 20, schema: 100, type: page, row, overflow }
  const trailer = { magic: 4056, number: 4060, checksum: 4064, zeros: 4075, balance: 4095 }
  const all = [...Object.entries(places), ...Object.entries(trailer).map(([name, at]) => [name, page + at] as const)]
  for (const [i, [name, at]] of all.entries()) {
    change(db.path, (bytes) => (bytes[at] ^= 1 << (i % 8)))
    t.is(using(db.path, countRows), ROWS, name)
    t.is(readFileSync(db.path)[at], intact[at])
  }
  t.alike(damageOf(db.path), { ...INTACT, correctedPages: 3 })
})

test('worse damage fails only the queries that need the page, and the transaction goes on', (t) => {
  const harms: Record<string, (bytes: Buffer, page: number) => unknown> = {
    'two bits': (bytes, page) => (bytes[page + 4000] ^= 3),
    zeros: (bytes, page) => bytes.fill(0, page, page + PAGE_BYTES),
    'another page': (bytes, page) => bytes.copy(bytes, page, page + PAGE_BYTES, page + 2 * PAGE_BYTES),
  }
  for (const [name, harm] of Object.entries(harms)) {
    const made = filled(t)
    made.close()
    change(made.path, (bytes) => harm(bytes, bytes.indexOf('row 20;') & ~(PAGE_BYTES - 1)))
    const db = Database.open(made.path)
    t.teardown(() => db.close(), { order: -1 })
    db.sql.exec('BEGIN')
    db.setMeta('name', 'before')
    t.is(
      codeOf(() => readRow(db, 20)),
      'SQLITE_CORRUPT_INDEX',
      name,
    )
    t.alike(readRow(db, 30), valueOf(30))
    db.sql.exec('COMMIT; BEGIN')
    db.setMeta('name', 'after')
    t.is(
      codeOf(() => db.sql.exec('DELETE FROM chunk_inline WHERE num = 20')),
      'SQLITE_IOERR_DATA',
    )
    t.absent(db.sql.inTransaction, 'a change that fails halfway cannot be committed')
    t.is(db.getMeta('name'), 'before')
    t.alike(damageOf(db.path), { ...INTACT, damagedPages: 1 })
  }
})

test('a transaction that overwrites its own frames has valid pages', (t) => {
  const db = filled(t)
  db.sql.exec('PRAGMA cache_size = 2; BEGIN')
  const update = db.sql.prepare('UPDATE chunk_inline SET data = ? WHERE num = ?')
  for (const fill of [(n: number) => valueOf(n).reverse(), valueOf])
    for (let n = 0; n < ROWS; n++) update.run(fill(n), n)
  db.sql.exec('COMMIT')
  const path = crashed(t, db)
  t.alike([using(path, countRows), using(path, countRows), damageOf(path)], [ROWS, ROWS, INTACT])
})

test('a SQLite without the checksums reads the WAL of a crashed index, and leaves valid pages', (t) => {
  const path = crashed(t, filled(t))
  const sql = new Sqlite(`file:${path}?vfs=unix`)
  t.is(countRows({ sql }), ROWS)
  sql.close()
  t.absent(existsSync(`${path}-wal`))
  t.alike([using(path, countRows), damageOf(path)], [ROWS, INTACT])
})

test('after a crash, a flipped bit in the WAL is corrected, and other damage is reported', (t) => {
  const db = filled(t)
  const middle = WAL_HEADER_BYTES + 50 * FRAME_BYTES
  const after = (edit: (bytes: Buffer) => unknown) => {
    const path = crashed(t, db)
    change(`${path}-wal`, edit)
    return { isWhole: using(path, countRows) === ROWS, ...damageOf(path) }
  }
  t.alike(
    after((wal) => (wal[middle + 1000] ^= 128)),
    { ...INTACT, isWhole: true, correctedPages: 1 },
  )
  const reported = { ...INTACT, isWhole: false, hasLostCommits: true }
  t.alike(
    after((wal) => (wal[middle + 20] ^= 1)),
    reported,
    'the header of a frame',
  )
  t.alike(
    after((wal) => wal.fill(0, middle, middle + FRAME_BYTES)),
    reported,
    'a whole frame',
  )
  t.alike(
    after((wal) => (wal[17] ^= 1)),
    reported,
    'a salt',
  )
  t.alike(
    after((wal) => wal.fill(0, 0, PAGE_BYTES)),
    reported,
    'the first block',
  )
  t.alike(
    after((wal) => wal.fill(0, wal.length - FRAME_BYTES, wal.length - PAGE_BYTES)),
    { ...INTACT, isWhole: false },
    'an unfinished commit',
  )
})

test('a WAL that is missing beside its WAL-index is reported', (t) => {
  const db = filled(t)
  const path = join(scratchDir(t), 'index.db')
  for (const suffix of ['', '-shm']) copyFileSync(db.path + suffix, path + suffix)
  t.alike([using(path, countRows), damageOf(path).hasLostCommits], [0, true])
})

test('a checkpoint passes a damaged frame on, and only its rows fail', (t) => {
  const db = filled(t)
  const wal = readFileSync(`${db.path}-wal`)
  const at = wal.lastIndexOf('row 20;')
  writeFileSync(`${db.path}-wal`, wal.fill(0, at, at + 5), { flag: 'r+' })
  db.close()
  t.absent(existsSync(`${db.path}-wal`))
  t.alike(
    using(db.path, (again) => readRow(again, ROWS - 1)),
    valueOf(ROWS - 1),
  )
  t.is(
    codeOf(() => using(db.path, countRows)),
    'SQLITE_CORRUPT_INDEX',
  )
})

test('other databases stay as they are', (t) => {
  const path = join(scratchDir(t), 'other.db')
  const sql = connect(path)
  sql.exec('PRAGMA journal_mode = WAL; CREATE TABLE t(a); INSERT INTO t VALUES (zeroblob(20000))')
  t.absent(hasChecksums(sql))
  sql.close()
  t.absent(readFileSync(path).includes('DFSP'))
})
