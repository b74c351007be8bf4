/** ETags, downloads and marks notice exactly the merges that change the content of a file. */
import test, { type Assert } from 'brittle'
import type { FileHandle } from '../../lib/api.js'
import type { Drive } from '../../lib/drive.js'
import { etagOf } from '../../lib/gateway/content.js'
import { describe, encodeNote, NOTE, stampOf } from '../../lib/gateway/s3/notes.js'
import type { CausalEngine } from '../../lib/order/causal/engine.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { isUnchanged, markContent } from '../../lib/tree/content-mark.js'
import { INO_HIGH, type Inode } from '../../lib/tree/inode.js'
import { Group } from '../helpers/group.js'
import { orderedDrives } from '../helpers/quorum.js'
import { extentCount, repack, wornFile } from '../helpers/repacking.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const textOf = async (drive: Drive, path: string): Promise<string> => (await drive.fs.readFile(path)).toString()
const inodeOf = async (drive: Drive, path: string): Promise<Inode> => drive.tree.get((await drive.stat(path)).ino)!
const redone = (drive: Drive): number => (drive.engine as CausalEngine).redone

async function etagsOf(drive: Drive, path: string): Promise<string[]> {
  return [etagOf(await drive.stat(path)), describe(drive, await inodeOf(drive, path)).etag]
}

async function overwrite(drive: Drive, path: string, text: string): Promise<void> {
  const file = await drive.open(path, 'r+')
  await file.write(0, Buffer.from(text)).finally(() => file.close())
}

async function download(t: Assert, drive: Drive, path: string): Promise<FileHandle> {
  const file = await drive.open(path)
  t.teardown(() => file.close(), { order: -1 })
  return file
}

test('a read-only device notices an edit that keeps the size and the times', async (t) => {
  const group = await Group.of(t, ['anna', 'bert', 'reader'], ['reader'])
  const [a, b, reader] = group.drives
  for (const path of ['/f', '/other']) await a.fs.writeFile(path, 'base\n')
  await group.apart()
  await overwrite(b, '/f', 'EDIT')
  await group.endEntry(b)
  await a.utimes('/f', 1000, 1000)
  for (const drive of [a, reader]) await group.connect(drive)
  await settled([a, reader])
  await a.network!.close()
  a.network = null
  const [stats, etags, others] = [await reader.stat('/f'), await etagsOf(reader, '/f'), await etagsOf(reader, '/other')]
  const file = await download(t, reader, '/f')

  const peers = [`127.0.0.1:${(await reader.network!.status())!.port}`]
  await ServedNetwork.start(b, { peers, discovery: [], host: '127.0.0.1' }, { onNotice() {} })
  await settled([b, reader])
  t.is(await textOf(reader, '/f'), 'EDIT\n')
  t.is((await reader.stat('/f')).ctimeMs, stats.ctimeMs)
  t.is(file.isRewritten!(), true)
  await file.close()
  const edited = await etagsOf(reader, '/f')
  for (const [i, etag] of edited.entries()) t.not(etag, etags[i])
  t.alike(await etagsOf(reader, '/other'), others)
  reader.tree.rows.forget()
  t.alike(await etagsOf(reader, '/f'), edited, 'also after the inode has left the cache')

  await group.connect(a)
  await settled(group.drives)
  t.is((await etagsOf(reader, '/f'))[1], (await etagsOf(a, '/f'))[1], 'with a new ctime, all devices agree again')
})

test('a download notices lines that a merge puts before the last ones, and ignores those after them', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  await a.fs.writeFile('/log', 'base\n')
  await group.apart()
  for (const [i, drive] of group.drives.entries()) {
    await drive.fs.appendFile('/log', `line ${i}\n`)
    await group.endEntry(drive)
  }
  const [onA, onB] = [await download(t, a, '/log'), await download(t, b, '/log')]
  await group.together()
  t.is(await textOf(b, '/log'), 'base\nline 0\nline 1\n')
  t.alike([onA.isRewritten!(), onB.isRewritten!()], [false, true])
})

test('ops that are only undone and applied again change nothing', async (t) => {
  const group = await Group.of(t, ['anna', 'bert', 'cleo'])
  const [a, b, c] = group.drives
  await a.fs.writeFile('/f', 'base\n')
  await group.apart()
  await c.chmod('/f', 0o600)
  await group.endEntry(c)
  await overwrite(b, '/f', 'EDIT')
  await group.endEntry(b)
  await a.fs.appendFile('/f', 'more\n')
  for (const drive of [a, b]) await group.connect(drive)
  await settled([a, b])
  const file = await download(t, a, '/f')
  const [mark, before] = [markContent(await inodeOf(a, '/f')), redone(a)]
  await group.connect(c)
  await group.settled()
  t.ok(redone(a) > before)
  t.ok(isUnchanged(mark))
  await a.fs.appendFile('/f', 'last\n')
  t.is(file.isRewritten!(), false)
})

test('a repack that is merged in before a write changes nothing', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  await wornFile(a)
  await group.apart()
  await repack(a)
  await group.endEntry(a)
  await overwrite(b, '/db', 'EDIT')
  await group.endEntry(b)
  const file = await download(t, b, '/db')
  const [mark, etags, extents] = [markContent(await inodeOf(b, '/db')), await etagsOf(b, '/db'), await extentCount(b)]
  await group.together()
  t.ok((await extentCount(b)) < extents)
  t.ok(isUnchanged(mark))
  t.alike(await etagsOf(b, '/db'), etags)
  t.is(file.isRewritten!(), false)
})

test('the stamp of an S3 object tells apart ops of two devices that have the same number', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  for (let i = 0; i < 20; i++) await a.utimes('/', i, i)
  await a.fs.writeFile('/f', 'base')
  await a.utimes('/f', 1000, 1000)
  await a.sync()
  const [uploaded, { size, mtimeMs }] = [await inodeOf(a, '/f'), await a.stat('/f')]
  const [counter, stamp] = [uploaded.version % INO_HIGH, stampOf(a, uploaded)]
  await a.posix.setXattr(uploaded.ino, NOTE, encodeNote({ etag: 'md5', size, mtimeMs, stamp }), 0, false)
  await group.settled()
  t.is((await etagsOf(b, '/f'))[1], 'md5')
  const inode = await inodeOf(b, '/f')
  do {
    await overwrite(b, '/f', 'EDIT')
    await b.sync()
  } while (inode.version % INO_HIGH < counter)
  await b.utimes('/f', 1000, 1000)
  t.is(inode.version % INO_HIGH, counter)
  t.not((await etagsOf(b, '/f'))[1], 'md5')
})

test('with a quorum, a download ignores the flush of an earlier write, and notices the write of another device', async (t) => {
  const [a, b] = await orderedDrives(t, 2)
  await a.fs.writeFile('/f', 'base')
  await a.sync()
  const writer = await a.open('/f', 'r+')
  await writer.write(0, Buffer.from('B'))
  const file = await download(t, a, '/f')
  await writer.write(4, Buffer.from(' more')).finally(() => writer.close())
  await a.sync()
  t.is(file.isRewritten!(), false)
  await until('the write has arrived', async () => (await textOf(b, '/f').catch(() => '')) === 'Base more')
  await overwrite(b, '/f', 'EDIT')
  await until('the edit has arrived', async () => (await textOf(a, '/f')) === 'EDIT more')
  t.is(file.isRewritten!(), true)
})
