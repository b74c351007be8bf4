import test from 'brittle'
import { constants } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { Filesystem } from '../../mount/filesystem.js'
import { withIdMap } from '../../mount/idmap.js'
import { PendingCall } from '../../mount/kernel/interrupt.js'
import type { Created } from '../../mount/operations.js'
import { scratchDir } from '../helpers/scratch.js'

test('a write with O_DSYNC is synced on a mount that swaps owners, too', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1 })
  drive.share()
  const synced: number[] = []
  const fsync = drive.posix.fsync.bind(drive.posix)
  drive.posix.fsync = (inode) =>
    fsync(inode).then(() => {
      synced.push(inode.size)
    })
  const user = { uid: 1001, gid: 1001, pid: 1 }
  const mount = withIdMap(new Filesystem(drive), { uid: 1000, gid: 1000 }, user)
  // Only appends on a shared drive bypass the kernel's cache, and with it the kernel's own sync.
  const flags = constants.O_WRONLY | constants.O_APPEND
  const { attr, fh } = (await mount.create(ROOT_INO, Buffer.from('log'), 0o644, flags, 0, user)) as Created
  t.is(await mount.write(attr.ino, fh, 0, Buffer.from('line\n'), { durably: new PendingCall() }), 0)
  t.alike(synced, [5])
})
