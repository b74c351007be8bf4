/** A device keeps its unshared changes if a second resync becomes due before the first has reapplied them. */
import test, { type Assert } from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { becomeAnother } from '../../lib/keys/another-device.js'
import { Database } from '../../lib/store/index/database.js'
import { haveSameEntries } from '../helpers/agreement.js'
import { Household } from '../helpers/household.js'
import { write, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** Runs a device until it has downloaded new metadata. */
async function download(device: Device): Promise<void> {
  await device.start()
  await new Promise<void>((resolve) => (device.drive.onResync = resolve))
  await device.stop()
}

/** The laptop has replaced its index, and taken a new key as it closed. That key needs a resync of its own. */
async function betweenResyncs(t: Assert) {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  await write(desk.drive, '/old', Buffer.from('text'))
  await home.setAside(desk, await home.leave(lap))
  await desk.stop()
  await lap.start()
  await lap.drive.mkdir('/folder')
  await lap.drive.rename('/old', '/new')
  await lap.stop()
  await desk.start()
  lap.peers = [desk.address]
  await download(lap)
  await becomeAnother(join(lap.dir, 'keys'), lap.drive.device)
  const finish = async () => {
    await download(lap)
    await lap.start()
    const names = async () => (await desk.drive.fs.readdir('/')).sort()
    await until('the desktop has the folder', async () => (await names()).includes('folder'))
    await until('it has all changes', () => haveSameEntries([desk.dir, lap.dir]))
    t.alike(await names(), ['folder', 'new'])
  }
  return { lap, finish }
}

test('changes that were made under the former key are reapplied', async (t) => {
  await (await betweenResyncs(t)).finish()
})

test('a former index that could not be read is not replaced', async (t) => {
  const { lap, finish } = await betweenResyncs(t)
  const path = join(lap.dir, 'before.db')
  const sound = readFileSync(path)
  const damaged = Database.open(path)
  damaged.sql.exec('DROP TABLE placed')
  damaged.close()
  await lap.start()
  await until('the resync is refused', () => lap.notices.some((text) => text.includes('have not been reapplied')))
  await lap.stop()
  writeFileSync(path, sound)
  await finish()
})
