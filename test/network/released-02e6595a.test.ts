/**
 * The data of release 1.1, commit 02e6595a. test/fixtures/02e6595a/record.mjs had the release write it, and lists the
 * changes. Each .txt file in an archive is the listing (helpers/listing.ts) that the release gave for a store or a set.
 *
 * merges.tar.xz, one drive with a folder for each kind of conflict, written after `merge-3` had begun:
 *   anna, bert   have merged their first changes, which cannot become final without `carl`, and then made more
 *   carl         was off all the time. Its changes sort between and after those of the others.
 *   merged.txt, next to the archive, is the tree that the release gives when all three meet.
 * repack.tar.xz, a drive in which /released.db and /log were repacked, and their old chunks freed:
 *   anna         then repacked /pending.db and /patched.db while `bert` was off
 *   bert         meanwhile wrote to /patched.db, and appended to /log
 * backup.tar.xz:
 *   usb          two sets that `anna` made of that drive while its repacks were pending. key.txt restores them.
 * folder.tar.xz:
 *   anna, bert   have both changed the whole folder /db, have met, and have saved their versions
 * aside.tar.xz:
 *   anna         has set `bert` aside, and made changes that are final
 *   bert         does not know that, and has changes of its own. returned.txt is the tree after its return.
 */
import test, { type Assert } from 'brittle'
import { OfflineWork } from '../../lib/offline-work/offline-work.js'
import { withoutFollowers } from '../helpers/followers.js'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Drive } from '../../lib/drive.js'
import type { Op } from '../../lib/log/ops.js'
import { assertSameTrees } from '../helpers/agreement.js'
import { restored } from '../helpers/backups.js'
import { driveFiles } from '../helpers/moving.js'
import {
  checkData,
  checkListing,
  connectAll,
  fixtureOf,
  recordedListing,
  startApart,
  unpackedInItsTime,
  unstableOf,
} from '../helpers/released.js'
import { extentCount, hurry, released } from '../helpers/repacking.js'
import { settled } from '../helpers/settled.js'
import type { Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const RELEASE = '02e6595a'

const unstableOps = (drive: Drive): Op[] => unstableOf(drive).flatMap(({ inc, seq }) => drive.log.ops(inc, seq))
const extentCounts = (drive: Drive, ...paths: string[]) => Promise.all(paths.map((path) => extentCount(drive, path)))

const unpack = (t: Assert, name: string): Promise<string> => unpackedInItsTime(t, RELEASE, name)

/** The entries that are not final and have ops under the rules of `merge-3`. */
function unfinishedOf(drive: Drive): { log: Buffer; seq: number }[] {
  return unstableOf(drive)
    .filter(({ inc, seq }) => drive.log.ops(inc, seq).some((op) => 'rules' in op && op.rules))
    .map(({ id, seq }) => ({ log: id, seq }))
}

test(`unfinished merges of ${RELEASE} end with the tree that the release gives`, async (t) => {
  // The ops that follow a merge are no part of it, and the release does not write these.
  withoutFollowers(t, OfflineWork)
  const devices = await startApart(t, await unpack(t, 'merges.tar.xz'), 'anna', 'bert', 'carl')
  const drives = devices.map(({ drive }) => drive)
  t.alike(
    drives.map((drive) => new Set(unfinishedOf(drive).map(({ log }) => log.toString('hex'))).size),
    [2, 2, 1],
    'logs with entries that are not final',
  )
  t.ok(drives.every((drive) => unstableOps(drive).some((op) => op.type === 'setattr' && op.formerMode !== undefined)))

  const recorded = drives.flatMap(unfinishedOf)
  const holdsForAll = (check: (drive: Drive, inc: number, seq: number) => boolean) => () =>
    drives.every((drive) => recorded.every(({ log, seq }) => check(drive, drive.log.find(log), seq)))
  connectAll(devices)
  await until(
    'the entries are applied',
    holdsForAll((drive, inc, seq) => (drive.engine.has().get(inc) ?? 0) >= seq),
  )
  const areFinal = holdsForAll(
    (drive, inc, seq) => !unstableOf(drive).some((entry) => entry.inc === inc && entry.seq === seq),
  )
  await until('the entries are final', () => hurry(drives).then(areFinal))
  await settled(drives)
  await checkListing(t, drives[0], recordedListing(fixtureOf(RELEASE, 'merged.txt')))
  await assertSameTrees(drives.map(({ dir }) => dir))
  await checkData(t, ...drives)
})

test(`the repacks of ${RELEASE} are finished, and yield to a concurrent write`, async (t) => {
  const dir = await unpack(t, 'repack.tar.xz')
  const devices = await startApart(t, dir, 'anna', 'bert')
  const [anna, bert] = devices.map(({ drive }) => drive)
  t.alike(await extentCounts(anna, '/released.db', '/pending.db', '/patched.db'), [1, 1, 1])
  t.ok((await extentCount(anna, '/log')) < 30, 'the 60 lines were separate extents')
  t.alike([anna.tree.rows.repacks.size, bert.tree.rows.repacks.size], [2, 0], 'repacks that keep their old chunks')
  t.is(unstableOps(anna).filter(({ type }) => type === 'repack').length, 2)
  t.ok((await extentCount(bert, '/pending.db')) > 1)

  connectAll(devices)
  await settled([anna, bert])
  await released([anna, bert])
  for (const drive of [anna, bert]) {
    await drive.collector.run()
    await checkListing(t, drive, recordedListing(dir, 'bert.txt'))
    t.is(await extentCount(drive, '/pending.db'), 1)
    t.ok((await extentCount(drive, '/patched.db')) > 1, 'that repack has no effect')
  }
  await checkData(t, anna, bert)
})

test(`every set of a backup of ${RELEASE} can be restored, with its pending repacks`, async (t) => {
  const dir = await unpack(t, 'backup.tar.xz')
  const key = readFileSync(fixtureOf(RELEASE, 'key.txt'), 'utf8').trim()
  const address = pathToFileURL(join(dir, 'usb')).href
  const last = await restored(t, key, { address })
  const first = await restored(t, key, { address, atMs: last.set.timeMs - 1 })
  for (const [name, { copy, damagedSets, lost }] of Object.entries({ first, last })) {
    t.alike([damagedSets, lost.files], [[], 0])
    t.ok(copy.tree.rows.repacks.size > 0, 'it keeps old chunks')
    await checkListing(t, copy, recordedListing(dir, `${name}.txt`))
    await checkData(t, copy)
  }
})

test(`a whole folder that ${RELEASE} has left in conflict can be resolved`, async (t) => {
  const devices = await startApart(t, await unpack(t, 'folder.tar.xz'), 'anna', 'bert')
  const drives = devices.map(({ drive }) => drive)
  for (const drive of drives) {
    const [{ folder }, ...others] = await drive.conflicts()
    t.alike(
      [folder?.isMixed, folder?.versions.map(({ deviceName }) => deviceName).sort(), folder?.missing, others],
      [true, ['anna', 'bert'], [], []],
    )
  }
  connectAll(devices)
  await drives[0].resolveConflict('/db', 'both')
  await settled(drives)
  const versionOf = (name: string) => ({
    CURRENT: `${name}\n`,
    LOCK: 'base\n',
    log: `base\n${name}\n`,
    [`tables/${name}`]: `${name}\n`,
  })
  for (const drive of drives) {
    t.alike([(await drive.fs.readdir('/')).sort(), await drive.conflicts()], [['db', 'db (bert)'], []])
    t.alike(await driveFiles(drive, '/db'), versionOf('anna'))
    t.alike(await driveFiles(drive, '/db (bert)'), versionOf('bert'))
  }
  await checkData(t, ...drives)
})

test(`a device that ${RELEASE} has set aside returns with its changes`, async (t) => {
  const dir = await unpack(t, 'aside.tar.xz')
  const [anna, bert] = await startApart(t, dir, 'anna', 'bert')
  const away = async ({ drive }: Device) =>
    (await drive.devices()).filter(({ isAway }) => isAway).map(({ name }) => name)
  t.alike([await away(anna), await away(bert)], [['bert'], []])
  t.alike([unstableOps(anna.drive).length, unfinishedOf(bert.drive).length > 0], [0, true])

  let mustResync = false
  bert.drive.onResync = () => (mustResync = true)
  connectAll([anna, bert])
  await until('bert has the metadata of anna', () => mustResync)
  // As its daemon would.
  await bert.stop()
  await bert.start()
  connectAll([anna, bert])
  for (const { drive } of [anna, bert]) await checkListing(t, drive, recordedListing(dir, 'returned.txt'))
  await until('bert counts again', async () => (await away(anna)).length === 0)
  await checkData(t, anna.drive, bert.drive)
})
