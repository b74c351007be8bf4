/** After a resync from a storage device, a device reapplies its own changes when it is already mounted. */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { get, put } from '../helpers/saving.js'
import { first, joined, keepsAll, storing } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

test('mounts are told of the reapplied changes, because the kernel may have cached the state without them', async (t) => {
  const desk = await first(t)
  for (const name of ['edited', 'removed']) await put(desk.drive, `/${name}`, 'old')
  const laptop = await joined(t, desk)
  await put(laptop.drive, '/hello', await get(laptop.drive, '/edited'))
  await until('desk has the file of laptop', async () => (await get(desk.drive, '/hello')) === 'old')
  await laptop.swarm.close()
  await put(laptop.drive, '/edited', 'edited while away')
  await put(laptop.drive, '/created', 'new')
  await laptop.drive.rm('/removed')
  await laptop.stop()
  const aside = () => desk.drive.setDevice(encodeZ32(laptop.drive.device.publicKey), { isAside: true })
  await until('laptop is set aside', () => aside().then(() => true))

  const box = await storing(t, await desk.drive.key('storage'), [desk.address])
  await desk.drive.addDevice(encodeZ32(box.drive.device.publicKey), 'storage', 'box')
  desk.swarm.announce(desk.drive.members.bytesOf(box.drive.device.publicKey)!)
  await keepsAll(box, desk)
  await desk.stop()
  laptop.peers = [box.address]
  await laptop.start()
  await new Promise<void>((resolve) => (laptop.drive.onResync = resolve))
  for (const device of [laptop, box]) await device.stop()

  const drive = await Drive.open(laptop.dir)
  t.teardown(() => drive.close(), { force: true })
  const told = new Set<string | number>()
  const edited = await drive.stat('/edited')
  t.is(edited.size, 3, 'the device is still waiting for newer entries')
  drive.posix.watchers.add({
    entryChanged: (_dir, name) => told.add(String(name)),
    inodeChanged: (ino) => told.add(ino),
  })
  drive.replica.localLog.caughtUp()
  for (const subject of ['created', 'removed', edited.ino]) t.ok(told.has(subject), String(subject))
  t.is(await get(drive, '/edited'), 'edited while away')
})
