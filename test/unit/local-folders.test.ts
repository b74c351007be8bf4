/** The patterns, the conversions and the store of local folders, through the API. */
import { randomBytes } from 'node:crypto'
import { cpSync, existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { becomeAnother } from '../../lib/keys/another-device.js'
import { changePassphrase } from '../../lib/keys/keyfile.js'
import { LOCAL_STORE } from '../../lib/local/store-names.js'
import { localPaths, readLocal } from '../helpers/local-folders.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { describeTree, linkedInodes, newDrive, writeFiles } from '../helpers/snapshots.js'
import { until } from '../helpers/until.js'

const FOREIGN = ['(?d)build', '(?i)cache', '{out,obj}', '# comment', '// comment', '/dist', 'dist/**']
const CHEAP = { passes: 1, memoryBytes: 8192 }

test('patterns match whole names, and bad ones are refused', async (t) => {
  const drive = await newDrive(t)
  const matches = (name: string) => drive.local.patterns.matches({ dir: drive.rootIno, name: Buffer.from(name) })
  t.absent(matches('node_modules'), 'none by default')
  const { patterns } = await drive.addLocalPatterns(['**/node_modules/', '*.egg-info \r', 'b?ild-*-x'])
  t.alike(patterns, ['*.egg-info', 'b?ild-*-x', 'node_modules'])
  const yes = ['node_modules', '.egg-info', 'a.egg-info.egg-info', 'büild--x', 'build-a-x-x']
  const no = ['node_modules2', 'Node_modules', 'a.egg-infos', 'bild-a-x', 'build-x']
  t.alike([...yes, ...no].filter(matches), yes)
  for (const bad of ['', '.', '..', '/', 'a/b', '*', '?*', '[ab]', '!a', 'a\nb', 'a'.repeat(256), ...FOREIGN])
    t.is(await codeOf(() => drive.addLocalPatterns(['good', bad])), 'USAGE', JSON.stringify(bad.slice(0, 9)))
  t.is(await codeOf(() => drive.addLocalPatterns(Array.from({ length: 254 }, (_, i) => `n${i}`))), 'USAGE')
  t.is(await codeOf(() => drive.removeLocalPatterns(['node_modules', 'good'])), 'ENOENT')
  t.alike((await drive.removeLocalPatterns(['*.egg-info'])).patterns, ['b?ild-*-x', 'node_modules'])
  t.absent(existsSync(join(drive.dir, LOCAL_STORE)), 'patterns alone create no second store')
})

test('a folder is the same after make and share', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/p/d/large': randomBytes(3 << 20), '/p/d/sub/empty': '', '/p/d/inner/x': 'x' })
  const sparse = await drive.open('/p/d/sparse', 'w')
  await sparse.write(5 << 20, Buffer.from('middle'))
  await sparse.truncate(9 << 20)
  await sparse.close()
  await drive.link('/p/d/large', '/p/d/sub/link')
  await drive.symlink('nowhere', '/p/d/symlink')
  await drive.setXattr('/p/d/sub', Buffer.from('user.color'), Buffer.from('red'))
  await drive.chown('/p/d/large', 1234, 5678)
  await drive.chmod('/p/d/large', 0o6755)
  await drive.chmod('/p/d/sub', 0o2500)
  const before = await describeTree(drive, '/p')
  const expected = { files: 4, bytes: (12 << 20) + 1, isOriginalRemoved: true }

  await drive.makeLocal('/p/d/inner')
  await drive.utimes('/p/d', 1000, 2000)
  t.is((await drive.makeLocal('/p/d', { dryRun: true })).files, 3)
  t.alike(await localPaths(drive), ['/p/d/inner'], 'a dry run changes nothing')
  await drive.makeLocal('/p/d')
  t.alike(await localPaths(drive), ['/p/d'], 'a local folder inside moves along')
  t.alike(await describeTree(drive, '/p'), [])
  const { folders, files, bytes } = (await drive.status()).local!
  t.alike([folders, files, bytes], [1, expected.files, expected.bytes])
  t.is(await codeOf(() => drive.makeLocal('/p/d')), 'EEXIST')
  t.is(await codeOf(() => drive.shareLocal('/p/d/sub')), 'EINVAL')
  t.alike((await drive.fsck({ data: true })).problems, [])

  t.alike(await drive.shareLocal('/p/d'), expected)
  const withoutTop = (lines: string[]) => lines.filter((line) => !line.startsWith('/d '))
  t.alike(withoutTop(await describeTree(drive, '/p')), withoutTop(before))
  t.is((await drive.locality('/p/d/sparse')).bytesHere, 6, 'holes stay holes')
  t.absent((await drive.status()).local)
  await drive.close()
  t.absent(existsSync(join(drive.dir, LOCAL_STORE)), 'the empty store is removed')
})

