/**
 * The data that commit 9a4394ee was the first release to store. Its program wrote the files in test/fixtures/9a4394ee
 * with default settings, through mounts and commands. released-stores.test.ts checks what it shares with 2c43fe2.
 *
 * stores.tar.xz:
 *   desktop, laptop   one drive with automatic history and two snapshots. In the end, each made changes that the other
 *                     has not received. `desktop` has a passphrase and local folders, and was killed after an fsync.
 * removal.tar.xz, the devices of another drive:
 *   anna              created the drive, removed `thief`, and made the backup
 *   box               a storage device
 *   thief             was off when it was removed, and then wrote /ransom.txt
 *   bert              joined after the removal, so its key file has version 2. It has a passphrase.
 * backup.tar.xz:
 *   usb               a backup of that drive, with one set from before the removal and two from after it
 * diverged.tar.xz, which test/fixtures/a25054bb/record.mjs had this release write:
 *   desk, lap         have both renamed /notes/draft, and show different names because of a fault of the release
 * removed-key.txt is the original key of the drive with the removal, and key.txt the one that the removal issued.
 */
import test, { type Assert } from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { Drive } from '../../lib/drive.js'
import { ServedNetwork } from '../../lib/service/network.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { assertSameTrees } from '../helpers/agreement.js'
import { describe, restored, restoredTree } from '../helpers/backups.js'
import { localPaths, readLocal } from '../helpers/local-folders.js'
import {
  checkData,
  FIXTURE_TIMES,
  fixtureOf,
  setClock,
  unpacked,
  unpackedInItsTime,
  WITH_PASSPHRASE,
} from '../helpers/released.js'
import { codeOf } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { Device, HOST, joined } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const RELEASE = '9a4394ee'
const KEY = readFileSync(fixtureOf(RELEASE, 'key.txt'), 'utf8').trim()
const REMOVED_KEY = readFileSync(fixtureOf(RELEASE, 'removed-key.txt'), 'utf8').trim()

const lines = (count: number, prefix = '') => Array.from({ length: count }, (_, i) => `${prefix}${i + 1}\n`).join('')
const textOf = (drive: Drive, path: string) => drive.fs.readFile(path, 'utf8')
const textsOf = (drive: Drive, ...paths: string[]) => Promise.all(paths.map((path) => textOf(drive, path)))
const namesIn = async (drive: Drive, path = '/') => (await drive.fs.readdir(path)).sort()
const tagOf = async (drive: Drive, path: string) => String(await drive.getXattr(path, Buffer.from('user.tag')))

const unpack = (t: Assert, name: string): Promise<string> => unpackedInItsTime(t, RELEASE, name)

/** Starts a device that connects only to `peers`, and not to the addresses that its store remembers. */
function start<D extends Drive | StoragePeer = Drive>(
  t: Assert,
  dir: string,
  ...peers: { address: string }[]
): Promise<Device<D>> {
  const addresses = peers.map(({ address }) => address)
  return new Device<D>(t, dir, addresses, WITH_PASSPHRASE).start()
}

async function checkAttributes(t: Assert, drive: Drive, docs: string): Promise<void> {
  const [owned, twin] = [await drive.stat(`${docs}/owned`), await drive.stat(`${docs}/twin`)]
  t.alike([owned.uid, owned.gid, owned.mode & 0o7777, owned.nlink, owned.ino], [1234, 5678, 0o751, 2, twin.ino], docs)
  t.is((await drive.lstat(`${docs}/pipe`)).type, 'fifo')
  t.ok((await textOf(drive, `${docs}/sparse`)) === `${'\0'.repeat(2 ** 20)}end\n`, 'a file with a hole')
}

