/** A file that was fully on this device stays readable after another device changes it, whatever the cache settings. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { Withdrawal } from '../../lib/service/discard/withdrawal.js'
import { ACL_ACCESS } from '../../lib/tree/acl.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20
const BYTES = 300_000

/** Changes `dir`/file and returns its new content. `pause` delivers the steps so far. */
type Change = (d: LinkedDrive, dir: string, old: Buffer, pause: () => Promise<void>) => Promise<Buffer>

async function written(d: LinkedDrive, path: string): Promise<Buffer> {
  const content = randomBytes(BYTES + 1000)
  await d.write(path, content)
  return content
}

async function renamedOver(d: LinkedDrive, dir: string): Promise<Buffer> {
  const content = await written(d, `${dir}/new`)
  await d.drive.rename(`${dir}/new`, `${dir}/file`)
  return content
}

const CHANGES: Record<string, Change> = {
  overwritten: (d, dir) => written(d, `${dir}/file`),
  'renamed over': renamedOver,
  'renamed over twice': async (d, dir, _old, pause) => {
    await renamedOver(d, dir)
    await pause()
    return renamedOver(d, dir)
  },
  'renamed over, with the temporary name used again': async (d, dir, _old, pause) => {
    const content = await written(d, `${dir}/new`)
    await pause()
    await d.drive.rename(`${dir}/new`, `${dir}/file`)
    await pause()
    await written(d, `${dir}/new`)
    await pause()
    await d.drive.rm(`${dir}/new`)
    return content
  },
  'saved twice with a backup': async (d, dir, _old, pause) => {
    const save = async (): Promise<Buffer> => {
      await d.drive.rename(`${dir}/file`, `${dir}/file~`)
      await pause()
      return written(d, `${dir}/file`).finally(pause)
    }
    return save().then(save)
  },
  'overwritten and renamed over': async (d, dir, _old, pause) => {
    await written(d, `${dir}/file`)
    await pause()
    return renamedOver(d, dir)
  },
  'emptied first': async (d, dir, _old, pause) => {
    await d.write(`${dir}/file`, Buffer.alloc(0))
    await pause()
    return written(d, `${dir}/file`)
  },
  'appended to': async (d, dir, old) => {
    const more = randomBytes(50_000)
    await d.write(`${dir}/file`, more, 'a')
    return Buffer.concat([old, more])
  },
  'appended to and overwritten': async (d, dir, _old, pause) => {
    await d.write(`${dir}/file`, randomBytes(50_000), 'a')
    await pause()
    return written(d, `${dir}/file`)
  },
  'folder created again': async (d, dir) => {
    await d.drive.rm(dir, { recursive: true })
    await d.drive.mkdir(dir)
    return written(d, `${dir}/file`)
  },
  'folder swapped': async (d, dir, _old, pause) => {
    await d.drive.mkdir(`${dir}.new`)
    const content = await written(d, `${dir}.new/file`)
    await pause()
    await d.drive.rename(dir, `${dir}.old`)
    await d.drive.rename(`${dir}.new`, dir)
    return content
  },
}

const standIns = (d: LinkedDrive) => d.drive.db.sql.prepare('SELECT count(*) FROM former').pluck().get() as number

/** Writes files on `writer`, and reads them on `reader` until it has all their content. */
async function share(writer: LinkedDrive, reader: LinkedDrive, files: ReadonlyMap<string, Buffer>): Promise<void> {
  for (const [path, content] of files) {
    await writer.drive.mkdir(path.slice(0, path.lastIndexOf('/') + 1), { recursive: true })
    await writer.write(path, content)
  }
  await reader.hears(writer)
  for (const path of files.keys()) await reader.read(path)
  for (const path of files.keys()) await reader.has(path)
}

/** Makes the entries that `d` has applied final, as if all devices had acknowledged them, and collects garbage. */
async function makeFinal(d: LinkedDrive): Promise<void> {
  await until('the former versions are safe', () => d.drive.replica.finality.to.mayBeFinal())
  d.drive.journal.commit()
  d.drive.engine.settle([])
  await d.drive.gc(undefined, { keepHistory: false })
}

async function pair(t: Assert, keeps: 'everything' | 'a cache' | 'a share'): Promise<[LinkedDrive, LinkedDrive]> {
  const writer = await LinkedDrive.create(t)
  const reader = await writer.join(t, keeps === 'a cache' ? { cacheBytes: 16 * MIB } : {})
  if (keeps === 'a share') {
    await writer.drive.setConfig('replication', '1')
    await until('there is a plan', () => reader.drive.ownShare.plan !== null && !reader.drive.cache.keepsEverything)
  }
  return [writer, reader]
}

