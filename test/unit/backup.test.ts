/** The key and a target give the drive back, whatever happened to the drive, to a run, or to parts of the target. */
import test from 'brittle'
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { restoreBackup } from '../../lib/backup/restore.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { BackendError } from '../../lib/store/backends/backend.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import {
  backedUpDrive,
  beforeChanges,
  DAY_MS,
  describe,
  flipByte,
  FolderTarget,
  makeFinal,
  restored,
  restoredTree,
  writeRandom,
} from '../helpers/backups.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const KIB = 1024
const MIB = 1 << 20

test('a restore gives back contents, modes, times, links and attributes, and the drive works on', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  await drive.mkdir('/a/secret folder', { recursive: true, mode: 0o750 })
  await writeRandom(drive, '/a/large', 18 * MIB)
  await drive.fs.writeFile('/a/secret folder/ü', 'secret words')
  await drive.fs.writeFile('/empty', '')
  await drive.link('/a/large', '/hard')
  await drive.symlink('a/large', '/soft')
  await drive.setXattr('/a/large', Buffer.from('user.color'), Buffer.from('blue'))
  await drive.chmod('/hard', 0o4711)
  await drive.chown('/empty', 12, 34)
  await drive.utimes('/empty', 1000, 2000)
  const open = await drive.open('/still open', 'w')
  await open.write(MIB, Buffer.from('synced'))
  await open.sync()
  await open.write(0, Buffer.from('not synced'))
  await drive.runBackup('usb')
  await open.close()
  const before = await describe(drive)
  await drive.close()
  t.is(target.objects('packs').length, 2)
  t.absent(target.objects().some((path) => readFileSync(path).includes('secret')))

  const { copy, lost } = await restored(t, key, { address: target.address })
  t.is(await describe(copy), before)
  t.is(lost.files, 0)
  t.alike((await copy.fsck({ data: true })).problems, [])
  t.is((await copy.devices()).filter(({ isAway }) => isAway).length, 1, 'the lost device is set aside')
  await copy.addBackup('usb', { address: target.address })
  await copy.fs.writeFile('/later', 'later')
  t.ok((await copy.runBackup('usb')).writtenBytes < 100 * KIB, 'the new device continues the backup')
  t.is(await restoredTree(t, key, { address: target.address }), await describe(copy))
})

test('a run writes only what has changed, and older sets are read-only copies', async (t) => {
  const { drive, key, clock, target } = await backedUpDrive(t)
  const { address } = target
  await writeRandom(drive, '/kept', MIB)
  await writeRandom(drive, '/deleted', MIB)
  const first = await drive.runBackup('usb')
  const before = await describe(drive)
  t.alike(await drive.runBackup('usb'), { ...first, isUnchanged: true, writtenBytes: 0 })

  clock.advance(60_000)
  await drive.rm('/deleted')
  await drive.gc(undefined, { keepHistory: false })
  await drive.chmod('/kept', 0o600)
  t.ok((await drive.runBackup('usb')).writtenBytes < 100 * KIB)
  t.is(await restoredTree(t, await drive.key('read-only'), { address }), await describe(drive))

  const { copy } = await restored(t, key, { address, atMs: first.set.timeMs + 1000 })
  t.is(await describe(copy), before)
  t.is(await codeOf(() => copy.mkdir('/new')), 'EROFS')
  t.is((await copy.status()).backupCopyMs, first.set.timeMs)

  const dir = join(scratchDir(t), 'store')
  t.is(await codeOf(() => restoreBackup(dir, key, { address, atMs: first.set.timeMs - 1 })), 'ENOENT')
  t.is(await codeOf(() => restoreBackup(dir, DriveKeys.create().capability(), { address })), 'ENOENT')
  t.is(await codeOf(async () => restoreBackup(dir, await drive.key('storage'), { address })), 'KEY_KIND')
  const abort = new AbortController()
  const onProgress = (): void => abort.abort(new Error('enough'))
  await t.exception(restoreBackup(dir, key, { address, onProgress, signal: abort.signal }), /enough/)
  t.absent(existsSync(dir), 'a failed restore leaves nothing')
})

