/**
 * The data of release 1.2, commit a25054bb. test/fixtures/a25054bb/record.mjs had the release write it, and lists the
 * changes. Each .txt file in an archive is the listing (helpers/listing.ts) that the release gave for a store or a set.
 *
 * merges.tar.xz:
 *   anna, bert        have made conflicting changes while apart. merged.txt is the tree when they meet.
 * crashed.tar.xz:
 *   desktop           was killed. /in-wal.txt is only in its WAL, and /in-redo.txt and the end of /diary only in its redo file.
 * settings.tar.xz, five drives:
 *   command           has the defaults that the command wrote, and has adopted a folder
 *   command-changed   the same defaults, and values that the user has set
 *   library           has no settings
 *   library-changed   its user has set the values that an absent setting meant in that release
 *   passphrase        its key file has a passphrase
 * storage.tar.xz:
 *   box               a storage device with a snapshot and later entries. key.txt is the key of its drive.
 * raft.tar.xz:
 *   voter, member     `member` does not vote, and was off during the last changes
 * chain.tar.xz:
 *   chain             has a record file and rules of its own. numbers.proof is one of its proofs.
 * backup.tar.xz, which key.txt next to the archive restores:
 *   usb               the sets `first`, `held` and `last`
 *   image             a store from before `held`, which wrote `last` and therefore holds that set
 *   damaged           a copy of `usb` with a damaged pack, and the note that a restore has left about it
 * mailbox.tar.xz:
 *   usb               has changes that `anna` has posted. Its store is gone.
 *   bert              has not collected them, and has conflicting changes. collected.txt is its tree afterwards.
 * removal.tar.xz:
 *   anna              has removed a device with a record of version 1, because of `bert`
 *   bert              a store of 9a4394ee, with a change that `anna` lacks
 */
import test, { type Assert } from 'brittle'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { readOrigins } from '../../bin/adopt/origins.js'
import { Drive } from '../../lib/drive.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { assertSameTrees } from '../helpers/agreement.js'
import { restored } from '../helpers/backups.js'
import { listingOf } from '../helpers/listing.js'
import { dfs } from '../helpers/mount.js'
import { need } from '../helpers/programs.js'
import {
  checkData,
  checkListing,
  connectAll,
  FIXTURE_TIMES,
  fixtureOf,
  openedAlone,
  recordedListing,
  setClock,
  startApart,
  unpacked,
  unpackedInItsTime,
  unstableOf,
  WITH_PASSPHRASE,
} from '../helpers/released.js'
import { hurry } from '../helpers/repacking.js'
import { codeOf } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { Device, joined } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const RELEASE = 'a25054bb'
const BACKUP_KEY = readFileSync(fixtureOf(RELEASE, 'key.txt'), 'utf8').trim()

/** The settings that the command gave a new drive, except `owners`. */
const COMMAND_DEFAULTS = {
  retention: 'auto',
  locks: 'connected',
  'late-files': 'keep',
  'whole-folders': 'on',
  previews: 'local',
  'upload-copies': 'auto',
  'set-aside': 'auto',
}

const unpack = (t: Assert, name: string): Promise<string> => unpackedInItsTime(t, RELEASE, name)
const addressOf = (dir: string, name: string): string => pathToFileURL(join(dir, name)).href

/** The settings that have a value. */
async function settingsOf(drive: Drive): Promise<Record<string, string>> {
  return Object.fromEntries(
    (await drive.config()).flatMap(({ name, value }) => (value === null ? [] : [[name, value]])),
  )
}

test(`unsettled entries of ${RELEASE} end with the tree and the conflicts that the release gives`, async (t) => {
  const dir = await unpack(t, 'merges.tar.xz')
  const devices = await startApart(t, dir, 'anna', 'bert')
  const drives = devices.map(({ drive }) => drive)
  const hasUnsettled = (drive: Drive): boolean => unstableOf(drive).some(({ count }) => count > 0)
  t.ok(drives.every(hasUnsettled))
  connectAll(devices)
  await settled(drives)
  await until('the entries are final', () => hurry(drives).then(() => !drives.some(hasUnsettled)))
  for (const drive of drives) await checkListing(t, drive, recordedListing(dir, 'merged.txt'))
  await assertSameTrees(drives.map((drive) => drive.dir))
  await drives[0].undelete('/old/untouched')
  t.is(await drives[0].fs.readFile('/old/untouched', 'utf8'), 'base\n', 'the history is kept')
  await checkData(t, ...drives)
})