async function checkSnapshots(t: Assert, drive: Drive): Promise<void> {
  t.alike(
    (await drive.snapshots()).map(({ name, path, deviceName }) => `${name} ${String(path)} ${deviceName}`),
    ['whole / desktop', 'docs /docs desktop'],
  )
  const [whole, docs] = ['/.dfs/snapshots/whole', '/.dfs/snapshots/docs']
  t.alike(await textsOf(drive, `${whole}/docs/report.txt`, `${docs}/docs/report.txt`), ['draft\n', 'revised\n'])
  t.alike(await textsOf(drive, `${whole}/many/7.txt`, `${whole}/numbers.txt`), ['file 7\n', lines(6000)])
  t.alike(await namesIn(drive, docs), ['docs'])
  await checkAttributes(t, drive, `${whole}/docs`)
  t.is(await codeOf(() => drive.rm(`${whole}/numbers.txt`)), 'EROFS')
}

async function checkHistory(t: Assert, drive: Drive): Promise<void> {
  t.is((await drive.status()).history?.isAuto, true)
  const events = (await drive.versions('/docs/report.txt')).events.reverse()
  t.alike(
    events.map(({ what }) => what),
    ['created', 'written', 'created', 'renamed'],
  )
  await drive.restore('/docs/report.txt', { atMs: events[1].timeMs - 1, to: '/first' })
  await drive.restore('/docs/report.txt', { atMs: events[2].timeMs - 1, to: '/second' })
  t.alike(await textsOf(drive, '/first', '/second', '/docs/report.txt'), ['draft\n', 'revised\n', 'final\n'])
}

async function checkTrash(t: Assert, drive: Drive): Promise<void> {
  t.alike(
    (await drive.trash()).entries.map(({ path, files, deviceName }) => `${String(path)} ${files} ${deviceName}`),
    ['/docs/gone 0 desktop', '/docs/receipt.txt 1 laptop', '/many 10 desktop'],
  )
}

test(`a store of ${RELEASE} keeps its passphrase, local folders and last fsync`, async (t) => {
  const dir = join(await unpack(t, 'stores.tar.xz'), 'desktop')
  t.is(await codeOf(() => Drive.open(dir)), 'PASSPHRASE_NEEDED')
  const drive = await Drive.open(dir, WITH_PASSPHRASE)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  t.is(await textOf(drive, '/docs/from-desktop'), 'desktop\n')
  t.alike((await drive.localFolders()).patterns, ['node_modules'])
  t.alike(await localPaths(drive), ['/docs/app/node_modules', '/docs/gone/node_modules orphaned'])
  t.is(await readLocal(drive, '/docs/app/node_modules', 'pkg/index.js'), lines(3000))
  t.is(await readLocal(drive, '/docs/gone/node_modules', 'left'), 'orphan\n')
})

test(`stores of ${RELEASE} merge their last changes, and keep history, trash and snapshots`, async (t) => {
  const dir = await unpack(t, 'stores.tar.xz')
  const first = await start(t, join(dir, 'desktop'))
  const desktop = first.drive
  t.alike(await textsOf(desktop, '/docs/plan.txt', '/docs/diary'), [
    'plan of the desktop\n',
    'monday\ntuesday, desktop\n',
  ])
  const { drive: laptop } = await start(t, join(dir, 'laptop'), first)
  const merged = {
    '/docs/from-desktop': 'desktop\n',
    '/docs/from-laptop': 'laptop\n',
    '/docs/plan.txt': 'plan of the desktop\n',
    '/docs/plan (conflict, laptop, 2026-12-30).txt': 'plan of the laptop\n',
    '/docs/diary': 'monday\ntuesday, laptop\ntuesday, desktop\n',
  }
  for (const drive of [desktop, laptop]) {
    // Until the new content of a file has arrived, a device may show its former version.
    await until('the last changes of both are merged', async () => {
      const texts = await textsOf(drive, ...Object.keys(merged))
      return isDeepStrictEqual(texts, Object.values(merged))
    })
    await checkAttributes(t, drive, '/docs')
    await checkSnapshots(t, drive)
    await checkTrash(t, drive)
  }
  await checkHistory(t, desktop)
  await desktop.undelete('/docs/receipt.txt')
  t.is(await until('the laptop has the restored file', () => textOf(laptop, '/docs/receipt.txt')), 'receipt\n')
  t.alike(
    [(await laptop.stat('/docs/receipt.txt')).mode & 0o777, await tagOf(laptop, '/docs/receipt.txt')],
    [0o600, 'paid'],
  )
  await checkData(t, desktop, laptop)
})