test('after a kill at any request, the former or the new set restores, and the next run succeeds', async (t) => {
  const keep = { keepDaily: 1, keepWeekly: 0, keepMonthly: 0 }
  const { drive, key, clock, target } = await backedUpDrive(t, keep)
  const change = async (): Promise<string> => {
    clock.advance(2 * DAY_MS)
    await writeRandom(drive, '/changing', 100 * KIB)
    await makeFinal(drive)
    return describe(drive)
  }
  let former = ''
  for (let run = 0; run < 2; run++) {
    former = await change()
    await drive.runBackup('usb')
  }
  const latest = await change()
  const killed: FolderTarget[] = []
  const requests = new Set<string>()
  const end = beforeChanges(t, (kind, name) => {
    requests.add(`${kind} ${name.split('/')[1]}`)
    killed.push(new FolderTarget(t))
    cpSync(target.dir, killed.at(-1)!.dir, { recursive: true })
  })
  await drive.runBackup('usb')
  end()
  t.is(requests.size, 8, 'packs, metadata, heads and lists of unused objects are each put and removed')

  for (const { address, dir } of killed) {
    t.ok([former, latest].includes(await restoredTree(t, key, { address })))
    rmSync(target.dir, { recursive: true })
    renameSync(dir, target.dir)
    // A device that had been killed there would not remember the later sets.
    await drive.addBackup('usb', { address: target.address, ...keep })
    const unfinished = `${target.objects('packs')[0]}.0123abcd.part`
    writeFileSync(unfinished, 'half')
    const { isUnchanged } = await drive.runBackup('usb')
    t.ok(isUnchanged || !existsSync(unfinished))
    t.alike((await drive.checkBackup('usb', { data: IS_LONG })).problems, [])
  }
})

test('check names the file with a flipped byte, a restore saves the rest, and the next run repairs it', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  const { address } = target
  await drive.mkdir('/photos')
  await writeRandom(drive, '/photos/hit', 300 * KIB)
  await drive.sync()
  const spared = await writeRandom(drive, '/spared', 300 * KIB)
  await drive.runBackup('usb')
  const [pack] = target.objects('packs')
  flipByte(pack, 1000)

  t.alike((await drive.checkBackup('usb')).problems, [], 'the contents are read only on request')
  const { problems, paths, sets } = await drive.checkBackup('usb', { data: true })
  t.alike(problems, [{ object: pack.slice(target.dir.length + 1), problem: 'damaged' }])
  t.alike(paths, ['/photos/hit'])
  t.ok(sets[0].isDamaged)
  const { copy, lost } = await restored(t, key, { address })
  t.alike(lost, { files: 1, paths: ['/photos/hit'] })
  t.ok((await copy.fs.readFile('/spared')).equals(spared))

  t.absent((await drive.runBackup('usb')).isUnchanged)
  const after = await drive.checkBackup('usb', { data: true })
  t.alike([after.problems, after.paths, after.repaired], [[], [], [problems[0].object]])
  t.absent(after.sets.some(({ isDamaged }) => isDamaged))
  const tree = await describe(drive)
  t.is(await restoredTree(t, key, { address }), tree)
  t.is(await restoredTree(t, key, { address, atMs: sets[0].timeMs }), tree, 'the older set uses the new pack')
})

for (const who of ['the restored device', 'the former device'])
  test(`${who} does not build on damage that a restore has found`, async (t) => {
    const { drive, key, target } = await backedUpDrive(t)
    const { address } = target
    const photo = await writeRandom(drive, '/photo', 300 * KIB)
    await drive.runBackup('usb')
    flipByte(target.objects('packs')[0], 1000)
    const { copy, lost } = await restored(t, key, { address })
    t.is(lost.files, 1)
    if (who === 'the restored device') {
      // As if the target had been read-only.
      rmSync(target.objects('damaged')[0])
      await copy.fs.writeFile('/photo', photo)
      await copy.addBackup('usb', { address, takeOver: true })
    }
    await (who === 'the restored device' ? copy : drive).runBackup('usb')
    const again = await restored(t, key, { address })
    t.ok(again.lost.files === 0 && (await again.copy.fs.readFile('/photo')).equals(photo))
  })

