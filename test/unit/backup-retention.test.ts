/** A backup deletes sets and objects only by a retention that its owner chose, and only while intact sets remain. */
import test from 'brittle'
import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { AddBackupOptions, BackupKeep, BackupSet } from '../../lib/api/backups.js'
import { Target } from '../../lib/backup/target.js'
import { becomeWriter } from '../../lib/backup/writer.js'
import { Drive } from '../../lib/drive.js'
import {
  backedUpDrive,
  DAY_MS,
  describe,
  flipByte,
  makeFinal,
  restored,
  restoredTree,
  writeRandom,
  type BackedUp,
} from '../helpers/backups.js'
import { setKnobs } from '../helpers/knobs.js'
import { scratchDir } from '../helpers/scratch.js'

const KEEP_ONE = { keepDaily: 1, keepWeekly: 0, keepMonthly: 0 }

/** Writes a set with new contents for each step of the clock, in days. */
async function runAfter({ drive, clock }: BackedUp, ...steps: number[]): Promise<BackupSet[]> {
  const sets: BackupSet[] = []
  for (const days of steps) {
    clock.advance(days * DAY_MS)
    await writeRandom(drive, '/file', 50_000)
    await makeFinal(drive)
    sets.push((await drive.runBackup('usb')).set)
  }
  return sets
}

async function keepAfter(drive: Drive, options: AddBackupOptions): Promise<BackupKeep | null> {
  await drive.addBackup('usb', options)
  return (await drive.backups())[0].keep
}

test('leaving out an option never shortens the retention, on this device or on one that takes over', async (t) => {
  for (const [options, keep] of [
    [{ keepAll: true }, null],
    [
      { keepDaily: 2, keepMonthly: 24 },
      { daily: 7, weekly: 4, monthly: 24 },
    ],
  ] as const) {
    const world = await backedUpDrive(t, options)
    const {
      drive,
      key,
      target: { address },
    } = world
    await runAfter(world, 0)
    t.alike(await keepAfter(drive, { address }), keep, 'added again')
    await drive.removeBackup('usb')
    t.alike(await keepAfter(drive, { address }), keep, 'removed and added')
    const { copy } = await restored(t, key, { address })
    t.alike(await keepAfter(copy, { address, takeOver: true }), keep, 'taken over')
    t.alike(await keepAfter(copy, { address, keepDaily: 30, keepMonthly: 1 }), { daily: 30, weekly: 4, monthly: 1 })
    t.alike(await keepAfter(drive, { address, takeOver: true }), keep && { ...keep, daily: 30 }, 'taken back')
  }
})

test('a target whose retention is not recorded or not readable keeps all sets', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, target } = world
  const { address } = target
  await runAfter(world, 0)
  await drive.removeBackup('usb')
  flipByte(target.objects('writers')[0], -1)
  t.is(await keepAfter(drive, { address, takeOver: true }), null)
  await drive.addBackup('usb', { address, ...KEEP_ONE })
  const { signal } = new AbortController()
  await Target.use({ address, credentials: {}, keys: drive.keys, scratchDir: scratchDir(t), signal }, async (opened) =>
    becomeWriter(opened, await opened.list(), { device: '00', deviceName: 'released', backupName: 'usb' }),
  )
  t.is(await keepAfter(drive, { address, takeOver: true }), null)
})

test('a preview names the sets that the next run deletes, and changes nothing', async (t) => {
  const world = await backedUpDrive(t, { keepAll: true })
  const { drive, clock, target } = world
  const sets = await runAfter(world, 0, 2, 2)
  const today = await drive.previewBackup('usb', { address: target.address, ...KEEP_ONE })
  t.alike(today.expiring, sets, 'including one that is less than a day old')
  clock.advance(2 * DAY_MS)
  const options = { address: target.address, ...KEEP_ONE, keepDaily: 2 }
  const objects = target.objects()
  t.alike((await drive.previewBackup('usb', options)).expiring, sets.slice(0, 2))
  t.alike([target.objects(), (await drive.backups())[0].keep], [objects, null])
  await drive.addBackup('usb', options)
  t.alike((await drive.previewBackup('usb', options)).expiring, [], 'the same options need no new consent')
  const [next] = await runAfter(world, 0)
  t.alike((await drive.backupSets('usb')).sets, [sets[2], next])
})

