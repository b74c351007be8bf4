/** While programs write streams, the index releases its cache, even in the middle of its open transaction. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { SLAB_BYTES } from '../../lib/file/slab.js'
import { contentOf, drive, make } from '../helpers/cut-store.js'

const NAMES = 2000

test('a stream makes the index give back its cache, and rows that are not committed stay', async (t) => {
  const { open } = await drive(t)
  const d = await open()
  let released = 0
  const release = d.db.releaseCache.bind(d.db)
  d.db.releaseCache = () => {
    released++
    release()
  }
  const stream = make(d, 'stream')
  await d.files.write(stream, 0, Buffer.from('small'))
  t.is(released, 0, 'a small write is no stream')
  for (let n = 0; n < NAMES; n++) make(d, `file ${n}`)
  d.tree.rows.flush()
  const data = randomBytes(7 * SLAB_BYTES)
  await d.files.write(stream, 0, data)
  await d.sync()
  t.is(released, 1)
  await d.close()
  await t.execution(release, 'a closed index has none')
  const again = await open()
  t.is(again.tree.rows.listDentries(again.rootIno, Buffer.alloc(16), 2 * NAMES).length, NAMES + 1)
  t.ok((await contentOf(again, '/stream')).equals(data))
})
