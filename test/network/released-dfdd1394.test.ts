/**
 * The data of release 1.0, commit dfdd1394. test/fixtures/dfdd1394/record.mjs had the release write it, and lists the
 * changes. Each .txt file in an archive is the listing (helpers/listing.ts) that the release gave for a store or a set.
 *
 * merges.tar.xz, one drive with a folder for each kind of conflict, written after `merge-2` had begun:
 *   anna, bert   have merged their first changes, which cannot become final without `carl`, and then made more
 *   carl         was off all the time. Its changes sort between and after those of the others.
 *   merged.txt, next to the archive, is the tree that the release gives when all three meet.
 * removal.tar.xz, another drive, with membership records of version 2:
 *   anna         created the drive, removed `thief`, and made the backup
 *   box          a storage device
 *   thief        was off when it was removed, and then wrote /ransom.txt and deleted /before.txt
 *   bert         joined after the removal. It appended to /log while the others were off, and was killed after an fsync.
 *   removed-key.txt, next to the archive, is the original key, and key.txt one from after the removal.
 * backup.tar.xz:
 *   usb          a backup of that drive, with one set from before the removal and one from after it
 * mailbox.tar.xz, a third drive:
 *   usb          a mailbox, to which `anna` has posted changes, the removal of `phone`, and a file in the new epoch
 *   anna, bert   `bert` has collected none of that, and has conflicting changes that it has not posted
 */
import test, { type Assert } from 'brittle'
import { hurry } from '../helpers/repacking.js'
import { withoutFollowers } from '../helpers/followers.js'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Drive } from '../../lib/drive.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { connect } from '../../lib/store/index/connect.js'
import { OfflineWork } from '../../lib/offline-work/offline-work.js'
import { SupersededCopies } from '../../lib/vfs/superseded/superseded-copies.js'
import { restored } from '../helpers/backups.js'
import {
  checkData,
  checkListing,
  connectAll,
  fixtureOf,
  openedAlone,
  recordedListing,
  unpackedInItsTime,
  unstableOf,
} from '../helpers/released.js'
import { codeOf } from '../helpers/scratch.js'
import { Device, joined } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const RELEASE = 'dfdd1394'
const KEY = readFileSync(fixtureOf(RELEASE, 'key.txt'), 'utf8').trim()
const REMOVED_KEY = readFileSync(fixtureOf(RELEASE, 'removed-key.txt'), 'utf8').trim()

const deviceNames = async (drive: Drive) => (await drive.devices()).map(({ name }) => name).sort()

const unpack = (t: Assert, name: string): Promise<string> => unpackedInItsTime(t, RELEASE, name)

/** Starts a device that connects only to `peers`, and not to the addresses that its store remembers. */
function start<D extends Drive | StoragePeer = Drive>(
  t: Assert,
  dir: string,
  ...peers: { address: string }[]
): Promise<Device<D>> {
  const addresses = peers.map(({ address }) => address)
  return new Device<D>(t, dir, addresses).start()
}

/** The entries with a basis that are not final, and the `merge-2` flags of their ops. */
function unfinishedOf(drive: Drive): { log: Buffer; seq: number; flags: boolean[] }[] {
  return unstableOf(drive)
    .map(({ id, inc, seq }) => ({
      log: id,
      seq,
      flags: drive.log.ops(inc, seq).flatMap((op) => ('basis' in op && op.basis ? [op.basis.isRevised === true] : [])),
    }))
    .filter(({ flags }) => flags.length > 0)
}

test(`unfinished merges of ${RELEASE} end with the tree that the release gives`, async (t) => {
  // The ops that follow a merge are no part of it, and the release does not write these.
  withoutFollowers(t, SupersededCopies, OfflineWork)
  const dir = await unpack(t, 'merges.tar.xz')
  const devices: Device[] = []
  for (const [name, logs] of Object.entries({ anna: 2, bert: 2, carl: 1 })) {
    const device = await start(t, join(dir, name))
    const unfinished = unfinishedOf(device.drive)
    t.is(new Set(unfinished.map(({ log }) => log.toString('hex'))).size, logs, 'logs with entries that are not final')
    t.ok(unfinished.every(({ flags }) => flags.every(Boolean)))
    await checkListing(t, device.drive, recordedListing(dir, `${name}.txt`))
    devices.push(device)
  }
  const drives = devices.map(({ drive }) => drive)
  const { base, merged } = await drives[0].previewMerge('/resolved/not yet/f')
  t.alike([base, merged], ['a\nb\nc\n', 'A\nb\nC\n'], 'the common ancestor of a conflict is known')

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
  for (const drive of drives) await checkListing(t, drive, recordedListing(fixtureOf(RELEASE, 'merged.txt')))
  await checkData(t, ...drives)
})