test(`a store that ${RELEASE} left in a crash recovers its WAL and its redo file`, async (t) => {
  await checkData(t, await openedAlone(t, await unpack(t, 'crashed.tar.xz'), 'desktop'))
})

test(`the crashed store of ${RELEASE} needs both of these files`, async (t) => {
  setClock(t, FIXTURE_TIMES[RELEASE])
  const newFilesWithout = async (...files: string[]): Promise<string[]> => {
    const store = join(await unpacked(t, RELEASE, 'crashed.tar.xz'), 'desktop')
    for (const file of files) rmSync(join(store, file))
    const drive = await Drive.open(store)
    const listing = await listingOf(drive).finally(() => drive.close())
    return listing.filter((line) => line.startsWith('/in-') && !line.endsWith('""')).map((line) => line.split(' ')[0])
  }
  t.alike(await newFilesWithout('redo'), ['/in-wal.txt'])
  t.alike(await newFilesWithout('redo', 'index.db-wal'), [])
})

test(`a store of ${RELEASE} keeps its passphrase`, async (t) => {
  const dir = await unpack(t, 'settings.tar.xz')
  t.is(await codeOf(() => Drive.open(join(dir, 'passphrase'))), 'PASSPHRASE_NEEDED')
  await checkData(t, await openedAlone(t, dir, 'passphrase', WITH_PASSPHRASE))
})

test(`drives of ${RELEASE} keep their settings and adopted folders, and get no new values`, async (t) => {
  const dir = await unpack(t, 'settings.tar.xz')
  const byCommand = { ...COMMAND_DEFAULTS, owners: 'keep' }
  const byUser = { locks: 'local', 'late-files': 'drop', previews: 'all' }
  const expected = {
    command: byCommand,
    'command-changed': { ...byCommand, ...byUser, retention: '1y', 'keep-free': '1G' },
    library: {},
    'library-changed': {
      ...byUser,
      retention: '0',
      'whole-folders': 'off',
      'upload-copies': 'none',
      'set-aside': '60d',
    },
  }
  const drives = await Promise.all(Object.keys(expected).map((name) => openedAlone(t, dir, name)))
  await checkData(t, ...drives)
  t.alike(await Promise.all(drives.map(settingsOf)), Object.values(expected))

  const changed = drives[1]
  for (const name of Object.keys(COMMAND_DEFAULTS)) await changed.setConfig(name, null)
  const inForce = (await changed.config()).filter(({ name }) => name in COMMAND_DEFAULTS)
  t.alike(Object.fromEntries(inForce.map((one) => [one.name, one.value ?? one.default])), COMMAND_DEFAULTS, 'unset')
  t.alike(
    readOrigins(join(dir, 'command')).map(({ path, name, isMoving }) => [path.endsWith('/Letters'), name, isMoving]),
    [[true, 'letters', false]],
  )
})

test(`a storage device of ${RELEASE} alone restores the drive`, async (t) => {
  const dir = await unpack(t, 'storage.tar.xz')
  const box = await new Device<StoragePeer>(t, join(dir, 'box')).start()
  const { drive } = await joined(t, box, readFileSync(join(dir, 'key.txt'), 'utf8').trim())
  await checkListing(t, drive, recordedListing(dir, 'anna.txt'))
  await checkData(t, drive, box.drive)
})

test(`a raft drive of ${RELEASE} catches up, and accepts changes`, async (t) => {
  need('etcd')
  const dir = await unpack(t, 'raft.tar.xz')
  const devices = await startApart(t, dir, 'voter', 'member')
  const [voter, member] = devices.map(({ drive }) => drive)
  connectAll(devices)
  await checkListing(t, member, recordedListing(dir, 'voter.txt'))
  await until('the member can write', () => member.fs.writeFile('/new', 'new').then(() => true))
  await until('the voter has the file', async () => (await voter.fs.readFile('/new', 'utf8')) === 'new')
  await assertSameTrees([voter.dir, member.dir])
  await checkData(t, voter, member)
})

