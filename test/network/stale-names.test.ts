/**
 * The kernel learns of changes a moment late, so it may open a file through a name that the file has just lost. These
 * tests make the requests of such a kernel, because a real one cannot be held in that moment.
 */
import test, { type Assert } from 'brittle'
import { constants } from 'node:fs'
import type { Drive } from '../../lib/drive.js'
import { ESTALE } from '../../mount/errno.js'
import { Filesystem } from '../../mount/filesystem.js'
import type { Attr } from '../../mount/operations.js'
import { Group } from '../helpers/group.js'
import { filesIn, get, put } from '../helpers/saving.js'
import { until } from '../helpers/until.js'

const CALLER = { uid: 0, gid: 0, pid: 1 }
const { O_RDONLY, O_WRONLY, O_APPEND, O_TRUNC } = constants

async function pair(t: Assert): Promise<Group> {
  const group = await Group.of(t, ['anna', 'bert'])
  return group
}

/** Looks a name up. The returned function opens and closes the inode that it found, and returns the errno or 0. */
async function cached(drive: Drive, name: string): Promise<(flags: number) => Promise<number>> {
  const mount = new Filesystem(drive)
  mount.init(undefined)
  const { ino } = (await mount.lookup(1, Buffer.from(name), CALLER)) as Attr
  return async (flags) => {
    const opened = await mount.open(ino, flags, false, CALLER)
    return typeof opened === 'number' ? opened : mount.release(ino, opened.fh)
  }
}

test('a file that another device has removed or replaced cannot be opened for writing', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  for (const name of ['removed', 'replaced', 'new', 'own', 'open']) await put(anna, `/${name}`, `${name}\n`)
  await group.endEntry(anna)
  await group.settled()
  const [removed, replaced, own, open] = await Promise.all(
    ['removed', 'replaced', 'own', 'open'].map((name) => cached(anna, name)),
  )
  const writer = await anna.open('/open', 'a')
  await anna.rm('/own')
  for (const path of ['/removed', '/open']) await bert.rm(path)
  await bert.rename('/new', '/replaced')
  await group.endEntry(bert)
  await group.settled()
  for (const openWith of [removed, replaced]) {
    for (const flags of [0, O_APPEND, O_TRUNC]) t.is(await openWith(O_WRONLY | flags), ESTALE)
    t.is(await openWith(O_RDONLY), 0)
  }
  t.is(await own(O_WRONLY), 0, 'a race between local programs ends as on a local disk')
  t.is(await open(O_WRONLY), 0, 'a writer can reopen its file, as through /dev/stdout')
  await writer.close()
})

test('a log whose lines dfs has moved to another file cannot be opened for writing', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await group.apart()
  const log = await anna.open('/log', 'a')
  await log.write(0, Buffer.from('anna\n'))
  await group.endEntry(anna)
  const openWith = await cached(anna, 'log')
  await bert.fs.appendFile('/log', 'bert\n')
  await group.endEntry(bert)
  await group.together()
  await log.close()
  await until('one file is left', async () => Object.keys(await filesIn(anna, '/')).length === 1)
  t.is(await get(anna, '/log'), 'anna\nbert\n')
  t.is(await openWith(O_WRONLY | O_APPEND), ESTALE)
})
