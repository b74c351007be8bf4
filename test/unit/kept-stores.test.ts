/** A store stays if the reason for deleting it turns out to be wrong. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { closeLocalStore } from '../../lib/local/local-store.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { read, write } from '../helpers/storing.js'

const CONTENT = randomBytes(100_000)

test('a store that has been used is not taken for the remains of an interrupted create', async (t) => {
  const dir = scratchDir(t)
  const created = await Drive.create(dir)
  // As after a crash between the key file and the last commit.
  created.db.sql.exec("DELETE FROM meta WHERE key = 'finished'")
  created.journal.touched()
  await created.close()
  const used = await Drive.open(dir)
  await write(used, '/file', CONTENT)
  await used.close()
  rmSync(join(dir, 'keys'))
  t.is(await codeOf(async () => (await Drive.create(dir)).close()), 'STORE_EXISTS')
})

test('a store of local folders stays if its root only seems empty', async (t) => {
  const dir = scratchDir(t)
  const local = await Drive.create(join(dir, 'local'))
  await write(local, '/file', CONTENT)
  await local.sync()
  local.tree.rows.isEmptyDir = () => true
  await closeLocalStore(local, dir)
  t.ok(existsSync(local.dir))
  const reopened = await Drive.open(local.dir)
  t.ok((await read(reopened, '/file').finally(() => reopened.close())).equals(CONTENT))
})
