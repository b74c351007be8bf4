/** Backups with several devices, with a back end, and as users run them: commands, daemons and a real S3 server. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { BackupCheck, BackupContents } from '../../lib/api.js'
import {
  backedUpDrive,
  describe,
  flipByte,
  FolderTarget,
  TMPFS_IS_DISK,
  restoredTree,
  writeRandom,
} from '../helpers/backups.js'
import { makeCli } from '../helpers/cli.js'
import { TestDevice } from '../helpers/devices.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { IS_LONG } from '../helpers/long.js'
import { AWS, NO_S3, S3Server } from '../helpers/s3.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20

test('a device with a cache fetches what it lacks or fails, and one device writes to a target', async (t) => {
  const desk = await LinkedDrive.create(t)
  await desk.write('/large', randomBytes(IS_LONG ? 40 * MIB : 3 * MIB))
  const laptop = await desk.join(t, { cacheBytes: 16 * MIB })
  await laptop.hears(desk)
  const { address } = new FolderTarget(t)
  await laptop.drive.addBackup('usb', { address })
  await laptop.disconnect()
  await t.exception(laptop.drive.runBackup('usb'), /cannot back up \/large: the data is not on this device/)
  t.ok((await laptop.drive.backupSets('usb')).sets[0].isIncomplete)

  await laptop.connect(desk)
  await laptop.drive.runBackup('usb')
  t.is(await restoredTree(t, await desk.drive.key('full'), { address }), await describe(desk.drive))
  await laptop.disconnect()
  await laptop.drive.mkdir('/offline')
  t.absent((await laptop.drive.runBackup('usb')).isUnchanged, 'data that the target has is not needed again')

  t.is(await codeOf(() => desk.drive.addBackup('usb', { address })), 'EEXIST')
  await desk.drive.addBackup('usb', { address, takeOver: true })
  t.ok((await desk.drive.runBackup('usb')).writtenBytes < MIB)
  t.is(await codeOf(() => laptop.drive.runBackup('usb')), 'EBUSY')
})

test('a device reads its data from its back end, or fails', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  const backend = new FolderTarget(t)
  await writeRandom(drive, '/large', 5 * MIB)
  const tree = await describe(drive)
  await drive.setBackend({ address: backend.address, cacheBytes: 0 })
  await drive.moveSegments()
  await until('the data has left the disk', () => drive.store.hereBytes < MIB)
  renameSync(backend.dir, `${backend.dir}-away`)
  await t.exception(drive.runBackup('usb'), /cannot back up \/large: .*not mounted/)
  t.is((await drive.status()).damaged, 0)
  renameSync(`${backend.dir}-away`, backend.dir)
  await until('the backup succeeds', () => drive.runBackup('usb'))
  rmSync(backend.dir, { recursive: true })
  t.is(await restoredTree(t, key, { address: target.address }), tree)
})

test('the key and a bucket restore a drive', { skip: NO_S3 !== undefined }, async (t) => {
  const server = await S3Server.start(t)
  const [old, fresh] = [makeCli(t), makeCli(t)]
  const bucket = `s3://drive/backup?endpoint=${server.url}`
  const content = randomBytes(IS_LONG ? 40 * MIB : 3 * MIB)
  writeFileSync(join(old.dir, 'large'), content)
  await old.ok('create')
  await old.ok('put', 'large', '/large')
  const refused = await old.dfs(['backup', 'add', 'cloud', bucket], { env: { ...AWS, AWS_SECRET_ACCESS_KEY: 'wrong' } })
  t.ok(refused.stderr.includes('denied access'), refused.stderr)
  t.is((await old.dfs(['backup', 'add', 'cloud', bucket], { env: AWS })).stderr, '')
  await old.ok('backup', 'run')
  t.ok((await old.ok('backup', 'check', '--data')).includes('no problems'))
  const input = await old.ok('key')
  rmSync(old.store, { recursive: true })
  const listed = await fresh.dfs(['backup', 'list', '--from', bucket, '--json'], { input, env: AWS })
  t.alike([(JSON.parse(listed.stdout) as BackupContents).sets.length, existsSync(fresh.store)], [1, false])
  t.is((await fresh.dfs(['join', '-', '--from', bucket], { input, env: AWS })).stderr, '')
  await fresh.ok('get', '/large', 'large')
  t.is((await fresh.dfs(['backup', 'add', 'cloud', bucket], { env: AWS })).stderr, '')
  t.ok(content.equals(readFileSync(join(fresh.dir, 'large'))))
})

test('a copy from --at stays as it was, and a device that was believed lost keeps its changes', async (t) => {
  const [anna, past, fresh] = ['anna', 'past', 'fresh'].map((name) => new TestDevice(t, name, TMPFS_IS_DISK))
  const target = new FolderTarget(t, { isOtherDisk: true })
  await anna.mount()
  writeFileSync(anna.path('report'), randomBytes(100_000))
  t.is((await anna.dfs(['backup', 'add', 'self', anna.path('backup')])).code, 2, 'not onto the drive itself')
  await anna.ok('backup', 'add', 'usb', target.dir, '--every', 'never')
  await anna.ok('backup', 'run')
  t.ok((await anna.status()).verdict!.text.startsWith('Changes since the last backup'))
  const tree = await anna.tree()
  const input = await anna.ok('key')
  rmSync(anna.path('report'))
  writeFileSync(anna.path('after the backup'), 'anna')
  t.is((await anna.json<BackupContents>('backup', 'list', 'usb')).sets.length, 1)

  t.is((await past.dfs(['join', '-', '--from', target.dir, '--at', 'now'], { input })).code, 0)
  await past.mount('--peer', await anna.address())
  const { network, history } = await past.status()
  t.alike([network, history?.isAuto], [null, true])
  t.is(await past.tree(), tree)
  await past.ok('sync', '--wait')
  t.is((await past.dfs(['stop'])).stderr, '', 'it does not speak of other devices')

  t.is((await fresh.dfs(['join', '-', '--from', target.dir], { input })).code, 0)
  await fresh.mount()
  t.is(await fresh.tree(), tree)
  writeFileSync(fresh.path('after the restore'), 'fresh')
  await fresh.ok('sync', '--wait')

  flipByte(target.objects('packs')[0], 1000)
  const checked = await anna.dfs(['backup', 'check', '--data', '--json'])
  t.alike([checked.code, (JSON.parse(checked.stdout) as BackupCheck[])[0].paths], [5, ['/report']])
})
