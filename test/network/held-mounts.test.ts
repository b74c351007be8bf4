/** A restored device holds its log until a resync closes the drive, and the daemon ends its mounts before that. */
import test from 'brittle'
import { MountedDevices } from '../helpers/mounted-devices.js'

test('a mount ends although the log stays held, and its writes are kept', async (t) => {
  const devices = await MountedDevices.start(t, ['desk', 'lap'])
  const [desk] = devices.all
  await desk.sh('echo one >log')
  await devices.part()
  desk.drive.replica.localLog.hold()
  await desk.sh('echo two >>log')
  await desk.stop()
  await desk.start()
  t.is(await desk.sh('cat log'), 'one\ntwo')
})