for (const keeps of ['everything', 'a cache', 'a share'] as const) {
  test(`a device that keeps ${keeps} has the former version until the new one is complete`, async (t) => {
    const [writer, reader] = await pair(t, keeps)
    const old = new Map(Object.keys(CHANGES).map((how) => [`/${how}/file`, randomBytes(BYTES)]))
    await share(writer, reader, old)
    const handles = [await reader.drive.open('/overwritten/file'), await reader.drive.open('/renamed over/file')]
    const starts = await Promise.all(handles.map((handle) => handle.read(0, 1000)))

    writer.serves = 'none'
    const fresh = new Map<string, Buffer>()
    for (const [how, change] of Object.entries(CHANGES)) {
      const path = `/${how}/file`
      fresh.set(
        path,
        await change(writer, `/${how}`, old.get(path)!, async () => {
          await reader.hears(writer)
          await until('the former versions are safe', () => reader.drive.replica.finality.to.mayBeFinal())
        }),
      )
    }
    await reader.hears(writer)
    await reader.disconnect()
    await makeFinal(reader)
    for (const [path, content] of old) await reader.has(path, content)
    for (const [i, path] of ['/overwritten/file', '/renamed over/file'].entries()) {
      t.is((await handles[i].stat()).size, BYTES)
      const all = Buffer.concat([starts[i], await handles[i].read(1000, 2 * BYTES)])
      t.ok(all.equals(old.get(path)!), `${path} was open, and is read to its end`)
      await handles[i].close()
    }
    await reader.restart()
    for (const [path, content] of old) await reader.has(path, content)

    // Nobody reads the new versions: they are fetched because the former ones were here.
    writer.serves = 'all'
    await reader.connect(writer)
    await until('the former versions are gone', () => standIns(reader) === 0)
    await reader.disconnect()
    for (const [path, content] of fresh) t.ok((await reader.read(path)).equals(content), path)
    t.alike((await reader.drive.fsck()).problems, [])
  })
}

test('eviction goes on beside former versions, and takes those whose successor does not fit', async (t) => {
  const [writer, reader] = await pair(t, 'a cache')
  const old = new Map(['/grows', '/evicted', '/updated'].map((path) => [path, randomBytes(2 * MIB)]))
  await share(writer, reader, old)
  const [large, updated] = [randomBytes(14 * MIB), randomBytes(2 * MIB)]
  for (const path of ['/grows', '/evicted']) {
    await writer.write('/new', large)
    await writer.drive.rename('/new', path)
  }
  await writer.write('/updated', updated)
  await writer.write('/never read', randomBytes(MIB))
  await writer.write('/never read', randomBytes(MIB))
  await reader.hears(writer)
  await reader.has('/updated', updated)
  await until('two former versions are kept', () => standIns(reader) === 2)
  t.is((await reader.drive.locality('/grows')).bytesHere, 0, 'what does not fit is not fetched')
  t.is((await reader.drive.locality('/never read')).bytesHere, 0, 'nor is what was not here')
  await reader.drive.evict('/evicted')
  t.is(standIns(reader), 1, 'dfs evict takes a former version')
  t.is((await reader.drive.evict('/updated')).bytesEvicted, updated.length, 'a new version is an ordinary cached file')

  await reader.disconnect()
  await reader.has('/grows', old.get('/grows'))
  await reader.drive.cache.makeRoom(16 * MIB)
  t.ok((await reader.read('/grows')).equals(old.get('/grows')!), 'offline, nothing is given up')
  await reader.connect(writer)
  await until('the new version is shown', async () => (await reader.drive.stat('/grows')).size === large.length)
  await reader.drive.cache.makeRoom(16 * MIB)
  t.is(standIns(reader), 0, 'a full cache takes it')
  t.ok((await reader.read('/grows')).equals(large))
  await until('the cache is within its size', () => reader.drive.cache.usedBytes <= 16 * MIB)
})

