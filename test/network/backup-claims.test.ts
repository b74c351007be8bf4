/** What a backup says about the changes of other devices. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { FolderTarget } from '../helpers/backups.js'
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
  await desk.drive.removeBackup('usb')
  await desk.drive.addBackup('usb', { address, takeOver: true })
  t.alike(await aheadAfterRun(desk.drive), [], 'nor on a device that never had those entries')
})
