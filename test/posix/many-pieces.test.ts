/** A file that was written a few bytes at a time has thousands of extents within one read. */
import test from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { withStore } from '../helpers/mount.js'
import { scratchDir } from '../helpers/scratch.js'

const LINES = 20_000

test('a log of short lines that were flushed one by one reads whole', async (t) => {
  const store = scratchDir(t)
  const drive = await Drive.create(store)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  const lines = Array.from({ length: LINES }, (_, i) => `${i}\n`)
  const file = await drive.open('/log', 'a')
  const open = drive.files.find((await file.stat()).ino)!
  for (const line of lines) {
    await drive.files.append(open.inode, Buffer.from(line))
    await drive.files.flushSmall(open, Infinity)
  }
  await file.close()
  t.is(drive.tree.rows.allExtents(open.inode.ino).length, LINES)
  t.ok((await drive.fs.readFile('/log', 'utf8')) === lines.join(''), 'through the API')
  await drive.close()

  const mount = withStore(t, store)
  await mount.mount()
  t.ok(readFileSync(join(mount.dir, 'log'), 'utf8') === lines.join(''), 'on a mount')
})