test('a conversion that is refused, disturbed or canceled changes nothing', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/d/a': 'a', '/d/b': 'b', '/file': '' })
  await drive.createSnapshot('s')
  const refusals = { '/': 'EINVAL', '/file': 'ENOTDIR', '/none': 'ENOENT', '/.dfs/snapshots/s/d': 'EROFS' }
  for (const [path, code] of Object.entries(refusals)) t.is(await codeOf(() => drive.makeLocal(path)), code, path)
  t.is(await codeOf(() => drive.shareLocal('/d')), 'ENOENT')

  const writer = await drive.open('/d/a', 'r+')
  t.is(await codeOf(() => drive.makeLocal('/d')), 'EBUSY', 'open for writing')
  await writer.close()
  let added: Promise<void> | undefined
  t.is(await codeOf(() => drive.makeLocal('/d', {}, () => void (added ??= drive.mkdir('/d/new')))), 'EBUSY')
  const cancel = new AbortController()
  t.is(await codeOf(() => drive.makeLocal('/d', { signal: cancel.signal }, () => cancel.abort())), 'EINTR')
  t.alike(await drive.fs.readdir('/d').then((names) => names.sort()), ['a', 'b', 'new'])
  t.is(linkedInodes(drive.local.opened!.local), 1, 'no partial copy stays')

  await drive.makeLocal('/d')
  const inodes = linkedInodes(drive)
  const again = new AbortController()
  t.is(await codeOf(() => drive.shareLocal('/d', { signal: again.signal }, () => again.abort())), 'EINTR')
  t.is(linkedInodes(drive), inodes, 'nor in the shared drive')
  await drive.mkdir('/d')
  t.is(await codeOf(() => drive.shareLocal('/d')), 'EEXIST')
  t.is(await readLocal(drive, '/d', 'b'), 'b')
})

test('a file that changes after the copy has taken the name is kept', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/d/late': 'old', '/d/other': 'other' })
  const { local } = await drive.local.open()
  const sync = local.posix.sync.bind(local.posix)
  local.posix.sync = async () => {
    if ((await localPaths(drive)).length > 0) await drive.fs.writeFile('/d/late', 'new')
    return sync()
  }
  t.absent((await drive.makeLocal('/d')).isOriginalRemoved)
  local.posix.sync = sync
  t.alike(await drive.fs.readdir('/d'), ['late'])
  t.is(await drive.fs.readFile('/d/late', 'utf8'), 'new')
  t.ok((await drive.localFolders()).folders[0].hidesShared)
})

test('damage in a local folder is reported under its path', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/p/d/file': randomBytes(1 << 20) })
  await drive.makeLocal('/p/d')
  const segments = join(drive.dir, LOCAL_STORE, 'segments')
  const segment = await open(
    join(
      segments,
      readdirSync(segments).find((name) => name.endsWith('.seg'))!,
    ),
    'r+',
  )
  await segment.write(randomBytes(16), 0, 16, 500_000).finally(() => segment.close())
  t.is((await drive.fsck({ data: true })).problems[0].path, '/p/d/file')
  t.ok((await drive.status()).warnings!.some((text) => text.startsWith('files in local folders are damaged')))
  t.is(await codeOf(() => drive.shareLocal('/p/d')), 'EIO')
  t.alike(await drive.fs.readdir('/p'), [])
})

test('if the local store fails, the drive is reopened with both stores', async (t) => {
  let drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { order: -1 })
  await writeFiles(drive, { '/d/file': 'local' })
  await drive.makeLocal('/d')
  await writeFiles(drive, { '/shared': 'not flushed yet' })
  const failure = new Error('the disk has failed')
  const reported: Error[] = []
  drive.onStop = (error) => reported.push(error)
  drive.local.opened!.local.journal.stop(failure)
  t.alike(reported, [failure])
  drive = await drive.reopen()
  t.is(await readLocal(drive, '/d', 'file'), 'local')
  t.is(await drive.fs.readFile('/shared', 'utf8'), 'not flushed yet')
})

