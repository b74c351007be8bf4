/** A program may enter a directory that was made elsewhere before the kernel is notified of it. */
import test from 'brittle'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { knowsExpiry } from '../helpers/kernel.js'
import { MountedDevices, Program } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const OPTIONS = { skip: !knowsExpiry() }

test('a late notification of a new directory does not break getcwd in it', OPTIONS, async (t) => {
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

/** Prints how often getcwd has failed until the file `done` appeared. */
const POLLER = `import os
print('ready', flush=True)
failures = 0
while not os.path.exists('done'):
    for _ in range(1000):
        try: os.getcwd()
        except OSError: failures += 1
print('failures', failures)`

test('late events of a directory that nobody watches do not break getcwd in it', OPTIONS, async (t) => {
  need('python3')
  const [device] = (await MountedDevices.start(t, ['desk'])).all
  const { drive } = device
  await drive.mkdir('/new')
  const { ino } = await drive.stat('/new')
  const script = `cd "$0"; exec python3 -c "$1"`
  const poller = new Program(t, 'sh', ['-c', script, device.path('new'), POLLER], String)
  await until('it polls', () => poller.output.includes('ready'))
  const subject = { at: { dir: ROOT_INO, name: Buffer.from('new') }, isDir: true }
  for (let round = 0; round < 10; round++) {
    const events = [
      { type: 'removed', ...subject, ino: 0 },
      { type: 'created', ...subject, ino },
    ] as const
    drive.posix.watchers.tell(null, (watcher) => watcher.happened?.(events))
    await sleep(50)
  }
  await drive.fs.writeFile('/new/done', '')
  await until('it has ended', () => /failures \d+\n/.test(poller.output))
  t.is(poller.output, 'ready\nfailures 0\n')
})