test('a former version hides no local write, splits no log, and is not mixed with the new one', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = new Map([
    ['/edited', randomBytes(BYTES)],
    ['/log', Buffer.from('one\n')],
    ['/half read', randomBytes(2 * MIB)],
  ])
  await share(writer, reader, old)
  const handle = await reader.drive.open('/half read')
  writer.serves = 'reader'
  const fresh = randomBytes(2 * MIB)
  await writer.write('/half read', fresh)
  await reader.hears(writer)
  t.ok((await handle.read(0, 1000)).equals(fresh.subarray(0, 1000)))
  await until('it has arrived', async () => (await reader.drive.locality('/half read')).bytesHere > 0)
  writer.serves = 'none'
  await written(writer, '/edited')
  await writer.write('/log', Buffer.from('two\n'), 'a')
  await reader.hears(writer)
  await until('the former versions are safe', () => reader.drive.replica.finality.to.mayBeFinal())
  await reader.write('/edited', Buffer.from('mine'), 'r+')
  await reader.disconnect()

  await reader.has('/half read', old.get('/half read'))
  const rest = await handle.read(MIB, 1000).catch(() => undefined)
  t.absent(rest?.equals(old.get('/half read')!.subarray(MIB, MIB + 1000)), 'no former content after new content')
  await handle.close()
  await reader.has('/log', old.get('/log'))
  const edited = await reader.drive.open('/edited')
  t.is((await edited.read(0, 4)).toString(), 'mine')
  await edited.close()
  await reader.write('/log', Buffer.from('three\n'), 'a')
  writer.serves = 'all'
  await reader.connect(writer)
  await reader.has('/log', Buffer.from('one\ntwo\nthree\n'))
  t.is((await reader.drive.fs.readdir('/')).length, old.size, 'there is no conflict copy')
})

test('half a transaction is never shown as the former version of a database', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = new Map(['/half', '/whole'].map((path) => [path, randomBytes(BYTES)]))
  await share(writer, reader, old)
  for (const path of old.keys()) await writer.write(`${path}-journal`, Buffer.from('pages'))
  await share(writer, reader, new Map([['/half', randomBytes(BYTES)]]))
  await makeFinal(reader)
  writer.serves = 'none'
  for (const path of old.keys()) {
    await written(writer, path)
    await writer.drive.rm(`${path}-journal`)
  }
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/whole', old.get('/whole'))
  // The version from before the transaction may still be shown if the device never noticed that the next was complete.
  const shown = await reader.read('/half').catch((error: Error & { code: string }) => error.code)
  t.ok(shown === 'EIO' || old.get('/half')!.equals(shown as Buffer))
})

test('a database is not shown without the transactions of its write-ahead log', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  await share(writer, reader, new Map([['/db', randomBytes(BYTES)]]))
  await share(writer, reader, new Map([['/db-wal', randomBytes(BYTES)]]))
  writer.serves = 'none'
  await written(writer, '/db')
  await reader.hears(writer)
  await makeFinal(reader)
  t.is(standIns(reader), 1)
  await writer.drive.rm('/db-wal')
  await reader.hears(writer)
  t.is(standIns(reader), 0)
})

test('half a transaction is not shown after a restart either', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  await share(
    writer,
    reader,
    new Map([
      ['/db-journal', Buffer.from('pages')],
      ['/db', randomBytes(BYTES)],
    ]),
  )
  writer.serves = 'none'
  await written(writer, '/db')
  await reader.hears(writer)
  await makeFinal(reader)
  t.is(standIns(reader), 1)
  await reader.restart()
  await writer.drive.rm('/db-journal')
  await reader.connect(writer)
  await reader.hears(writer)
  t.is(standIns(reader), 0)
})

