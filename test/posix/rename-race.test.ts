/** A program renames a name that has just changed elsewhere, before the kernel has been told. */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { operationsOf } from '../../mount/router.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { mountpoint } from '../helpers/memmount.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const RENAME_EXCHANGE = 2
const RENAME =
  'import ctypes, os, sys; ' +
  'sys.exit(ctypes.CDLL(None).renameat2(-100, os.fsencode(sys.argv[1]), -100, os.fsencode(sys.argv[2]), int(sys.argv[3])))'

/** In each case, the file that has replaced `a` ends up at `result`. */
const CASES = [
  { what: 'a rename', from: 'a', to: 'new', flags: 0, result: 'new' },
  { what: 'a move over another file', from: 'a', to: 'dir/b', flags: 0, result: 'dir/b' },
  { what: 'an exchange', from: 'dir/b', to: 'a', flags: RENAME_EXCHANGE, result: 'dir/b' },
]

for (const { what, from, to, flags, result } of CASES) {
  test(`after ${what}, the mount shows the file that was really moved`, async (t) => {
    const drive = await Drive.create(scratchDir(t))
    t.teardown(() => drive.close(), { force: true, order: -1 })
    const operations = operationsOf(drive)
    const rename = operations.rename.bind(operations)
    // The kernel has locked the folder by now, so it cannot process the notification until the rename is over.
    operations.rename = async (parent, name, newParent, newName, flags, caller) => {
      const names = [Buffer.from(name), Buffer.from(newName)]
      const replaced = drive.rename('/replacement', '/a')
      t.teardown(() => replaced, { order: -3 })
      await until('the file is replaced', async () => (await drive.stat('/a')).size === 'replacement\n'.length)
      return rename(parent, names[0], newParent, names[1], flags, caller)
    }
    const dir = await mountpoint(t)
    const mount = await mountKernel({ dir, operations })
    t.teardown(() => mount.unmount().then(() => mount.closed), { force: true, order: -2 })
    const sh = (script: string) => must('sh', ['-ec', `cd "$0"; ${script}`, dir])

    await sh('mkdir dir; echo original > a; echo other > dir/b; echo replacement > replacement')
    await must('python3', ['-c', RENAME, `${dir}/${from}`, `${dir}/${to}`, String(flags)])
    await mount.notifier.drained()
    t.is(await sh(`cat ${result}`), 'replacement\n')
  })
}