/** Checks the files from before the removal. */
async function checkFirstEpoch(t: Assert, drive: Drive): Promise<void> {
  t.alike(await textsOf(drive, '/before.txt', '/from-thief.txt'), [lines(1200, 'before '), 'before the theft\n'])
  const { mode, mtimeMs } = await drive.stat('/before.txt')
  t.alike([mode & 0o777, mtimeMs, await tagOf(drive, '/before.txt')], [0o640, Date.UTC(2020, 1, 3, 4, 5, 6), 'red'])
}

/** Checks the last state of the drive with the removal. */
async function checkBothEpochs(t: Assert, drive: Drive): Promise<void> {
  t.alike(await namesIn(drive), ['after', 'before.txt', 'from-thief.txt'])
  await checkFirstEpoch(t, drive)
  t.alike(await textsOf(drive, '/after/after.txt', '/after/from-bert.txt', '/.dfs/snapshots/kept/deleted.txt'), [
    lines(1200, 'after '),
    'after the removal\n',
    'deleted\n',
  ])
  t.alike([await tagOf(drive, '/after/after.txt'), await drive.fs.readlink('/after/link')], ['blue', '../before.txt'])
  t.alike((await drive.status()).membership, { removals: 1 })
}

test(`stores of ${RELEASE} open whole after a removal, and refuse the removed device`, async (t) => {
  const dir = await unpack(t, 'removal.tar.xz')
  const [anna, bert] = [await start(t, join(dir, 'anna')), await start(t, join(dir, 'bert'))]
  for (const { drive } of [anna, bert]) await checkBothEpochs(t, drive)
  t.alike((await anna.drive.devices()).map(({ name }) => name).sort(), ['anna', 'bert', 'box'])
  const box = await start<StoragePeer>(t, join(dir, 'box'), anna, bert)
  await checkData(t, anna.drive, bert.drive, box.drive)

  const thief = await start(t, join(dir, 'thief'), anna, bert, box)
  const removed = await until('the thief is refused', async () => (await thief.drive.status()).membership?.removed)
  t.is(removed.by, 'anna')
  await bert.drive.fs.writeFile('/new.txt', 'new')
  await until('anna has the new file', async () => (await textOf(anna.drive, '/new.txt')) === 'new')
  t.alike(await namesIn(anna.drive), ['after', 'before.txt', 'from-thief.txt', 'new.txt'])
  t.alike(await namesIn(thief.drive), ['before.txt', 'deleted.txt', 'from-thief.txt', 'ransom.txt'])
  await checkFirstEpoch(t, thief.drive)
})

test(`a storage device of ${RELEASE} restores the drive for the new key only`, async (t) => {
  const box = await start<StoragePeer>(t, join(await unpack(t, 'removal.tar.xz'), 'box'))
  t.is(await codeOf(() => joined(t, box, REMOVED_KEY)), 'KEY_INVALID')
  const { drive } = await joined(t, box, KEY)
  // The storage device's snapshot is older than the removal, and log entries bring the rest.
  await until('the last change has arrived', async () => {
    const names = await namesIn(drive)
    return names.includes('after') && !names.includes('deleted.txt')
  })
  await checkBothEpochs(t, drive)
})

async function unpackBackup(t: Assert): Promise<string> {
  return pathToFileURL(join(await unpacked(t, RELEASE, 'backup.tar.xz'), 'usb')).href
}

