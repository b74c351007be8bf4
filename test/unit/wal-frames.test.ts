/** Finding the length of the index's write-ahead log from the log file alone. */
import test from 'brittle'
import { closeSync, fstatSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { Database } from '../../lib/store/index/database.js'
import { countFrames, FRAME_BYTES } from '../../lib/store/index/connect.js'
import { scratchDir } from '../helpers/scratch.js'

test('frames of a log are counted as the WAL-index has them, also when it started over', (t) => {
  const path = join(scratchDir(t), 'index.db')
  const db = Database.create(path)
  const fd = openSync(`${path}-wal`, 'r')
  t.teardown(() => {
    db.close()
    closeSync(fd)
  })
  const counted = () => countFrames(fd, fstatSync(fd).size) * FRAME_BYTES
  for (const rows of [1, 50, 700, 3]) {
    for (let i = 0; i < rows; i++) db.setMeta(`building:${i}`, Buffer.alloc(1000, i))
    t.is(counted(), db.walBytes(), `${db.walBytes() / FRAME_BYTES} frames`)
    if (rows !== 700) continue
    db.sql.pragma('wal_checkpoint(RESTART)')
    db.setMeta('building:first', 1)
    t.is(counted(), db.walBytes(), `${db.walBytes() / FRAME_BYTES} after it started over`)
  }
})
