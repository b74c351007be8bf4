/** A drive whose index is damaged, or has no checksums yet. */
import test, { type Assert } from 'brittle'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { openKeyFile } from '../../lib/keys/keyfile.js'
import { openWithChecksums } from '../../lib/store/add-checksums.js'
import { PAGE_BYTES } from '../../lib/store/index/connect.js'
import { hasChecksums } from '../../lib/store/index/page-checks.js'
import { replacedIndex } from '../../lib/store/index/restored-backup.js'
import { edit, removeChecksums } from '../helpers/index-file.js'
import { errnoOf } from '../helpers/refused.js'
import { scratchDir } from '../helpers/scratch.js'

const FILES = Array.from({ length: 150 }, (_, n) => `/dir/${n}`)

/** Returns the path of the index. */
async function stored(t: Assert): Promise<string> {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  await drive.fs.mkdir('/dir')
  for (const path of FILES) await drive.fs.writeFile(path, `text of ${path}`)
  await drive.close()
  return join(drive.dir, 'index.db')
}

async function open(t: Assert, index: string): Promise<Drive> {
  const drive = await Drive.open(join(index, '..'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  return drive
}

/** Throws if a file is wrong. */
async function unreadable({ fs }: Drive): Promise<string[]> {
  const failed: string[] = []
  for (const path of FILES) {
    const text = await fs.readFile(path, 'utf8').catch(() => void failed.push(path))
    if (text !== undefined && text !== `text of ${path}`) throw new Error(`${path} is wrong`)
  }
  return failed.sort()
}

/** Damages a page in the middle of a table. */
function damage(index: string, table: string, harm: (page: Buffer) => unknown): void {
  const query = "SELECT pageno FROM dbstat WHERE name = ? AND pagetype = 'leaf' ORDER BY path"
  const pages = edit(index, (sql) => sql.prepare(query).pluck().all(table) as number[])
  const [bytes, page] = [readFileSync(index), pages[pages.length >> 1]]
  harm(bytes.subarray((page - 1) * PAGE_BYTES, page * PAGE_BYTES))
  writeFileSync(index, bytes)
}

async function findingsOf(drive: Drive): Promise<string[]> {
  const verdict = (await drive.status()).verdict!
  return [verdict, ...verdict.others].filter(({ code }) => code === 'damaged').map(({ level }) => level)
}

test('fsck corrects a flipped bit in the file, and the status reports it', async (t) => {
  const index = await stored(t)
  damage(index, 'extent', (page) => (page[4000] ^= 4))
  const drive = await open(t, index)
  t.alike((await drive.fsck()).problems, [])
  t.alike(await findingsOf(drive), ['warning'])
  await drive.close()
  const notes = readFileSync(`${index}-damage`)
  t.alike(await unreadable(await open(t, index)), [])
  t.alike(readFileSync(`${index}-damage`), notes, 'it is not found again')
})

for (const table of ['inode', 'chunk']) {
  test(`a lost page of the table ${table} fails only its files, and fsck lists them`, async (t) => {
    const index = await stored(t)
    damage(index, table, (page) => page.fill(0))
    const drive = await open(t, index)
    const failed = await unreadable(drive)
    t.ok(failed.length > 0 && failed.length < FILES.length)
    await drive.fs.writeFile('/new', 'new')
    await drive.sync()
    t.alike(await findingsOf(drive), ['danger'])
    const { problems } = await drive.fsck()
    t.alike([...new Set(problems.flatMap(({ path }) => path ?? []))].sort(), failed)
  })
}

test('the status reports a corrected bit of the key file, also if another process has corrected it', async (t) => {
  const dir = join(scratchDir(t), 'store')
  await (await Drive.create(dir)).close()
  const bytes = readFileSync(join(dir, 'keys'))
  bytes[100] ^= 1
  writeFileSync(join(dir, 'keys'), bytes)
  await openKeyFile(join(dir, 'keys'))
  const drive = await open(t, join(dir, 'index.db'))
  t.alike([(await drive.status()).indexDamage?.wasKeyFileCorrected, await findingsOf(drive)], [true, ['warning']])
})

test('a name that was damaged before the checksums is found, and does not fail its folder', async (t) => {
  const index = await stored(t)
  const last = 'SELECT max(ino) FROM dentry'
  edit(index, (sql) => sql.exec(`UPDATE dentry SET name = zeroblob(length(name)) WHERE ino = (${last})`))
  const drive = await open(t, index)
  const names = await drive.fs.readdir('/dir')
  const odd = names.filter((name) => !FILES.includes(`/dir/${name}`))
  t.alike([names.length, odd.map((name) => name.startsWith('damaged-name-'))], [FILES.length, [true]])
  t.is(await errnoOf(drive.fs.stat(`/dir/${odd[0]}`)), 'ENOENT')
  t.alike(
    (await drive.fsck()).problems.map(({ kind, path }) => [kind, path]),
    [['index', '/dir']],
  )
  t.ok((await drive.scrub()).problems?.[0].detail.includes('damaged name'))
  await drive.addBackup('usb', { address: `file://${scratchDir(t)}` })
  await drive.runBackup('usb')
  t.ok(JSON.stringify(await drive.checkBackup('usb', { data: true })).includes('damaged file names'))
})

test('an index gets checksums when it is opened, also after an interrupted attempt', async (t) => {
  const index = await stored(t)
  removeChecksums(index)
  t.absent(edit(index, hasChecksums))
  writeFileSync(`${index}-copy`, 'half a copy')
  const drive = await open(t, index)
  t.ok(hasChecksums(drive.db.sql))
  t.absent(existsSync(`${index}-copy`))
  t.alike([await unreadable(drive), (await drive.fsck({ data: true })).problems], [[], []])
})

test('getting checksums neither makes a store look restored, nor hides that it is', async (t) => {
  for (const isCopy of [false, true]) {
    const index = await stored(t)
    removeChecksums(index, { isCopy })
    const db = openWithChecksums(index)
    t.is(replacedIndex(db) !== undefined, isCopy)
    db.close()
  }
})

test('an index that cannot be copied keeps its format, and still opens', async (t) => {
  const index = await stored(t)
  removeChecksums(index)
  damage(index, 'chunk_inline', (page) => page.fill(0))
  const drive = await open(t, index)
  t.absent(hasChecksums(drive.db.sql))
  t.absent(existsSync(`${index}-copy`))
  t.is((await drive.fs.readdir('/dir')).length, FILES.length)
})
