/** A program may enter a directory that was made elsewhere before the kernel is notified of it. */
import test from 'brittle'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { knowsExpiry } from '../helpers/kernel.js'
import { MountedDevices } from '../helpers/mounted-devices.js'

test('a late notification of a new directory does not break getcwd in it', { skip: !knowsExpiry() }, async (t) => {
  const [device] = (await MountedDevices.start(t, ['desk'])).all
  const { watchers } = device.drive.posix
  const shell = await device.shell()
  await device.drive.mkdir('/new')
  await watchers.told()
  await shell.ask('cd new')
  watchers.tell(null, (watcher) => watcher.entryChanged(ROOT_INO, Buffer.from('new')))
  await watchers.told()
  t.is(await shell.ask('readlink /proc/self/cwd'), device.path('new'))
})