test('a false report of damage is dropped, and a copy without the marker can be restored', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  await writeRandom(drive, '/photo', 300 * KIB)
  await drive.runBackup('usb')
  const note = target.objects('packs')[0].replace(/packs\/..\//, 'damaged/')
  mkdirSync(dirname(note))
  writeFileSync(note, '')
  t.alike([(await drive.runBackup('usb')).isUnchanged, target.objects('damaged')], [true, []])
  rmSync(join(target.dir, '.dfs-backend'))
  t.is(await restoredTree(t, key, { address: target.address }), await describe(drive))
  await t.exception(restored(t, key, { address: `${target.address}/absent` }), /not mounted/)
})

test('damage to any other part of the target is found, and loses as little as possible', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  await writeRandom(drive, '/old', 10 * KIB)
  await drive.runBackup('usb')
  const former = await describe(drive)
  await writeRandom(drive, '/new', 10 * KIB)
  await drive.runBackup('usb')
  const latest = await describe(drive)

  const cases: [kind: string, damage: (path: string) => void, restores: string | string[]][] = [
    ['packs', (path) => flipByte(path, 0), latest],
    ['packs', (path) => flipByte(path, -1), latest],
    ['packs', (path) => flipByte(path, -10), latest],
    ['packs', (path) => truncateSync(path, 100), ['/new']],
    ['packs', (path) => rmSync(path), ['/new']],
    ['metadata', (path) => flipByte(path, 1), former],
    ['metadata', (path) => flipByte(path, -1), former],
    ['metadata', (path) => rmSync(path), former],
    ['sets', (path) => flipByte(path, 50), former],
  ]
  for (const [kind, damage, restores] of cases) {
    const path = target.objects(kind).at(-1)!
    const intact = readFileSync(path)
    damage(path)
    const { problems, paths } = await drive.checkBackup('usb', { data: true })
    t.alike(
      problems.map(({ object }) => join(target.dir, object)),
      [path],
    )
    const { copy, lost, damagedSets } = await restored(t, key, { address: target.address })
    t.alike([paths, lost.paths], Array.isArray(restores) ? [restores, restores] : [[], []])
    if (typeof restores === 'string') t.is(await describe(copy), restores)
    t.is(damagedSets.length, restores === former ? 1 : 0)
    await copy.close()
    writeFileSync(path, intact)
  }
  rmSync(target.objects('packs')[0])
  await drive.runBackup('usb')
  t.is(await restoredTree(t, key, { address: target.address }), latest, 'a run notices a missing pack by itself')
})

test('chunks that are deleted during a run stay until the set has them', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  await writeRandom(drive, '/early', KIB)
  let tree = ''
  const end = beforeChanges(t, async (_kind, name) => {
    if (name.includes('/packs/') && tree === '') {
      await writeRandom(drive, '/late', 300 * KIB)
      tree = await describe(drive)
    } else if (name.includes('/metadata/')) {
      await drive.rm('/late')
      await makeFinal(drive)
      await drive.gc(undefined, { keepHistory: false })
      t.ok(drive.chunks.deadCount > 0, 'only the backup holds them')
    }
  })
  await drive.runBackup('usb')
  end()
  t.is(await restoredTree(t, key, { address: target.address }), tree)
  await drive.gc(undefined, { keepHistory: false })
  t.is(drive.chunks.deadCount, 0)
})

test('damaged data on the device is not backed up, and does not replace a good copy', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  const saved = await writeRandom(drive, '/saved', 100 * KIB)
  await writeRandom(drive, '/large', MIB)
  await drive.runBackup('usb')
  const spoil = async (path: string): Promise<void> => {
    await drive.gc(undefined, { keepHistory: false })
    const [{ chunk }] = drive.tree.rows.allExtents((await drive.stat(path)).ino)
    const { seg, off } = drive.chunks.get(chunk)!
    flipByte(drive.store.pathOf(seg), off)
  }
  await drive.rm('/large')
  await makeFinal(drive)
  await spoil('/saved')
  await drive.runBackup('usb')
  t.is(target.objects('packs').length, 1, 'the pack is mostly unused, but has the only good copy')
  const { copy } = await restored(t, key, { address: target.address })
  t.ok((await copy.fs.readFile('/saved')).equals(saved))

  await writeRandom(drive, '/unsaved', 100 * KIB)
  await spoil('/unsaved')
  await t.exception(drive.runBackup('usb'), /cannot back up \/unsaved: the data on this device is damaged/)
  t.ok((await drive.backupSets('usb')).sets[2].isIncomplete)
})