test('orphans are listed until they are moved or deleted', async (t) => {
  const drive = await newDrive(t)
  for (const content of ['first', 'second', 'third']) {
    await writeFiles(drive, { '/p/d/file': content })
    await drive.makeLocal('/p/d')
    if (content !== 'third') await drive.rm('/p', { recursive: true })
  }
  await drive.gc(undefined, { keepHistory: false })
  t.alike(await localPaths(drive), ['/p/d', '/p/d (2) orphaned', '/p/d (3) orphaned'])
  const [attached, first, second] = (await drive.localFolders()).folders
  t.is(await codeOf(() => drive.deleteLocal(attached.id)), 'EINVAL')
  t.is(await codeOf(() => drive.moveLocal(first.id, '/p/d')), 'EEXIST')
  t.is(await codeOf(() => drive.moveLocal(first.id, '/p')), 'EEXIST')
  await drive.moveLocal(first.id, '/back')
  await drive.deleteLocal(second.id)
  await drive.rename('/p', '/q')
  t.alike(await localPaths(drive), ['/back', '/q/d'])
  t.is(await readLocal(drive, '/back', 'file'), 'first')
})

test('an orphan has the path that its parent had last', { skip: !IS_LONG }, async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/p/d/file': '' })
  await drive.makeLocal('/p/d')
  const { local, anchors } = drive.local.opened!
  const holder = local.tree.get(anchors.holderOf((await drive.stat('/p')).ino))!
  await drive.rename('/p', '/q')
  await until(
    'the new path is recorded',
    () => local.tree.getXattr(holder, Buffer.from('dfs.path'))?.toString() === '/q',
  )
  await drive.rm('/q', { recursive: true })
  t.alike(await localPaths(drive), ['/q/d orphaned'])
})

test('local folders are encrypted, and survive a new passphrase, a copy and a new identity', async (t) => {
  const [store, copy, other] = [scratchDir(t), scratchDir(t), scratchDir(t)]
  const secret = randomBytes(12).toString('hex')
  const drive = await Drive.create(store)
  await writeFiles(drive, { [`/${secret}/d/${secret}`]: secret })
  await drive.makeLocal(`/${secret}/d`)
  await drive.close()
  const files = readdirSync(join(store, LOCAL_STORE), { recursive: true, encoding: 'utf8' })
    .map((name) => join(store, LOCAL_STORE, name))
    .filter((path) => statSync(path).isFile() && !path.includes('reserve'))
  t.absent(files.some((path) => readFileSync(path).includes(secret)))
  t.absent(readFileSync(join(store, LOCAL_STORE, 'keys'), 'utf8').includes('secrets'), 'its key is sealed')

  const passphrase = () => Promise.resolve(Buffer.from('a passphrase'))
  const filter = (path: string) => !path.includes('reserve')
  cpSync(store, copy, { recursive: true, filter })
  await changePassphrase(join(copy, 'keys'), { next: passphrase, cost: CHEAP })
  await becomeAnother(join(copy, 'keys'), drive.device)
  const copied = await Drive.open(copy, { passphrase })
  t.teardown(() => copied.close(), { order: -1 })
  t.is(await readLocal(copied, `/${secret}/d`, secret), secret)

  await (await Drive.create(other)).close()
  cpSync(join(store, LOCAL_STORE), join(other, LOCAL_STORE), { recursive: true, filter })
  writeFileSync(join(store, LOCAL_STORE, 'index.db'), 'damaged')
  for (const dir of [other, store]) {
    const opened = await Drive.open(dir)
    t.ok((await opened.status()).warnings!.some((text) => text.startsWith('the local folders cannot be opened')))
    t.is(await codeOf(() => opened.localFolders()), 'EIO')
    t.is((await opened.fsck()).problems.length, 1)
    await opened.close()
    t.ok(existsSync(join(dir, LOCAL_STORE, 'keys')), 'a store that cannot be opened is left alone')
  }
})

test('an orphan that has come back since it was listed is not deleted', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/p/d/file': 'only copy' })
  await drive.makeLocal('/p/d')
  await drive.rm('/p', { recursive: true })
  const [{ id, isOrphaned }] = (await drive.localFolders()).folders
  t.ok(isOrphaned)
  await drive.mkdir('/p')
  await until('the orphan is back', async () => (await localPaths(drive)).join() === '/p/d')
  t.is(await codeOf(() => drive.deleteLocal(id)), 'EINVAL')
  t.is(await readLocal(drive, '/p/d', 'file'), 'only copy')
})

test('the local store is kept if its root seems empty although it has files', async (t) => {
  const drive = await newDrive(t)
  await writeFiles(drive, { '/d/file': 'only copy' })
  await drive.makeLocal('/d')
  drive.local.opened!.local.tree.rows.isEmptyDir = () => true
  await drive.close()
  t.ok(existsSync(join(drive.dir, LOCAL_STORE)))
})
