/**
 * Concurrent readers see each write at once, and writes that bypass the kernel's cache have the same effects as others.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { operationsOf } from '../../mount/router.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { ENODATA } from '../../mount/errno.js'
import type { Created } from '../../mount/operations.js'
import { mountpoint } from '../helpers/memmount.js'
import { scratchDir } from '../helpers/scratch.js'

const O_WRONLY = 1,
  O_APPEND = 0o2000
const ROUNDS = 150

test('a reader beside the writer of a new file sees each write as soon as it is done', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { force: true, order: 3 })
  const dir = await mountpoint(t)
  const mount = await mountKernel({ dir, operations: operationsOf(drive) })
  t.teardown(() => mount.unmount().catch(() => mount.unmount({ lazy: true })), { force: true, order: 2 })
  const path = join(dir, 'f')
  for (const flags of ['wx', 'w']) {
    const writer = await fs.open(path, flags)
    const reader = await fs.open(path, 'r')
    let content: Buffer = Buffer.alloc(0)
    let stale = 0
    for (let i = 0; i < ROUNDS; i++) {
      const at = i % 3 === 0 ? content.length : Math.floor((content.length * ((i * 7) % 10)) / 10)
      const bytes = randomBytes(1 + ((i * 977) % 9000))
      const next = Buffer.alloc(Math.max(content.length, at + bytes.length))
      content.copy(next)
      bytes.copy(next, at)
      content = next
      // The kernel may be filling its cache while the write arrives.
      const early = reader.read(Buffer.alloc(content.length), 0, content.length, 0)
      await writer.write(bytes, 0, bytes.length, at)
      await early
      const { buffer, bytesRead } = await reader.read(Buffer.alloc(content.length + 1), 0, content.length + 1, 0)
      if (!buffer.subarray(0, bytesRead).equals(content)) stale++
    }
    t.is(stale, 0, `opened with ${flags}`)
    await writer.close()
    t.ok((await fs.readFile(path)).equals(content))
    await reader.close()
  }
})

test('a write past the cache takes the capabilities of a program away', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { force: true })
  drive.share()
  const files = operationsOf(drive)
  const caller = { uid: 0, gid: 0, pid: 1 }
  const capability = Buffer.from('security.capability')
  const { attr, fh, directIo } = (await files.create(
    1,
    Buffer.from('f'),
    0o755,
    O_WRONLY | O_APPEND,
    0,
    caller,
  )) as Created
  t.ok(directIo)
  t.is(await files.setxattr(attr.ino, capability, randomBytes(20), 0, false, caller), 0)
  t.is(await files.write(attr.ino, fh, 0, Buffer.from('x'), {}), 0)
  t.is(await files.getxattr(attr.ino, capability, caller), ENODATA)
  await files.release(attr.ino, fh)
})