test('a former version follows hard links, and never meets a journal or whole folder of another version', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const paths = ['/db', '/db-wal', '/replaced', '/linked', '/shown', '/whole/.dfs-whole', '/whole/part']
  await writer.drive.setConfig('whole-folders', 'on')
  await writer.drive.mkdir('/whole')
  const old = new Map(paths.map((path) => [path, randomBytes(BYTES)]))
  await share(writer, reader, old)
  await writer.drive.link('/linked', '/second name')
  writer.serves = 'none'
  await written(writer, '/unrelated')
  await writer.drive.rm('/replaced')
  await writer.drive.link('/unrelated', '/replaced')
  for (const path of ['/whole/part', '/db', '/db-wal', '/linked', '/shown']) await written(writer, path)
  await reader.hears(writer)
  const told = new Set<string>()
  reader.drive.posix.watchers.add({ entryChanged: (_dir, name) => void told.add(name.toString()), inodeChanged() {} })
  await reader.disconnect()
  for (const path of ['/linked', '/shown']) await reader.has(path, old.get(path))
  t.alike([...told].sort(), ['linked', 'second name', 'shown'], 'mounts hear of every name')
  for (const path of ['/db', '/db-wal', '/unrelated', '/whole/part'])
    t.is(await codeOf(() => reader.read(path)), 'EIO', path)

  await reader.write('/second name', Buffer.from('edit'), 'r+')
  const edited = Buffer.concat([Buffer.from('edit'), old.get('/linked')!.subarray(4)])
  for (const path of ['/linked', '/second name']) t.ok((await reader.read(path)).equals(edited), path)
  t.is((await reader.drive.stat('/linked')).nlink, 2)

  // The kernel may briefly keep using the former version's inode after the name has switched back.
  const handle = await reader.drive.open('/shown')
  const { ino } = await handle.stat()
  writer.serves = 'all'
  await reader.connect(writer)
  await until('the new version is shown', async () => (await reader.drive.stat('/shown')).ino !== ino)
  t.is(await codeOf(() => reader.drive.posix.setattr(ino, { size: 0 })), 'EBUSY', 'a write to it is refused, not lost')
  await handle.close()
  await writer.hears(reader)
  await writer.has('/second name', edited)
})

test('the beginning of a new file is not shown under the name that it got when it was complete', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const [old, content] = [randomBytes(BYTES), randomBytes(2 * BYTES)]
  await share(writer, reader, new Map(['/edited', '/replaced'].map((path) => [path, old])))
  const upload = await writer.drive.createUnnamed('/uploaded')
  const parts = await Promise.all(['/1.part', '/2.part', '/3.part'].map((path) => writer.drive.open(path, 'w')))
  const writeFrom = async (at: number) => {
    for (const file of [upload, ...parts]) await file.write(at, content.subarray(at, at + BYTES))
    for (const file of [upload, ...parts]) await file.sync()
    await reader.hears(writer)
  }
  await writeFrom(0)
  await until('the beginnings have arrived', () => reader.drive.chunks.lackedCount === 0)

  writer.serves = 'none'
  await writeFrom(BYTES)
  await upload.place('create')
  for (const file of [upload, ...parts]) await file.close()
  await writer.drive.rename('/1.part', '/renamed')
  await writer.drive.link('/2.part', '/linked')
  await writer.drive.rm('/2.part')
  await writer.drive.rename('/3.part', '/replaced')
  await written(writer, '/edited')
  await writer.drive.rename('/edited', '/edited and moved')
  await reader.hears(writer)
  await reader.disconnect()

  const fresh = ['/uploaded', '/renamed', '/linked']
  const check = async () => {
    for (const path of ['/replaced', '/edited and moved']) await reader.has(path, old)
    for (const path of fresh) t.is((await reader.drive.stat(path)).size, content.length, path)
  }
  await check()
  await reader.restart()
  await check()
  writer.serves = 'all'
  await reader.connect(writer)
  for (const path of [...fresh, '/replaced']) await reader.has(path, content)
})

test('a file that is saved and then renamed stays readable under its new name', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await share(writer, reader, new Map([['/dir/file', old]]))
  await reader.disconnect()
  writer.serves = 'none'
  await renamedOver(writer, '/dir')
  await writer.drive.rename('/dir/file', '/dir/final')
  await reader.connect(writer)
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/dir/final', old)
  t.is((await reader.drive.stat('/dir/final')).size, BYTES)
})

test('a new file does not show the contents of another that was saved through the same temporary name', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await share(
    writer,
    reader,
    new Map([
      ['/tmp', randomBytes(BYTES)],
      ['/witness', old],
    ]),
  )
  writer.serves = 'none'
  await writer.drive.rename('/tmp', '/first')
  await written(writer, '/tmp')
  await reader.hears(writer)
  await writer.drive.rename('/tmp', '/second')
  await written(writer, '/witness')
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/witness', old)
  t.is((await reader.drive.stat('/second')).size, BYTES + 1000)
})

test('a later namesake does not show the contents of the file that was moved away', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await share(writer, reader, new Map(['/invoice', '/witness'].map((path) => [path, old])))
  writer.serves = 'none'
  await writer.drive.rename('/invoice', '/filed')
  writer.drive.posix.saves.forget()
  for (const path of ['/invoice', '/witness']) await written(writer, path)
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/witness', old)
  t.is((await reader.drive.stat('/invoice')).size, BYTES + 1000)
})

