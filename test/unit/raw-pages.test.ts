/** Reading a damaged database without SQLite. */
import test, { type Assert } from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createDatabase, PAGE_BYTES } from '../../lib/store/index/connect.js'
import { copyIntactRows, type Gaps } from '../../lib/store/index/copy-intact.js'
import { RawPages } from '../../lib/store/index/raw-pages.js'
import { Sqlite } from '../../lib/util/sqlite.js'
import { scratchDir } from '../helpers/scratch.js'
import { seeded } from '../sim/network.js'

const VALUES = [
  null,
  0,
  1,
  -1,
  300,
  2 ** 31,
  -(2 ** 47),
  2n ** 62n,
  0.5,
  'tëxt',
  Buffer.alloc(0),
  Buffer.alloc(9000, 'x'),
]
const QUERIES = { numbered: 'SELECT n, value, added FROM numbered', keyed: 'SELECT n, value, key FROM keyed' }

function rowsOf(sql: Sqlite, table: keyof typeof QUERIES): Map<number, string> {
  const rows = sql.prepare(QUERIES[table]).raw().safeIntegers().all() as [bigint, ...unknown[]][]
  return new Map(rows.map((row) => [Number(row[0]), row.map((value) => `${typeof value} ${String(value)}`).join()]))
}

function filled(t: Assert, hasChecksums: boolean): { path: string; bytes: Buffer; sql: Sqlite } {
  const path = join(scratchDir(t), 'index.db')
  const file = hasChecksums ? createDatabase(path) : new Sqlite(path)
  const sql = new Sqlite(':memory:')
  t.teardown(() => sql.close())
  for (const one of [file, sql]) {
    one.exec(`BEGIN; CREATE TABLE incarnation(idx INTEGER PRIMARY KEY, id BLOB UNIQUE, device BLOB);
      CREATE TABLE numbered(n INTEGER PRIMARY KEY, value);
      CREATE TABLE keyed(value, key BLOB, n INTEGER, PRIMARY KEY(n, key)) WITHOUT ROWID`)
    for (let n = -20; n < 100; n++) {
      const value = VALUES.at(n % VALUES.length)
      one.prepare('INSERT INTO numbered VALUES (?, ?)').run(n * 2 ** 33, value)
      one.prepare('INSERT INTO keyed VALUES (?, ?, ?)').run(value, Buffer.alloc(200, n), n)
    }
    // Deleted rows stay in free pages, with valid checksums.
    one.exec('DELETE FROM keyed WHERE n BETWEEN 30 AND 70; ALTER TABLE numbered ADD COLUMN added DEFAULT 7; COMMIT')
  }
  file.close()
  return { path, bytes: readFileSync(path), sql }
}

function copied(path: string, bytes: Buffer): { sql: Sqlite; gaps: Gaps } {
  writeFileSync(path, bytes)
  const [pages, sql] = [new RawPages(path), new Sqlite(':memory:')]
  try {
    return { sql, gaps: copyIntactRows(pages, sql) }
  } finally {
    pages.close()
  }
}

for (const hasChecksums of [true, false]) {
  test(`whichever page is lost, each row is intact or lies in a gap (checksums: ${hasChecksums})`, (t) => {
    const { path, bytes, sql } = filled(t, hasChecksums)
    const [faults, lossless]: unknown[][] = [[], []]
    // Page 1 has the whole schema here. Without checksums, a zeroed overflow page looks like data.
    for (let page = 2; page <= bytes.length / PAGE_BYTES; page++) {
      const at = (page - 1) * PAGE_BYTES
      if (!hasChecksums && ![2, 5, 10, 13].includes(bytes[at])) continue
      const copy = copied(path, Buffer.from(bytes).fill(0, at, at + PAGE_BYTES))
      for (const table of ['numbered', 'keyed'] as const) {
        const [all, left] = [rowsOf(sql, table), rowsOf(copy.sql, table)]
        const isInGap = (n: number) => copy.gaps.get(table)?.some(({ from, to }) => from <= n && n <= to)
        for (const [n, row] of left) if (all.get(n) !== row) faults.push([page, table, 'wrong', n])
        for (const n of all.keys()) if (!left.has(n) && !isInGap(n)) faults.push([page, table, 'missing', n])
      }
      if (bytes[at] === 5) lossless.push(copy.gaps.size === 0)
      copy.sql.close()
    }
    t.alike(faults, [])
    t.alike(lossless, [hasChecksums], 'the pointer map leads to the rows below an interior page')
  })
}

test('random bytes in a database without checksums neither hang nor crash the reader', (t) => {
  const { path, bytes } = filled(t, false)
  const random = seeded(1)
  let withGaps = 0
  for (let round = 0; round < 150; round++) {
    const damaged = Buffer.from(bytes)
    for (let n = 0; n < 20; n++) {
      const page = 1 + Math.floor(random() * (bytes.length / PAGE_BYTES - 1))
      damaged[page * PAGE_BYTES + Math.floor(random() * (n % 2 ? 30 : PAGE_BYTES))] = random() * 256
    }
    const { sql, gaps } = copied(path, damaged)
    withGaps += Number(gaps.size > 0)
    sql.close()
  }
  t.ok(withGaps > 50)
})
