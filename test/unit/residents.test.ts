import test from 'brittle'
import { join } from 'node:path'
import { Database } from '../../lib/store/index/database.js'
import { ChunkUse } from '../../lib/cache/chunk-use.js'
import { scratchDir } from '../helpers/scratch.js'

test('a cache begins to count uses, and ends, some thousand chunks at a time', (t) => {
  const db = Database.create(join(scratchDir(t), 'index.db'))
  t.teardown(() => db.close())
  const chunkUse = new ChunkUse(db)
  const insert = db.sql.prepare(
    "INSERT INTO chunk(num, h48, len, refs, seg, off, id, h) VALUES (?, 0, 1, 1, ?, 0, x'', x'')",
  )
  db.sql.exec('BEGIN')
  // Every third chunk is on another device, and the chunk numbers have gaps.
  for (let i = 1; i <= 20_000; i++) insert.run(3 * i, i % 3 === 0 ? -1 : 1)
  // Earlier use records. Chunks 4 and 70000 no longer exist.
  db.sql.exec('INSERT INTO chunk_use VALUES (3, 7), (4, 7), (70000, 7); COMMIT')
  const changes = () => db.sql.prepare('SELECT total_changes()').pluck().get() as number
  let [turns, most] = [0, 0]
  for (let from: number | undefined = 0; from !== undefined; turns++) {
    const before = changes()
    from = chunkUse.beginSome(from)
    most = Math.max(most, changes() - before)
  }
  t.ok(turns >= 4 && most < 5000, `${turns} turns, at most ${most} rows in one`)
  t.is(db.sql.prepare('SELECT count(*) FROM chunk_use').pluck().get(), 13_334)
  t.is(db.sql.prepare('SELECT used FROM chunk_use WHERE num = 3').pluck().get(), 7, 'what is known of uses stays')
  t.is(db.sql.prepare('SELECT count(*) FROM chunk_use WHERE num IN (4, 70000)').pluck().get(), 0)
  for (turns = 1, most = 0; ; turns++) {
    const before = changes()
    const isMore = chunkUse.endSome()
    most = Math.max(most, changes() - before)
    if (!isMore) break
  }
  t.ok(turns >= 4 && most < 5000, `it forgets them in ${turns} turns, at most ${most} rows in one`)
  t.is(db.sql.prepare('SELECT count(*) FROM chunk_use').pluck().get(), 0)
})
