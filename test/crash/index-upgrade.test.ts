/** The step from the index of release 1.2 to version 7, on real disks and with the program of that release. */
import test, { type Assert } from 'brittle'
import { cpSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { connect } from '../../lib/store/index/connect.js'
import { releasedDfs, unpacked } from '../helpers/released.js'
import { must, run } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'

async function storeOf(t: Assert, fixture: string): Promise<string> {
  return join(await unpacked(t, fixture, 'store.tar.xz'), 'store')
}

async function open(t: Assert, store: string): Promise<Drive> {
  const drive = await Drive.open(store)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  return drive
}

test('a store with an index of version 7 opens whole', async (t) => {
  const drive = await open(t, await storeOf(t, 'index-7'))
  t.is(await drive.fs.readFile('/docs/notes', 'utf8'), 'second\n')
  t.is(await drive.fs.readFile('/docs/link', 'utf8'), 'second\n')
  t.is((await drive.locality('/docs/notes')).pinned, 'itself')
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('release 1.2 refuses a store that crashed after its upgrade, and loses nothing of it', async (t) => {
  const program = await releasedDfs(t, 'a25054bb')
  const env = { HOME: scratchDir(t), DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' }
  const store = join(scratchDir(t), 'store')
  await must(process.execPath, [program, '--store', store, 'create'], { env })
  const drive = await open(t, store)
  await drive.fs.writeFile('/log', 'in the WAL\n')
  await drive.sync()
  const file = await drive.fs.open('/log', 'a')
  await file.write('in the redo file\n')
  await file.sync()
  const crashed = join(scratchDir(t), 'store')
  cpSync(store, crashed, { recursive: true })
  await file.close()
  const redo = readFileSync(join(crashed, 'redo'))

  const { stderr } = await run(process.execPath, [program, '--store', crashed, 'ls'], { env })
  t.ok(stderr.includes('the key file has format 4, but this version of dfs supports only up to 3'), stderr)
  t.ok(readFileSync(join(crashed, 'redo')).equals(redo))
  const again = await open(t, crashed)
  t.is(await again.fs.readFile('/log', 'utf8'), 'in the WAL\nin the redo file\n')
  t.alike((await again.fsck({ data: true })).problems, [])
})

test('on a disk without room for the upgrade, a store is not called damaged, and opens later', async (t) => {
  const disk = await smallDisk(t, 'tmpfs', 32, () => {})
  const store = join(disk, 'store')
  cpSync(await storeOf(t, 'index-6'), store, { recursive: true })
  const filler = join(disk, 'filler')
  await t.exception(() => writeFileSync(filler, Buffer.alloc(32 << 20)), /ENOSPC/)
  const fullBytes = statSync(filler).size
  // These leave room for no file of SQLite, and for its WAL-index but no transaction.
  for (const freeBytes of [0, 40 << 10]) {
    writeFileSync(filler, Buffer.alloc(fullBytes - freeBytes))
    t.is(await codeOf(() => Drive.open(store)), 'ENOSPC', `${freeBytes} bytes free`)
  }
  rmSync(filler)
  const sql = connect(join(store, 'index.db'))
  t.is(sql.prepare("SELECT value FROM meta WHERE key = 'index_version'").pluck().get(), 6)
  sql.close()
  const drive = await Drive.open(store)
  t.is(await drive.fs.readFile('/notes', 'utf8').finally(() => drive.close()), 'second\n')
})