test(`every set of a backup of ${RELEASE} can be restored`, async (t) => {
  setClock(t, FIXTURE_TIMES[RELEASE])
  const address = await unpackBackup(t)
  const last = await restored(t, KEY, { address })
  t.alike([last.damagedSets, last.lost.files], [[], 0])
  await checkBothEpochs(t, last.copy)
  await checkData(t, last.copy)

  const second = await restored(t, KEY, { address, atMs: last.set.timeMs - 1 })
  t.alike(await namesIn(second.copy, '/after'), ['after.txt', 'link'])
  t.alike(await textsOf(second.copy, '/after/after.txt', '/deleted.txt'), [lines(1200, 'after '), 'deleted\n'])
  const first = await restored(t, KEY, { address, atMs: second.set.timeMs - 1 })
  t.alike(await namesIn(first.copy), ['before.txt', 'deleted.txt', 'from-thief.txt'])
  await checkFirstEpoch(t, first.copy)

  const stale = await restored(t, REMOVED_KEY, { address })
  t.alike([stale.isKeyRemoved, stale.set], [true, first.set], 'the removed key opens only the first set')
})

test(`a device of ${RELEASE} checks its backup and adds a set`, async (t) => {
  const [dir, address] = [await unpack(t, 'removal.tar.xz'), await unpackBackup(t)]
  const anna = await start(t, join(dir, 'anna'))
  // A copied store waits for another device before its first write.
  await start<StoragePeer>(t, join(dir, 'box'), anna)
  const { drive } = anna
  const [{ name, everyMs, keep, failure }] = await drive.backups()
  t.alike([name, everyMs, keep, failure], ['usb', null, { daily: 7, weekly: 4, monthly: 24 }, null])
  // The target is in another folder now.
  await drive.removeBackup('usb')
  await drive.addBackup('usb', { address })
  const { sets, problems } = await drive.checkBackup('usb', { data: true })
  t.alike([sets.map(({ isDamaged }) => isDamaged), problems], [[false, false, false], []])

  await drive.fs.writeFile('/new.txt', 'new')
  const { set } = await drive.runBackup('usb')
  const after = await drive.checkBackup('usb', { data: true })
  t.alike([after.sets.map(({ id }) => id), after.problems], [[...sets, set].map(({ id }) => id), []])
  t.is(await restoredTree(t, KEY, { address }), await describe(drive))
})

test(`a device joins a drive whose history ${RELEASE} has turned off`, async (t) => {
  const first = await start(t, join(await unpack(t, 'stores.tar.xz'), 'retention-0'))
  const second = await joined(t, first)
  t.is(await textOf(second.drive, '/log'), 'one\ntwo\nthree\n')
})

test(`a repair heals devices that ${RELEASE} has merged differently`, async (t) => {
  setClock(t, FIXTURE_TIMES.a25054bb)
  const dir = await unpacked(t, RELEASE, 'diverged.tar.xz')
  const serve = async (name: string, ...peers: string[]): Promise<Drive> => {
    const drive = await Drive.open(join(dir, name))
    t.teardown(() => drive.close(), { force: true, order: -1 })
    await ServedNetwork.start(drive, { peers, discovery: [], host: HOST }, { onNotice() {} })
    return drive
  }
  const desk = await serve('desk')
  const address = `${HOST}:${(await desk.status()).network!.port}`
  const lap = await serve('lap', address)
  await settled([desk, lap])
  const [[kept], [other]] = [await namesIn(desk, '/notes'), await namesIn(lap, '/notes')]
  t.not(kept, other, 'they have diverged')
  await until('the comparison finds that', async () => {
    const { comparisons } = await desk.fsck({ compare: true, repair: true })
    return comparisons![0].result === 'different'
  })

  let mustResync = false
  lap.onResync = () => (mustResync = true)
  await lap.acceptRepair('desk')
  await until('lap has the metadata of desk', () => mustResync)
  // As its daemon would.
  await lap.close()
  const repaired = await serve('lap', address)
  const saved = await until('the other version arrives', async () =>
    (await namesIn(desk)).find((name) => name.startsWith('recovered')),
  )
  t.is(await until('it is readable', () => textOf(desk, `/${saved}/notes/${other}`)), 'text\n')
  t.alike([await namesIn(desk, '/notes'), await namesIn(repaired, '/notes')], [[kept], [kept]])
  await assertSameTrees([desk.dir, repaired.dir])
})
