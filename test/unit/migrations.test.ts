/** Opening an index upgrades it from the version of any release. */
import test, { type Assert } from 'brittle'
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { formerIndexIn } from '../../lib/join/resync.js'
import { MAX_TIME_S, MIN_TIME_S } from '../../lib/limits.js'
import { Database, INDEX_VERSION, WITH_BACKEND } from '../../lib/store/index/database.js'
import { MAX_INT } from '../../lib/util/codec.js'
import { Sqlite } from '../../lib/util/sqlite.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

/** Returns the path of the index of a closed drive, after running `statements` on it and setting its version. */
async function indexOf(t: Assert, version: number, statements = ''): Promise<string> {
  const dir = scratchDir(t)
  const drive = await Drive.create(dir)
  await drive.fs.writeFile('/file', 'content')
  await drive.close()
  const path = join(dir, 'index.db')
  const sql = new Sqlite(path)
  sql.exec(`${statements}; UPDATE meta SET value = ${version} WHERE key = 'index_version'`)
  sql.close()
  return path
}

/** The version, the schema, and all other rows. */
function contentsOf(path: string): { version: unknown; schema: unknown[]; rows: unknown[] } {
  const sql = new Sqlite(path)
  try {
    const tables = sql.prepare("SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY name").pluck().all()
    const rowsOf = (table: unknown): unknown[] =>
      sql.prepare(`SELECT * FROM ${table as string} ${table === 'meta' ? "WHERE key != 'index_version'" : ''}`).all()
    return {
      version: sql.prepare("SELECT value FROM meta WHERE key = 'index_version'").pluck().get(),
      schema: sql.prepare('SELECT sql FROM sqlite_master ORDER BY name').pluck().all(),
      rows: tables.map(rowsOf),
    }
  } finally {
    sql.close()
  }
}

test('an index of version 6 gets a new version, keeps its mark of a back end, and changes in no other way', async (t) => {
  for (const mark of [0, WITH_BACKEND]) {
    const path = await indexOf(t, 6 + mark)
    const before = contentsOf(path)
    Database.open(path).close()
    t.alike(contentsOf(path), { ...before, version: INDEX_VERSION + mark })
  }
})

test('the notices of version 6 move to their table', async (t) => {
  const ino = 2 ** 40 + 1
  const path = await indexOf(
    t,
    6,
    `DROP TABLE notice;
    INSERT INTO meta VALUES ('returned_items', '[[${ino},7,1000]]'), ('unapplied', '{"atMs":2000,"inos":[3,4]}')`,
  )
  Database.open(path).close()
  const sql = new Sqlite(path)
  t.teardown(() => sql.close())
  t.alike(sql.prepare('SELECT * FROM notice').raw(true).all(), [
    ['returned', ino, 7, 0, 1000],
    ['unapplied', 3, 0, 0, 2000],
    ['unapplied', 4, 0, 0, 2000],
  ])
})

test('an index of version 4 or 5 gets the schema of a new one', async (t) => {
  const { schema } = contentsOf(await indexOf(t, INDEX_VERSION))
  const to5 = 'DROP TABLE retired; DROP INDEX chunk_spare; ALTER TABLE chunk DROP COLUMN past'
  for (const path of [await indexOf(t, 5, to5), await indexOf(t, 4, `${to5}; DROP TABLE appended`)]) {
    Database.open(path).close()
    t.alike(contentsOf(path).schema, schema)
  }
})

test('the former index of an interrupted resync is upgraded too', async (t) => {
  const dir = scratchDir(t)
  renameSync(await indexOf(t, 4, 'UPDATE inode SET mtime = 1 << 60'), join(dir, 'before.db'))
  const current = Database.create(join(dir, 'index.db'))
  current.setMeta('anew', 1)
  const former = formerIndexIn(dir, current)!.open()
  t.teardown(() => [current, former].forEach((db) => db.close()), { force: true, order: -1 })
  t.is(former.getMeta('index_version'), INDEX_VERSION)
  t.is(former.sql.prepare('SELECT max(mtime) FROM inode').pluck().get(), MAX_TIME_S)
})

test('a step that fails leaves the index as it was', async (t) => {
  // The column that the second step adds is there already.
  const path = await indexOf(t, 4, 'DROP TABLE appended; DROP TABLE retired')
  const before = contentsOf(path)
  t.is(await codeOf(() => Database.open(path)), 'STORE_DAMAGED')
  t.alike(contentsOf(path), before)
})

test('an index that is newer, or older than all releases, is refused and stays as it is', async (t) => {
  for (const [version, code] of [
    [3, 'STORE_DAMAGED'],
    [INDEX_VERSION + 1, 'STORE_NEWER'],
    [INDEX_VERSION + 1 + WITH_BACKEND, 'STORE_NEWER'],
  ] as const) {
    const path = await indexOf(t, version)
    const before = contentsOf(path)
    t.is(await codeOf(() => Database.open(path)), code)
    t.alike(contentsOf(path), before)
  }
})

test('the integers of a snapshot cannot hold a time that needs the migration', (t) => {
  t.ok(MIN_TIME_S <= -MAX_INT - 1 && MAX_INT <= MAX_TIME_S)
})
