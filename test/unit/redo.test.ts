/** What an fsync puts into the redo file, and what an open takes from it. The power is cut by putting an older index beside it. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { copyFileSync, openSync, readFileSync, rmSync, writeSync, closeSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { REDO_HALF_BYTES } from '../../lib/limits.js'
import { S_IFREG } from '../../lib/tree/inode.js'
import { append, contentOf, drive, make, OWNER } from '../helpers/cut-store.js'

async function namesIn(d: Drive): Promise<string[]> {
  const names: string[] = []
  for await (const e of d.opendir('/')) names.push(e.name.toString())
  return names.sort()
}

test('what was fsynced since the last durable commit comes back, in order, once', async (t) => {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  const early = make(d, 'early')
  await append(d, early, Buffer.from('early'))
  await d.journal.settle()
  keep()
  // A slow machine lets the second pass after which a commit comes by itself.
  d.journal.synced.on(() => keep())
  const commits = d.log.head(1).seq
  const beganMs = performance.now()
  const contents = new Map<string, Buffer>([['early', Buffer.from('early')]])
  for (const [name, bytes] of [['small', 100], ['page', 4096], ['large', 300_000]] as const) {
    const inode = make(d, name)
    const data = randomBytes(bytes)
    contents.set(name, data)
    await append(d, inode, data)
  }
  // Equal content is named, not stored again.
  await append(d, make(d, 'twin'), contents.get('page')!)
  contents.set('twin', contents.get('page')!)
  await append(d, early, Buffer.from(' and late'))
  contents.set('early', Buffer.from('early and late'))
  await d.posix.rename(d.rootIno, Buffer.from('small'), d.rootIno, Buffer.from('renamed'), 0)
  await d.posix.unlink(d.rootIno, Buffer.from('large'), false)
  await d.posix.setXattr(early.ino, Buffer.from('user.x'), Buffer.from('value'), 0, false)
  await d.posix.fsync(early)
  contents.set('renamed', contents.get('small')!)
  contents.delete('small')
  contents.delete('large')
  t.ok(d.log.head(1).seq - commits <= Math.ceil((performance.now() - beganMs) / 1000), 'without commits of their own')
  // Not promised, and therefore gone.
  make(d, 'unpromised')

  const path = await cut('cut')
  for (let i = 0; i < 2; i++) {
    const again = await open(path)
    t.alike(await namesIn(again), [...contents.keys()].sort())
    for (const [name, data] of contents) t.ok((await contentOf(again, `/${name}`)).equals(data), name)
    const inode = again.posix.lookup(again.rootIno, Buffer.from('early'))
    t.is(typeof inode === 'string' ? inode : again.tree.getXattr(inode, Buffer.from('user.x'))?.toString(), 'value')
    t.alike((await again.fsck({ data: true })).problems, [])
    const fresh = make(again, `fresh${i}`)
    t.is([...contents.keys(), 'large'].some((n) => again.posix.lookup(again.rootIno, Buffer.from(n)) === fresh), false)
    await append(again, fresh, Buffer.from('fresh'))
    contents.set(`fresh${i}`, Buffer.from('fresh'))
    await again.close()
  }
})

test('more than both halves hold: commits follow, and nothing of it is lost', async (t) => {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  const inode = make(d, 'f')
  await d.journal.settle()
  keep()
  const before = d.log.head(1).seq
  // Commits become durable behind the writer's back; the index that a cut leaves is never older than those.
  d.journal.synced.on(() => keep())
  const data = randomBytes(4096)
  const rounds = Math.ceil(REDO_HALF_BYTES / 8192) * 3
  for (let i = 0; i < rounds; i++) {
    data.writeUInt32LE(i)
    await append(d, inode, data)
  }
  const commits = d.log.head(1).seq - before
  t.ok(commits > 0 && commits < rounds / 2, `${commits} commits`)
  const again = await open(await cut('cut'))
  const found = await contentOf(again, '/f')
  t.is(found.length, rounds * 4096)
  for (let i = 0; i < rounds; i++) if (found.readUInt32LE(i * 4096) !== i) t.fail(`block ${i}`)
})

test('after a change that is no op, an fsync commits', async (t) => {
  const { open } = await drive(t)
  const d = await open()
  const inode = make(d, 'f')
  await append(d, inode, Buffer.from('a'))
  const before = d.log.head(1).seq
  await append(d, inode, Buffer.from('b'))
  t.is(d.log.head(1).seq, before)
  d.posix.makeUnlinked(d.rootIno, S_IFREG | 0o600, 0, OWNER)
  await append(d, inode, Buffer.from('c'))
  t.is(d.log.head(1).seq, before + 1)
})

test('a torn record ends the file; records of another session are not taken', async (t) => {
  const { open, keep, cut, store } = await drive(t)
  const d = await open()
  const inode = make(d, 'f')
  await append(d, inode, Buffer.from('0'))
  await d.files.flushAll()
  await d.journal.settle()
  keep()
  for (const c of ['1', '2', '3']) await append(d, inode, Buffer.from(c))
  const torn = await cut('torn')
  const fd = openSync(join(torn, 'redo'), 'r+')
  writeSync(fd, Buffer.alloc(4000), 0, 4000, 2 * 4096 + 96)
  closeSync(fd)
  t.is((await contentOf(await open(torn), '/f')).toString(), '012')

  const other = await cut('other')
  rmSync(join(other, 'redo'))
  const d2 = await open(other)
  const found = d2.posix.lookup(d2.rootIno, Buffer.from('f'))
  if (typeof found === 'string') throw new Error(found)
  await append(d2, found, Buffer.from('x'))
  await d2.close()
  copyFileSync(join(store, 'redo'), join(other, 'redo'))
  t.is((await contentOf(await open(other), '/f')).toString(), '0x')
})

test('nothing in the redo file is readable', async (t) => {
  const { open, store } = await drive(t)
  const d = await open()
  const inode = make(d, 'secret-name')
  await append(d, inode, Buffer.from('x'))
  await append(d, make(d, 'another-secret'), Buffer.from('plain words'.repeat(20)))
  const file = readFileSync(join(store, 'redo'))
  t.ok(file.includes('DFSR'), 'something is there')
  for (const text of ['secret', 'plain words']) t.absent(file.includes(text), text)
})
