/** The index returns the space of deleted rows to the disk in small steps, and the remaining rows are unchanged. */
import test from 'brittle'
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { IndexCompactor } from '../../lib/maintenance/index-compaction.js'
import { Database } from '../../lib/store/index/database.js'
import { indexThread } from '../../lib/store/index/index-thread.js'

const ROWS = 3000
const ROW_BYTES = 4000

test('an index whose rows were mostly deleted shrinks, and keeps the others', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'dfs-index-'))
  const db = Database.create(join(dir, 'index.db'))
  t.teardown(async () => {
    await indexThread(db).close()
    db.close()
    rmSync(dir, { recursive: true })
  })
  const sum = () =>
    db.sql.prepare('SELECT count(*) AS n, sum(num) AS nums, sum(length(data)) AS bytes FROM chunk_inline').get()
  // Keep a transaction open at all times, as the journal does.
  const commit = () => {
    db.sql.exec('COMMIT; BEGIN')
  }
  const compactor = new IndexCompactor({
    db,
    journal: {
      stopped: null,
      touched: () => {},
      settle: async () => {
        commit()
      },
    },
  })
  db.sql.exec('BEGIN')
  const add = db.sql.prepare('INSERT INTO chunk_inline VALUES (?, randomblob(?))')
  for (let num = 1; num <= ROWS; num++) add.run(num, ROW_BYTES)
  t.absent(compactor.isWorthIt, 'nothing is free')
  db.sql.exec('DELETE FROM chunk_inline WHERE num % 10 <> 0')
  commit()
  await indexThread(db).checkpoint()
  const before = { bytes: statSync(db.path).size, rows: sum() }
  t.ok(compactor.isWorthIt)

  await compactor.run(() => true)
  t.is(statSync(db.path).size, before.bytes, 'it gives way at once')
  await compactor.run(() => false)
  const { size } = statSync(db.path)
  t.ok(size < before.bytes / 5, `${before.bytes} bytes, then ${size}`)
  t.alike(sum(), before.rows)
  t.is(db.sql.pragma('integrity_check', { simple: true }), 'ok')
  t.absent(compactor.isWorthIt)
})
