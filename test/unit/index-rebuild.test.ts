/** Rebuilding the damaged index of a drive with one device. `npm run soak -- bits` tries many more pages. */
import test, { type Assert } from 'brittle'
import { cpSync, existsSync, readdirSync, rmSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { connect } from '../../lib/store/index/connect.js'
import { addNotes } from '../../lib/store/index/damage-notes.js'
import { DamagedStore } from '../helpers/damaged-store.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

async function open(t: Assert, { dir }: DamagedStore): Promise<Drive> {
  const drive = await Drive.open(dir)
  t.teardown(() => drive.close().catch(() => {}), { order: -1, force: true })
  return drive
}

async function verdictsOf(drive: Drive): Promise<string[]> {
  const verdict = (await drive.status()).verdict!
  return [verdict, ...verdict.others].filter(({ code }) => code === 'damaged').map(({ level }) => level)
}

test('a page without rows of the tree costs no file, also if the index does not open', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { files: 60 })
  const tables = IS_LONG ? ['meta', 'incarnation', 'counter', 'log', 'log_head', 'chunk_h', 'history'] : ['meta']
  for (const page of [
    1,
    ...store.pagesOf('sqlite_schema').slice(0, 1),
    ...tables.map((name) => store.pagesOf(name)[0]),
  ]) {
    const { state, lost, isReported } = await store.zero(page)
    t.alike({ page, state, lost, isReported }, { page, state: 'sound', lost: [], isReported: true })
    const drive = await open(t, store)
    await drive.fs.writeFile('/later', 'later')
    t.alike((await drive.fsck({ data: true })).problems, [])
    await drive.close()
  }
})

for (const table of IS_LONG ? ['inode', 'dentry', 'extent', 'chunk', 'chunk_inline'] : ['inode', 'extent']) {
  test(`a lost page of the table ${table} gives errors, and nothing is freed until the user gives its files up`, async (t) => {
    const store = await DamagedStore.create(scratchDir(t), { files: 60 })
    const { state, listed } = await store.zero(store.pagesOf(table).at(-1)!)
    t.is(state, 'alone')
    t.ok(listed.length > 0)
    let drive = await open(t, store)
    t.is((await verdictsOf(drive))[0], 'danger')
    t.alike(
      [
        (await drive.gc(undefined, { keepHistory: false })).chunksDropped,
        readdirSync(join(store.dir, 'segments')).includes('00000001.seg'),
      ],
      [0, true],
    )
    await drive.addBackup('usb', { address: `file://${scratchDir(t)}` })
    t.is(await codeOf(() => drive.runBackup('usb')), 'STORE_DAMAGED')

    t.is((await drive.repairIndex({ force: true })).problems.length, listed.length)
    await drive.close()
    drive = await open(t, store)
    t.is((await drive.repairIndex()).state, 'sound')
    t.alike(
      (await drive.fsck()).problems.filter(({ kind }) => !kind.startsWith('chunk')),
      [],
    )
  })
}

test('a write that needs a damaged page survives', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { files: 60 })
  store.zeroing(store.pagesOf('dentry_ino').at(-1)!)()
  const drive = await open(t, store)
  await drive.fs.writeFile('/acknowledged', 'text')
  await t.exception(drive.sync().then(() => drive.journal.commit()))
  const reopened = await drive.reopen()
  t.teardown(() => reopened.close(), { order: -1, force: true })
  t.is(await reopened.fs.readFile('/acknowledged', 'utf8'), 'text')
  t.alike([await verdictsOf(reopened), (await reopened.fsck()).problems], [['warning'], []])
})

test('a repair that the closing of its drive interrupts asks to be repeated', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  await drive.close()
  t.is((await drive.indexRepair.run(false)).state, 'reopening')
})

test('the root stays usable if the inode of the folder of snapshots is lost', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { files: 60, hasSnapshot: true })
  store.zeroing(store.pageOfSystemFolder())()
  const drive = await open(t, store)
  t.ok((await drive.fs.readdir('/')).includes('folder-0'))
})

test('a file whose ACL may be lost is closed to others', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { files: 60, xattrs: ['/folder-1/file-1'] })
  t.ok((await store.zero(...store.pagesOf('xattr'))).listed.includes('/folder-1/file-1'))
  const { fs } = await open(t, store)
  t.alike([(await fs.stat('/folder-1/file-1')).mode & 0o77, (await fs.stat('/folder-2/file-2')).mode & 0o77], [0, 0o44])
})

test('a version that depends on a lost step of the history is not offered', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { files: 60 })
  await store.zero(...store.pagesOf('history_extent'))
  const drive = await open(t, store)
  t.is(await codeOf(() => drive.restore('/folder-1/file-1', { atMs: store.beforeEditsMs })), 'ENOENT')
  t.alike((await drive.status()).indexDamage?.losses, ['history'])
})

test('an index that is gone is replaced only when the user asks for it', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { files: 20 })
  const index = join(store.dir, 'index.db')
  rmSync(index)
  await t.exception(Drive.open(store.dir), /run dfs repair/)
  t.absent(existsSync(index))
  addNotes(index, 'asked')
  const { indexDamage, verdict } = await (await open(t, store)).status()
  t.alike(indexDamage?.unrepaired, { hasPeers: true })
  t.ok(verdict!.text.includes('an unknown number of files'))
  t.absent(JSON.stringify(verdict).includes('No files yet'))
})

test('an index that was cut short is rebuilt, whether or not its WAL has frames', async (t) => {
  const { dir } = await DamagedStore.create(scratchDir(t), { files: 60 })
  const sql = connect(join(dir, 'index.db'))
  sql.exec('UPDATE inode SET mtime = mtime + 1')
  const copies = [scratchDir(t), scratchDir(t)]
  for (const copy of copies) cpSync(dir, copy, { recursive: true })
  sql.close()
  truncateSync(join(copies[0], 'index.db-wal'))
  for (const copy of copies) {
    truncateSync(join(copy, 'index.db'), 8)
    addNotes(join(copy, 'index.db'), 'asked')
    await (await Drive.open(copy)).close()
    t.ok(existsSync(join(copy, 'damaged.db')))
  }
})
