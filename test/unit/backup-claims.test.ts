/** A backup claims no safety for which it lacks the evidence. */
import test, { type Assert } from 'brittle'
import { cpSync, renameSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { BackupSet } from '../../lib/api/backups.js'
import { FORMER_MEMBERS } from '../../lib/api/members.js'
import { listSets } from '../../lib/backup/list-sets.js'
import { placeOf } from '../../lib/backup/place.js'
import { restoreBackup } from '../../lib/backup/restore.js'
import { Drive } from '../../lib/drive.js'
import { isDependable } from '../../lib/status/backup-warnings.js'
import { checklistOf } from '../../lib/status/checklist.js'
import {
  backedUpDrive,
  DAY_MS,
  flipByte,
  FolderTarget,
  restored,
  writeRandom,
  type BackedUp,
} from '../helpers/backups.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const KEEP_ONE = { keepDaily: 1, keepWeekly: 0, keepMonthly: 0 }

const idsOf = (sets: readonly BackupSet[] = []): string[] => sets.map(({ id }) => id)
const aheadOf = async ({ drive }: BackedUp): Promise<string[]> => idsOf((await drive.backups())[0].aheadSets)
const setsOf = async ({ drive }: BackedUp): Promise<string[]> => idsOf((await drive.backupSets('usb')).sets)

/** Two days later, writes a file and runs the backup. Returns the id of the set. */
async function work({ drive, clock }: BackedUp, path: string): Promise<string> {
  clock.advance(2 * DAY_MS)
  await drive.fs.writeFile(path, path)
  return (await drive.runBackup('usb')).set.id
}

async function opened(t: Assert, world: BackedUp, dir: string): Promise<BackedUp> {
  const drive = await Drive.open(dir, { clock: world.clock })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  return { ...world, drive }
}

/** A new device, restored from the newest set or from `setId`, that has taken the backup over. */
async function successor(t: Assert, world: BackedUp, setId?: string): Promise<BackedUp> {
  const { address } = world.target
  const { copy } = await restored(t, world.key, { address, setId, isWritable: true })
  await copy.close()
  const next = await opened(t, world, copy.dir)
  await next.drive.addBackup('usb', { address, takeOver: true, ...KEEP_ONE })
  return next
}

/** A store that was put back from an image. The set `lost` has the only copy of /thesis. */
async function fromOldImage(t: Assert): Promise<{ old: BackedUp; lost: string }> {
  const world = await backedUpDrive(t, KEEP_ONE)
  await work(world, '/early')
  await world.drive.close()
  const image = join(scratchDir(t), 'image')
  cpSync(world.drive.dir, image, { recursive: true })
  const later = await opened(t, world, world.drive.dir)
  const lost = await work(later, '/thesis')
  await later.drive.close()
  return { old: await opened(t, world, image), lost }
}

test('a store from an old image keeps the newer sets until they are released', async (t) => {
  const { old, lost } = await fromOldImage(t)
  const { drive, key, target } = old
  // Its log grows beyond the one in the set, so only the hashes tell them apart.
  for (let i = 0; i < 10; i++) {
    await drive.mkdir(`/${i}`)
    await drive.sync()
    drive.journal.commit()
  }
  t.alike((await drive.previewBackup('usb', { address: target.address, ...KEEP_ONE, keepDaily: 0 })).expiring, [])
  await work(old, '/a')
  const newest = await work(old, '/b')
  t.alike([await setsOf(old), await aheadOf(old)], [[lost, newest], [lost]])
  const { verdict, backups } = await drive.status()
  t.ok(
    [verdict!, ...verdict!.others].some(({ code, advice }) => code === 'backup' && advice?.includes(`--set ${lost}`)),
  )
  t.absent(backups![0].missingSets, 'the later state has pruned the first set')
  const { copy } = await restored(t, key, { address: target.address, setId: lost })
  t.is(await copy.fs.readFile('/thesis', 'utf8'), '/thesis')
  const { aheadSets } = await restoreBackup(join(scratchDir(t), 'store'), key, { address: target.address })
  t.alike(idsOf(aheadSets), [lost], 'a restore of the newest set names it')

  t.is(await codeOf(() => drive.releaseBackupSets('usb', [newest])), 'ENOENT')
  await drive.releaseBackupSets('usb', [lost])
  await drive.runBackup('usb')
  t.alike([await setsOf(old), await aheadOf(old)], [[newest], []])
})

test('a device that takes over knows which sets are held, and which were released', async (t) => {
  const { old, lost } = await fromOldImage(t)
  await work(old, '/a')
  const second = await successor(t, old)
  await work(second, '/b')
  t.alike(await aheadOf(second), [lost])

  await second.drive.addBackup('usb', { address: old.target.address, keepAll: true })
  await second.drive.releaseBackupSets('usb', [lost])
  await work(second, '/c')
  const third = await successor(t, second)
  t.ok((await setsOf(third)).includes(lost))
  const newest = await work(third, '/d')
  t.alike([await setsOf(third), await aheadOf(third)], [[newest], []])
})

test('after going back to an older set, the newer ones stay until a removal rejects their changes', async (t) => {
  const world = await backedUpDrive(t)
  const [good, ruined] = [await work(world, '/good'), await work(world, '/ruined')]
  const clean = await successor(t, world, good)
  await work(clean, '/a')
  t.alike(await aheadOf(clean), [ruined])
  await clean.drive.removeDevice(FORMER_MEMBERS)
  const newest = await work(clean, '/b')
  t.alike([await setsOf(clean), await aheadOf(clean)], [[newest], []])
})

test('the status warns until the new key restores every disk, and a key alone lists the sets', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, key, target } = world
  const { address, dir } = target
  const swap = (away: string, back: string): void => {
    renameSync(dir, dir + away)
    renameSync(dir + back, dir)
  }
  const warnings = async (): Promise<number> =>
    (await drive.status()).warnings!.filter((text) => text.includes('keep your previous key')).length
  const first = await work(world, '/a')
  renameSync(dir, `${dir}-first`)
  await drive.addBackup('usb', { address })
  const second = await work(world, '/b')
  // This gives the second disk a new id, and must not make it count twice.
  await drive.addBackup('usb', { address })
  await drive.removeDevice(drive.keys.driveName)
  const newKey = await drive.key('full')
  t.is(await warnings(), 1)
  const third = await work(world, '/c')
  t.alike([await warnings(), (await drive.backups())[0].disksWithoutKey?.length], [1, 1])
  t.alike(idsOf((await listSets(newKey, { address })).sets), [second, third])
  const older = await listSets(key, { address })
  t.alike([idsOf(older.sets), older.unreadableSets], [[second], 1])

  swap('-second', '-first')
  await t.exception(restored(t, newKey, { address }), /use an older key/)
  await t.exception(listSets(newKey, { address }), /use an older key/)
  await drive.runBackup('usb')
  t.is(await warnings(), 0)
  t.is((await restored(t, newKey, { address, setId: first })).set.id, first)
})