test('a device that has the beginning of an upload does not fetch the rest', async (t) => {
  const [writer, reader] = await pair(t, 'a cache')
  const upload = (await writer.drive.temporary('/video')).toString()
  await share(writer, reader, new Map([upload, '/log'].map((path) => [path, randomBytes(BYTES)])))
  // Ends any prefetching that those reads have started.
  await reader.restart()
  await reader.connect(writer)
  for (const path of [upload, '/log']) {
    await writer.write(path, randomBytes(BYTES), 'r+', BYTES)
    await reader.hears(writer)
  }
  await reader.has('/log')
  await until('nothing is being fetched', () => standIns(reader) === 0)
  t.is((await reader.drive.locality(upload)).bytesElsewhere, BYTES)
})

test('an empty file that is renamed over another is not taken for an interrupted save', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await reader.write('/by reader.new', Buffer.alloc(0))
  await writer.write('/by writer.new', Buffer.alloc(0))
  const replaced = ['/by reader', '/by writer']
  await share(writer, reader, new Map([...replaced, '/emptied'].map((path) => [path, old])))
  await writer.hears(reader)

  for (const path of replaced) await writer.drive.rename(`${path}.new`, path)
  await reader.hears(writer)
  await writer.write('/emptied', Buffer.alloc(0))
  await reader.hears(writer)
  await reader.disconnect()
  const sizes = () => Promise.all(replaced.map(async (path) => (await reader.drive.stat(path)).size))
  await reader.has('/emptied', old)
  t.alike(await sizes(), [0, 0])
  await until(
    'the writer is set aside',
    () => (reader.drive.replica.roster.setAside(writer.drive.device.publicKey), true),
  )
  await reader.has('/emptied', Buffer.alloc(0))
})

test('a former version is not shown once more people can read its file', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const { drive } = writer
  const opened = ['/chmod', '/replaced', '/private/moved', '/private/linked', '/opened/file', '/acl']
  const old = new Map([...opened, '/private/renamed', '/public'].map((path) => [path, randomBytes(BYTES)]))
  await share(writer, reader, old)
  for (const path of ['/chmod', '/replaced']) await drive.chmod(path, 0o600)
  for (const path of ['/private', '/opened']) await drive.chmod(path, 0o700)
  // u::rw, u:5:-, g::r, m::r, o::r
  const acl = Uint16Array.of(2, 0, 1, 6, 0, 0, 2, 0, 5, 0, 4, 4, 0, 0, 16, 4, 0, 0, 32, 4, 0, 0)
  await drive.setXattr('/acl', ACL_ACCESS, Buffer.from(acl.buffer))
  await reader.hears(writer)
  await makeFinal(reader)
  writer.serves = 'none'
  for (const path of [...old.keys(), '/new']) if (path !== '/replaced') await written(writer, path)
  await drive.chmod('/chmod', 0o644)
  await drive.rename('/new', '/replaced')
  await drive.rename('/private/moved', '/moved')
  await drive.link('/private/linked', '/linked')
  await drive.chmod('/opened', 0o755)
  await drive.posix.setXattr((await drive.stat('/acl')).ino, ACL_ACCESS, null, 0, false)
  await drive.rename('/private/renamed', '/private/still')
  await drive.rename('/public', '/private/public')
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/private/still', old.get('/private/renamed'))
  await reader.has('/private/public', old.get('/public'))
  for (const path of ['/chmod', '/replaced', '/moved', '/linked', '/opened/file', '/acl'])
    t.is(await codeOf(() => reader.read(path)), 'EIO', path)
})

test('a device is not discarded while its former version is the only readable one', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await share(writer, reader, new Map([['/doc', old]]))
  writer.serves = 'none'
  await written(writer, '/doc')
  await reader.hears(writer)
  await makeFinal(reader)
  await writer.disconnect()
  const { device } = await writer.drive.status()
  await until('the writer is set aside', () =>
    reader.drive.setDevice(device, { isAside: true, isForced: true }).then(() => true),
  )
  const heir = await reader.join(t)
  const options = { isForced: false, signal: new AbortController().signal, onProgress() {} }
  const discard = () => new Withdrawal(reader.drive, { ...options, stallMs: 60_000 }).run()
  await t.exception(discard(), /only this device can read .*doc/)
  await reader.has('/doc', old)
  await reader.drive.utimes('/doc', 1000, 1000)
  await discard()
  await heir.has('/doc', old)
})