test(`a chain of ${RELEASE} keeps its rules and records, and its proof holds`, async (t) => {
  const dir = await unpack(t, 'chain.tar.xz')
  const drive = await openedAlone(t, dir, 'chain')
  t.is(drive.db.getMeta('order'), 'chain?GenOpBlockTimeout=500&PowPerNoOpBlock=2&PowPerOpBlock=1')
  const { data } = await drive.record({ call: 'read', name: 'visits', number: 0 })
  t.is(Buffer.from(data!, 'base64').toString().replace(/\0+$/, ''), 'ada')
  await checkData(t, drive)
  const { number } = await drive.record({ call: 'append', name: 'visits', data: data! })
  t.is(number, 1, 'new blocks confirm a change')

  const [file, numbers] = [join(dir, 'numbers'), await drive.fs.readFile('/numbers.txt', 'utf8')]
  const verify = async (content: string): Promise<number | null> => {
    writeFileSync(file, content)
    return (await dfs(['verify', file, join(dir, 'numbers.proof')])).code
  }
  t.alike([await verify(numbers), await verify(numbers.replace('17', '71'))], [0, 1])
})

test(`every set of a backup of ${RELEASE} can be restored, and the newest names the held one`, async (t) => {
  const dir = await unpack(t, 'backup.tar.xz')
  const address = addressOf(dir, 'usb')
  const last = await restored(t, BACKUP_KEY, { address })
  const held = await restored(t, BACKUP_KEY, { address, atMs: last.set.timeMs - 1 })
  const first = await restored(t, BACKUP_KEY, { address, atMs: held.set.timeMs - 1 })
  t.alike(
    last.aheadSets?.map(({ id }) => id),
    [held.set.id],
  )
  for (const [name, { copy, damagedSets, lost }] of Object.entries({ first, held, last })) {
    t.alike([damagedSets, lost.files], [[], 0])
    await checkListing(t, copy, recordedListing(dir, `${name}.txt`))
    await checkData(t, copy)
  }
})

test(`a device of ${RELEASE} keeps holding a set, and repairs the pack that a restore has reported`, async (t) => {
  const dir = await unpack(t, 'backup.tar.xz')
  const drive = await Drive.open(join(dir, 'image'))
  t.teardown(() => drive.close(), { force: true, order: -1 })
  const [held] = (await drive.backups())[0].aheadSets!
  const address = addressOf(dir, 'damaged')
  await drive.removeBackup('usb')
  await drive.addBackup('usb', { address, keepDaily: 1, keepWeekly: 0, keepMonthly: 0 })
  await drive.runBackup('usb')
  const [newest, former] = [{ address }, { address, setId: held.id }]
  await checkListing(t, (await restored(t, BACKUP_KEY, newest)).copy, recordedListing(dir, 'last.txt'))
  await checkListing(t, (await restored(t, BACKUP_KEY, former)).copy, recordedListing(dir, 'held.txt'))
  const { problems, repaired } = await drive.checkBackup('usb', { data: true })
  t.alike([problems, repaired?.length], [[], 1])
})

for (const release of ['dfdd1394', RELEASE] as const) {
  test(`letters of ${release} are collected when their sender is gone for good`, async (t) => {
    const dir = await unpackedInItsTime(t, release, 'mailbox.tar.xz')
    rmSync(join(dir, 'anna'), { recursive: true, force: true })
    const bert = await openedAlone(t, dir, 'bert')
    // The mailbox is in another folder now.
    await bert.removeMailbox('usb')
    await bert.addMailbox('usb', { address: addressOf(dir, 'usb') })
    await bert.syncMailbox('usb')
    await checkListing(t, bert, recordedListing(dir, 'collected.txt'))
    await checkData(t, bert)
  })
}

test(`a removal that ${RELEASE} wrote for an older device gets a fresh epoch after the upgrade`, async (t) => {
  const dir = await unpack(t, 'removal.tar.xz')
  const [anna] = await startApart(t, dir, 'anna')
  const bert = await new Device(t, join(dir, 'bert'), [anna.address]).start()
  const expected = [...recordedListing(dir, 'anna.txt'), '/from-bert.txt file 644 links=1 "bert\\n"'].sort()
  for (const { drive } of [anna, bert]) {
    const { membership, keys } = drive
    await checkListing(t, drive, expected)
    await until('the records are upgraded', () => membership.isUpgraded)
    const naming = membership.records.filter(({ epoch }) => epoch.equals(keys.epochs.current.id))
    t.alike([membership.records[0].version, naming[0].version], [1, 2])
    t.alike((await drive.devices()).map(({ name }) => name).sort(), ['anna', 'bert'])
  }
  await checkData(t, anna.drive, bert.drive)
})