test('a check of one disk does not cancel the repair of another', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, key, target } = world
  const { address, dir } = target
  await work(world, '/a')
  flipByte(target.objects('packs')[0], 10)
  t.is((await drive.checkBackup('usb', { data: true })).problems.length, 1)
  renameSync(dir, `${dir}-first`)
  await drive.addBackup('usb', { address })
  await drive.runBackup('usb')
  t.alike((await drive.checkBackup('usb', { data: true })).problems, [])
  rmSync(dir, { recursive: true })
  renameSync(`${dir}-first`, dir)
  await work(world, '/b')
  t.is((await restored(t, key, { address })).lost.files, 0)
})

const onOtherDisk = (t: Assert): Promise<BackedUp> =>
  backedUpDrive(t, {}, {}, new FolderTarget(t, { isOtherDisk: true }))

/** Whether the verdict and the checklist count a backup. */
async function claimsOf(drive: Drive): Promise<boolean[]> {
  const status = await drive.status()
  const findings = [status.verdict!, ...status.verdict!.others]
  return [
    findings.some(({ text }) => text.includes('since the last backup')),
    checklistOf(status, [], true).find(({ code }) => code === 'backup')!.isDone,
  ]
}

test('a backup that is overdue, damaged or has lost a set counts neither in the verdict nor in the checklist', async (t) => {
  const world = await onOtherDisk(t)
  const { drive, clock, target } = world
  const claims = (): Promise<boolean[]> => claimsOf(drive)
  await drive.fs.writeFile('/a', 'a')
  t.alike(await claims(), [false, false], 'it has not run')
  await work(world, '/a')
  t.alike(await claims(), [true, true])
  clock.advance(3 * DAY_MS)
  t.alike(await claims(), [false, false], 'overdue')
  await work(world, '/b')
  rmSync(target.objects('sets')[0])
  await drive.runBackup('usb')
  t.alike(await claims(), [false, false], 'a set is missing')
  await drive.checkBackup('usb')
  await drive.runBackup('usb')
  t.alike(await claims(), [true, true])
  flipByte(target.objects('metadata').at(-1)!, 100)
  await drive.checkBackup('usb', { data: true })
  t.alike(await claims(), [false, false], 'damaged')
})

