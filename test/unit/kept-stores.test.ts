/** A store stays if the reason for deleting it turns out to be wrong. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { prepareJoin } from '../../lib/join/join.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { spotsOf } from '../helpers/spoil.js'
import { write } from '../helpers/storing.js'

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

test('a restore does not use a folder that has segments', async (t) => {
  const dir = scratchDir(t)
  const drive = await Drive.create(dir)
  await write(drive, '/file', CONTENT)
  const key = await drive.key('full')
  await drive.close()
  for (const name of ['keys', 'index.db']) rmSync(join(dir, name))
  const before = readdirSync(join(dir, 'segments'))
  t.is(await codeOf(() => prepareJoin(dir, key, {}, () => Promise.reject(new Error('failed')))), 'STORE_EXISTS')
  t.alike(readdirSync(join(dir, 'segments')), before)
})

test('the number of a missing segment is not reused', async (t) => {
  const dir = scratchDir(t)
  const drive = await Drive.create(dir)
  await write(drive, '/file', CONTENT)
  await drive.close()
  const [{ path }] = spotsOf(dir)
  rmSync(path)
  const reopened = await Drive.open(dir)
  await write(reopened, '/other', randomBytes(CONTENT.length))
  await reopened.close()
  t.absent(existsSync(path))
})