test('a set with missing or damaged objects does not displace an intact one', async (t) => {
  for (const fault of ['metadata', 'packs', 'flipped']) {
    const world = await backedUpDrive(t, { ...KEEP_ONE, keepDaily: 2 })
    const { drive, target } = world
    const [intact] = await runAfter(world, 0, 2)
    if (fault === 'flipped') {
      flipByte(target.objects('packs').at(-1)!, 1000)
      await drive.checkBackup('usb', { data: true })
    } else rmSync(target.objects(fault).at(-1)!)
    await runAfter(world, 2)
    t.alike((await drive.backupSets('usb')).sets[0], intact, fault)
    await runAfter(world, 2)
    t.is((await drive.backupSets('usb')).sets.length, 2, 'until there are enough intact sets')
  }
})

test('the set that repaired a damaged one stays as long as that does', async (t) => {
  for (const fault of ['missing', 'flipped']) {
    const world = await backedUpDrive(t, { ...KEEP_ONE, keepMonthly: 3 })
    const { drive, key, target } = world
    const { address } = target
    const [damaged] = await runAfter(world, 0)
    const tree = await describe(drive)
    const [pack] = target.objects('packs')
    if (fault === 'missing') rmSync(pack)
    else flipByte(pack, 1000)
    await drive.checkBackup('usb', { data: true })
    // The repair of the first set is followed by sets without its data.
    const { set: repair } = await drive.runBackup('usb')
    await runAfter(world, 0, 4, 2, 2)
    const { sets } = await drive.backupSets('usb')
    t.alike(sets.slice(0, 2), [damaged, repair], fault)
    t.is(await restoredTree(t, key, { address, setId: damaged.id }), tree)
    await runAfter(world, 31, 31, 31, 2)
    t.absent((await drive.backupSets('usb')).sets.some(({ id }) => id === repair.id))
  }
})

test('objects that looked unused stay if their set is back when they are due', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, key, target } = world
  const [set] = await runAfter(world, 0)
  const tree = await describe(drive)
  const hidden = [...target.objects('sets'), ...target.objects('metadata')]
  const aside = scratchDir(t)
  for (const path of hidden) renameSync(path, join(aside, basename(path)))
  await runAfter(world, 2)
  t.is(target.objects('unused').length, 1)
  for (const path of hidden) renameSync(join(aside, basename(path)), path)
  await runAfter(world, 2)
  t.is(await restoredTree(t, key, { address: target.address, setId: set.id }), tree)
})

test('an unreadable list of members stays until a check has reported it', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, target } = world
  await drive.removeDevice(drive.keys.driveName)
  await runAfter(world, 0)
  const [current] = target.objects('members')
  const older = join(dirname(current), '0'.repeat(72))
  writeFileSync(older, 'unreadable')
  rmSync(current)
  await runAfter(world, 0)
  t.ok(existsSync(older))
  await drive.checkBackup('usb')
  await runAfter(world, 0)
  t.alike([existsSync(older), target.objects('members').length], [false, 1])
})

test('the small packs of many runs are combined', async (t) => {
  setKnobs(t, { 'content.MAX_SMALL_PACKS': 4 })
  const { drive, clock, key, target } = await backedUpDrive(t, KEEP_ONE)
  for (let day = 0; day < 14; day++) {
    clock.advance(2 * DAY_MS)
    await writeRandom(drive, `/note-${day}`, 50_000)
    await drive.runBackup('usb')
  }
  t.ok(target.objects('packs').length <= 5, 'instead of 14')
  t.is(await restoredTree(t, key, { address: target.address }), await describe(drive))
})

test('a drive that was restored with an earlier key keeps the sets that it cannot open', async (t) => {
  const world = await backedUpDrive(t, KEEP_ONE)
  const { drive, key, clock, target } = world
  const { address } = target
  await runAfter(world, 0)
  await drive.removeDevice(drive.keys.driveName)
  const newKey = await drive.key('full')
  const [{ id }] = await runAfter(world, 0)
  const expected = await describe(drive)

  const { copy } = await restored(t, key, { address })
  await copy.close()
  const stale = await Drive.open(copy.dir, { clock })
  t.teardown(() => stale.close(), { force: true })
  await stale.addBackup('usb', { address, takeOver: true, ...KEEP_ONE })
  await runAfter({ ...world, drive: stale }, 0, 2, 2, 2)
  t.is(await restoredTree(t, newKey, { address, setId: id }), expected)
})