test(`a removal by ${RELEASE} holds, and the other stores open whole`, async (t) => {
  const dir = await unpack(t, 'removal.tar.xz')
  const index = connect(join(dir, 'bert/index.db'), { readonly: true })
  const redoState = index.prepare("SELECT value FROM meta WHERE key = 'redo_writes'").pluck().get()
  index.close()
  t.ok(String(redoState).includes('"appends":true'), 'bert has appends in its redo file')

  const before = recordedListing(dir, 'anna.txt')
  const anna = await start(t, join(dir, 'anna'))
  await checkListing(t, anna.drive, before)
  const removals = anna.drive.membership.records.filter(({ removed }) => removed.length > 0)
  t.alike(
    removals.map(({ version, removed }) => [version, removed.some(({ name }) => name === 'thief')]),
    [[2, true]],
  )
  const box = await start<StoragePeer>(t, join(dir, 'box'), anna)
  const bert = await start(t, join(dir, 'bert'), anna, box)
  const thief = await start(t, join(dir, 'thief'), anna, bert, box)
  const removed = await until('the thief is refused', async () => (await thief.drive.status()).membership?.removed)
  t.is(removed.by, 'anna')

  const log = Array.from({ length: 50 }, (_, i) => `${i + 1}\n`).join('')
  for (const { drive } of [anna, bert]) {
    await checkListing(t, drive, [...before, `/log file 644 links=1 ${JSON.stringify(log)}`])
    t.alike(await deviceNames(drive), ['anna', 'bert', 'box'])
  }
  t.alike((await thief.drive.fs.readdir('/')).sort(), ['deleted.txt', 'from-thief.txt', 'ransom.txt'])
  await checkData(t, anna.drive, bert.drive, box.drive)
})

test(`a storage device of ${RELEASE} restores the drive for the new key only`, async (t) => {
  const dir = await unpack(t, 'removal.tar.xz')
  const box = await start<StoragePeer>(t, join(dir, 'box'))
  t.is(await codeOf(() => joined(t, box, REMOVED_KEY)), 'KEY_INVALID')
  const { drive } = await joined(t, box, KEY)
  await checkListing(t, drive, recordedListing(dir, 'anna.txt'))
})

test(`every set of a backup of ${RELEASE} can be restored`, async (t) => {
  const dir = await unpack(t, 'backup.tar.xz')
  const address = pathToFileURL(join(dir, 'usb')).href
  const last = await restored(t, KEY, { address })
  t.alike([last.damagedSets, last.lost.files], [[], 0])
  t.ok(last.copy.membership.isUpgraded, 'it has records of version 2')
  await checkListing(t, last.copy, recordedListing(dir, 'last.txt'))
  t.is(await last.copy.fs.readFile('/.dfs/snapshots/kept/deleted.txt', 'utf8'), 'deleted\n')
  await checkData(t, last.copy)

  const first = await restored(t, KEY, { address, atMs: last.set.timeMs - 1 })
  await checkListing(t, first.copy, recordedListing(dir, 'first.txt'))
  const stale = await restored(t, REMOVED_KEY, { address })
  t.alike([stale.isKeyRemoved, stale.set], [true, first.set], 'the removed key opens only the first set')
})

test(`the changes and the removal in a mailbox of ${RELEASE} are collected`, async (t) => {
  const dir = await unpack(t, 'mailbox.tar.xz')
  const [anna, bert] = await Promise.all(['anna', 'bert'].map((name) => openedAlone(t, dir, name)))
  const [{ waiting }] = await anna.mailboxes()
  t.alike(
    waiting.map(({ name, changes }) => [name, changes > 0]),
    [['bert', true]],
  )
  t.is(await codeOf(() => bert.stat('/numbers.txt')), 'ENOENT')
  t.alike(await deviceNames(bert), ['anna', 'bert', 'phone'])

  const collected = recordedListing(dir, 'collected.txt')
  // bert goes first, so that it reads only what the release has posted.
  for (const drive of [bert, anna]) {
    // The mailbox is in another folder now.
    await drive.removeMailbox('usb')
    await drive.addMailbox('usb', { address: pathToFileURL(join(dir, 'usb')).href })
    await drive.syncMailbox('usb')
    await checkListing(t, drive, collected)
    t.alike(await deviceNames(drive), ['anna', 'bert'])
  }
  await checkData(t, anna, bert)
})