test('a target that is full, absent or unmounted gets a clear error', async (t) => {
  const { drive, target } = await backedUpDrive(t)
  await writeRandom(drive, '/file', KIB)
  const full = new BackendError('full', 'no space left on device')
  const end = beforeChanges(t, (_kind, name) => name.includes('/metadata/') && Promise.reject(full))
  t.is(await codeOf(() => drive.runBackup('usb')), 'ENOSPC')
  end()
  t.alike(target.objects('packs'), [], 'the failed run does not keep the target full')
  t.ok((await drive.backups())[0].failure?.message.includes(`${target.dir} is full`))

  renameSync(target.dir, `${target.dir}-away`)
  await t.exception(drive.runBackup('usb'), /is not mounted/)
  mkdirSync(target.dir)
  await t.exception(drive.runBackup('usb'), /is not mounted/)
  t.alike(target.objects(), [], 'nothing is written to the empty mount point')
  await new FolderBackend(target.dir).begin()
  await t.exception(drive.runBackup('usb'), /has no backup of this drive/)
  rmSync(target.dir, { recursive: true })
  renameSync(`${target.dir}-away`, target.dir)
  await drive.runBackup('usb')
  t.is((await drive.backups())[0].failure, null)

  const add = (address: string, options = {}): Promise<string> =>
    codeOf(() => drive.addBackup('other', { address, ...options }))
  t.is(await add(`${target.address}/not/mounted`), 'ENOENT')
  t.is(await add(`file://${drive.dir}/inside`), 'USAGE')
  t.is(await add('file://host/folder'), 'USAGE')
  t.is(await add(target.address), 'EEXIST')
  t.is(await add(`${target.address}/`), 'EEXIST', 'the same folder under another address')
  t.is(await add(`${target.address}2`, { keepAll: true, keepDaily: 3 }), 'USAGE')
  t.is(await add(`${target.address}2`, { everyMs: 0 }), 'USAGE')
  await drive.removeBackup('usb')
  t.is(await codeOf(() => drive.runBackup('usb')), 'ENOENT')
  t.is(await add(target.address), 'none')
  t.ok((await drive.runBackup('other')).isUnchanged, 'removing a backup leaves its sets')
})

test('with keepAll nothing is deleted, and credentials are stored encrypted', async (t) => {
  beforeChanges(t, (kind) => kind === 'remove' && Promise.reject(new BackendError('denied', 'access denied')))
  const { drive, clock, target } = await backedUpDrive(t, { keepAll: true, credentials: { password: 'open sesame' } })
  for (let run = 0; run < 3; run++) {
    await writeRandom(drive, '/file', KIB)
    await drive.runBackup('usb')
    clock.advance(400 * DAY_MS)
  }
  t.is((await drive.backupSets('usb')).sets.length, 3)
  await t.exception(drive.addBackup('usb', { address: target.address, keepDaily: 7 }), /use --keep-all/)
  t.absent(`${String(drive.db.getMeta('backups'))} ${JSON.stringify(await drive.status())}`.includes('sesame'))
})

test('runs wait for each other, and an interrupted one is no failure', async (t) => {
  const { drive } = await backedUpDrive(t)
  await writeRandom(drive, '/file', KIB)
  const abort = new AbortController()
  const runs = [
    drive.runBackup('usb', () => abort.abort(), abort.signal),
    drive.runBackup('usb'),
    drive.runBackup('usb'),
  ]
  t.is(await codeOf(() => runs[0]), 'EINTR')
  t.is((await drive.backups())[0].failure, null)
  t.alike([(await runs[1]).isUnchanged, (await runs[2]).isUnchanged], [false, true])
  await writeRandom(drive, '/file', KIB)
  const [code] = await Promise.all([codeOf(() => drive.runBackup('usb')), drive.close()])
  t.is(code, 'EINTR')
})
