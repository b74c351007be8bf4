/** What a backup says about the changes of other devices. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { FolderTarget } from '../helpers/backups.js'
import { Group } from '../helpers/group.js'
import { Household } from '../helpers/household.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

async function aheadAfterRun(drive: Drive): Promise<string[]> {
  await drive.runBackup('usb')
  return (await drive.backups())[0].aheadSets?.map(({ id }) => id) ?? []
}

test('a set is held only until its changes arrive, and not for changes that a resync has reapplied', async (t) => {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  const { address } = new FolderTarget(t)
  await home.leave(desk)
  await lap.drive.mkdir('/late')
  await lap.drive.addBackup('usb', { address })
  const { set } = await lap.drive.runBackup('usb')
  await home.leave(lap)
  await home.comeBack(desk)
  await desk.drive.addBackup('usb', { address, takeOver: true })
  t.alike(await aheadAfterRun(desk.drive), [set.id])
  await home.comeBack(lap)
  await settled([desk.drive, lap.drive])
  t.alike(await aheadAfterRun(desk.drive), [])

  await home.setAside(desk, await home.leave(lap))
  await home.leave(desk)
  await home.comeBack(lap)
  await lap.drive.mkdir('/reapplied')
  await lap.drive.addBackup('usb', { address, takeOver: true })
  await lap.drive.runBackup('usb')
  await home.leave(lap)
  await home.comeBack(desk)
  await home.comeBack(lap, { resyncs: true })
  await until('the change is reapplied', () => desk.drive.stat('/reapplied'))
  await settled([desk.drive, lap.drive])
  t.alike(await aheadAfterRun(lap.drive), [])
  await settled([desk.drive, lap.drive])
  await desk.drive.removeBackup('usb')
  await desk.drive.addBackup('usb', { address, takeOver: true })
  t.alike(await aheadAfterRun(desk.drive), [], 'nor on a device that never had those entries')
})

test('a run names the changes that a full disk has kept out', async (t) => {
  const [desk, lap] = (await Group.of(t, ['desk', 'lap'])).drives
  await desk.addBackup('usb', { address: new FolderTarget(t).address })
  await desk.runBackup('usb')
  const { room } = desk.journal
  const hasRoomFor = room.hasRoomFor.bind(room)
  let isFull = true
  room.hasRoomFor = (bytes) => !isFull && hasRoomFor(bytes)
  await lap.mkdir('/work')
  await until('the change waits', async () => desk.journal.isShortOfRoom && (await desk.peers())[0].owedFromPeer > 0)
  const isWarning = async (): Promise<boolean> => {
    const { verdict } = await desk.status()
    return [verdict!, ...verdict!.others].some(({ text }) => text.includes('usb lacks changes from lap'))
  }
  t.alike((await desk.runBackup('usb')).leftOut, { devices: ['lap'], isDiskFull: true })
  isFull = false
  await settled([desk, lap])
  t.ok(await isWarning())
  await until('a run has everything', async () => !(await desk.runBackup('usb')).leftOut)
  t.absent(await isWarning())
})