test('a backup on the disk of the store does not count, nor does an incomplete one', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, target } = world
  await work(world, '/a')
  t.alike(await claimsOf(drive), [false, false])
  const disk = new FolderTarget(t, { isOtherDisk: true })
  cpSync(target.dir, disk.dir, { recursive: true })
  rmSync(target.dir, { recursive: true })
  symlinkSync(disk.dir, target.dir)
  await work(world, '/b')
  t.alike(await claimsOf(drive), [true, true], 'each run finds out where the folder is')
  const [backup] = await drive.backups()
  t.absent(isDependable({ ...backup, incompleteMs: 1 }))
  t.absent(isDependable({ ...backup, leftOut: { devices: [], isDiskFull: true } }))
})

test('a backup on a tmpfs does not count', async (t) => {
  const folder = join(scratchDir(t, '/dev/shm'), 'usb')
  t.ok((await placeOf(folder, '/proc')).isInMemory)
  const world = await onOtherDisk(t)
  await work(world, '/a')
  const [backup] = await world.drive.backups()
  t.alike([isDependable(backup), isDependable({ ...backup, isInMemory: true })], [true, false])
})

test('an erased disk does not count until it has a set again, and an older copy counts with its own age', async (t) => {
  const world = await onOtherDisk(t)
  const { drive, target } = world
  const { address } = target
  await work(world, '/a')
  const old = join(scratchDir(t), 'old')
  cpSync(target.dir, old, { recursive: true })
  await work(world, '/b')

  renameSync(target.dir, `${target.dir}.away`)
  t.is(await codeOf(() => drive.checkBackup('usb')), 'EIO')
  t.alike(await claimsOf(drive), [false, false], 'the disk is mounted, and the folder is gone')
  renameSync(`${target.dir}.away`, target.dir)
  await drive.checkBackup('usb')
  t.alike(await claimsOf(drive), [true, true], 'a later check has found the sets')

  rmSync(target.dir, { recursive: true })
  await drive.addBackup('usb', { address })
  t.alike(await claimsOf(drive), [false, false])
  t.is((await drive.checkBackup('usb', { data: true })).problems.length, 1)
  await work(world, '/c')
  t.alike(await claimsOf(drive), [true, true])

  rmSync(target.dir, { recursive: true })
  cpSync(old, target.dir, { recursive: true })
  await drive.addBackup('usb', { address })
  t.ok((await drive.backups())[0].isOverdue)
})

for (const kind of ['packs', 'metadata'])
  test(`damage to ${kind} is remembered until a check passes or a run repairs it`, async (t) => {
    const { drive, target } = await onOtherDisk(t)
    const problems = async (): Promise<number> => (await drive.checkBackup('usb')).problems.length
    await writeRandom(drive, '/a', 100_000)
    await drive.runBackup('usb')
    const [object] = target.objects(kind)
    flipByte(object, 100)
    await drive.checkBackup('usb', { data: true })
    t.is(await problems(), 1, 'a check without --data reads the object again')
    flipByte(object, 100)
    t.alike([await problems(), await claimsOf(drive)], [0, [true, true]])

    flipByte(object, 100)
    await drive.checkBackup('usb', { data: true })
    await drive.removeBackup('usb')
    await drive.addBackup('usb', { address: target.address })
    t.is(await problems(), 1, 'after the backup was added again')
    t.absent((await drive.runBackup('usb')).isUnchanged)
    t.alike(await claimsOf(drive), [true, true])
    t.is((await drive.backups())[0].damagedSets, kind === 'packs' ? undefined : 1, 'only contents can be repaired')
  })

test('a restored device forgets its report of a pack that turns out to be intact', async (t) => {
  const world = await backedUpDrive(t)
  const { key, target } = world
  await work(world, '/a')
  const [pack] = target.objects('packs')
  flipByte(pack, 10)
  const { copy, lost } = await restored(t, key, { address: target.address })
  flipByte(pack, 10)
  t.ok(lost.files === 1 && copy.db.getMeta('backup_damage'))
  await copy.addBackup('usb', { address: target.address, takeOver: true })
  await copy.runBackup('usb')
  t.absent(copy.db.getMeta('backup_damage'))
})