test('a former version has the permissions that its file has now, also once it is edited', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  const [tag, added] = [Buffer.from('user.tag'), Buffer.from('user.added')]
  await share(writer, reader, new Map([['/dir/file', old]]))
  await writer.drive.setXattr('/dir/file', tag, Buffer.from('red'))
  const shown = async () => {
    await reader.hears(writer)
    await reader.disconnect()
    await reader.has('/dir/file', old)
    return attributes()
  }
  const attributes = async () => [
    (await reader.drive.stat('/dir/file')).mode & 0o777,
    (await reader.drive.listXattrs('/dir/file')).join(),
  ]

  writer.serves = 'none'
  await written(writer, '/dir/file')
  t.alike(await shown(), [0o644, 'user.tag'])
  await writer.drive.chmod('/dir/file', 0o600)
  await writer.drive.posix.setXattr((await writer.drive.stat('/dir/file')).ino, tag, null, 0, false)
  await writer.drive.setXattr('/dir/file', added, Buffer.from('blue'))
  await reader.connect(writer)
  t.alike(await shown(), [0o600, 'user.added'])
  await reader.drive.chmod('/dir/file', 0o660)
  await reader.drive.setXattr('/dir/file', added, Buffer.from('green'))
  t.alike([await attributes(), await reader.drive.conflicts()], [[0o660, 'user.added'], []])
  await reader.write('/dir/file', Buffer.from('x'), 'r+')
  t.alike(await attributes(), [0o660, 'user.added'])
  const [{ aside }] = await reader.drive.conflicts()
  t.is((await reader.drive.stat(aside.path)).mode & 0o777, 0o660, 'the new version has them too')
  await reader.connect(writer)
  await writer.hears(reader)
  t.is((await writer.drive.getXattr('/dir/file', added)).toString(), 'green')
})

test('a stand-in that is locked stays, and a write under the lock keeps the new version', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await share(writer, reader, new Map([['/file', old]]))
  writer.serves = 'none'
  await written(writer, '/file')
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/file', old)
  const handle = await reader.drive.open('/file')
  const request = { ino: (await handle.stat()).ino, owner: '1', isFlock: true, start: 0, end: Infinity, pid: 1 }
  const locks = reader.drive.order.locksForMount()!
  t.is(await locks.lock(request, 'write', true, () => {}), '')
  writer.serves = 'all'
  await reader.connect(writer)
  await until('the new version is here', () => reader.drive.chunks.lackedCount === 0)
  await reader.drive.former.refresh()
  t.ok((await reader.read('/file')).equals(old))
  await written(reader, '/file')
  await locks.unlock(request)
  await handle.close()
  t.is((await reader.drive.conflicts()).length, 1)
})

test('a former version of a log is never cut where a late line has pushed its last one', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const late = await writer.join(t)
  const paths = ['/at once', '/afterwards']
  const append = async (d: LinkedDrive, path: string, line: string) => {
    await d.write(path, Buffer.from(line), 'a')
    d.drive.journal.commit()
  }
  await share(writer, reader, new Map(paths.map((path) => [path, Buffer.from('one\n')])))
  await late.hears(writer)
  await late.disconnect()
  await reader.disconnect()
  // The reader has the content of these two lines, because they equal the first.
  await append(writer, '/at once', 'one\n')
  await append(late, '/afterwards', 'one\n')
  for (const path of paths) await append(reader, path, 'a longer line\n')
  writer.serves = 'none'
  for (const path of paths) await append(writer, path, 'missing\n')
  await reader.connect(writer)
  await reader.hears(writer)
  await late.connect(writer)
  await reader.hears(late)
  await reader.disconnect()
  for (const path of paths) {
    await reader.has(path)
    t.ok(/^(one\n)+a longer line\n$/.test((await reader.read(path)).toString()), `${path} has whole lines`)
  }
})

test('a file that is overwritten after its growth has become final has its former version', async (t) => {
  const [writer, reader] = await pair(t, 'everything')
  const old = randomBytes(BYTES)
  await share(writer, reader, new Map([['/file', old]]))
  writer.serves = 'none'
  await writer.write('/file', randomBytes(1000), 'a')
  await reader.hears(writer)
  await makeFinal(reader)
  await written(writer, '/file')
  await reader.hears(writer)
  await reader.disconnect()
  await reader.has('/file')
  t.ok((await reader.read('/file')).equals(old))
})
