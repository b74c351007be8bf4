import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

test('the write-ahead log starts over by itself, and nobody waits for a reader that holds it', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close())
  const { db, journal } = drive
  const waitsMs = new Set<unknown>()
  const pragma = db.sql.pragma.bind(db.sql)
  db.sql.pragma = (text, options) => {
    if (text.startsWith('wal_checkpoint')) waitsMs.add(pragma('busy_timeout', { simple: true }))
    return pragma(text, options)
  }
  /** Commits until `isDone` or the log has grown by `bytes`. */
  const write = async (bytes: number, isDone: () => boolean = () => false) => {
    for (let written = 0; written < bytes && !isDone(); written += 64 << 10) {
      db.setMeta('building:much', randomBytes(64 << 10))
      journal.touched()
      journal.commit()
      await sleep(1)
    }
  }
  /** Opens a reader as a joining device does. It starts after the last commit and keeps the log from restarting. */
  const begin = () => {
    const reader = db.reader()
    reader.exec('BEGIN')
    reader.prepare('SELECT count(*) FROM meta').get()
    return reader
  }
  let reader = begin()
  for (let n = 0; n < 12; n++) {
    const next = begin()
    reader.close()
    reader = next
    await write(3 << 20)
  }
  const held = db.walBytes()
  t.ok(held > 35 << 20, 'meanwhile the log grows')
  reader.close()
  await write(200 << 20, () => db.walBytes() < 20 << 20)
  t.ok(db.walBytes() < 20 << 20, 'it starts over when the reader has gone')
  t.alike([...waitsMs], [0], 'no checkpoint on the main thread may wait for a reader')
})
