/** Small files that are placed in one step, with their content and all attributes. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { contentOf, drive } from '../helpers/cut-store.js'
import { orderedDrives } from '../helpers/quorum.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const XATTR = Buffer.from('user.x')
const file = (text: string) => ({
  data: Buffer.from(text),
  mtimeMs: 1_700_000_000_123,
  xattrs: [[XATTR, Buffer.from(text.toUpperCase())]] as [Buffer, Buffer][],
})

test('after a power cut a new file is there with its content, attributes and time', async (t) => {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  await d.placeWhole('/first', file('first'), 'create')
  await d.journal.settle()
  keep()
  d.journal.synced.on(() => keep())
  await Promise.all(['a', 'b', 'c'].map((name) => d.placeWhole(`/${name}`, file(name), 'replace')))
  await d.placeWhole('/empty', { ...file(''), xattrs: [] }, 'create')
  await d.syncNames()
  const again = await open(await cut('cut'))
  for (const name of ['first', 'a', 'b', 'c']) {
    t.is((await contentOf(again, `/${name}`)).toString(), name)
    t.is((await again.getXattr(`/${name}`, XATTR)).toString(), name.toUpperCase())
    t.is((await again.stat(`/${name}`)).mtimeMs, 1_700_000_000_123)
  }
  const { size, mtimeMs } = await again.stat('/empty')
  t.alike([size, mtimeMs], [0, 1_700_000_000_123])
  t.alike((await again.fsck({ data: true })).problems, [])
})

test('no commit has a new file without its content', async (t) => {
  const { open } = await drive(t)
  const d = await open()
  const sizes = new Set<number>()
  d.journal.maxOps = 3
  d.journal.committed.on(() => {
    d.tree.list(d.tree.get(d.rootIno)!, 0, (_name, ino) => sizes.add(d.tree.get(ino)!.size).size > 0)
  })
  for (let i = 0; i < 20; i++) await d.placeWhole(`/${i}`, file('whole'), 'create')
  t.alike([...sizes], [5])
})

test('what is replaced leaves its mode and attributes, and is not replaced where a new file is wanted', async (t) => {
  const { open } = await drive(t)
  const d = await open()
  await d.placeWhole('/f', file('one'), 'create')
  await d.chmod('/f', 0o600)
  await d.setXattr('/f', Buffer.from('user.y'), Buffer.from('kept'))
  t.is(await codeOf(() => d.placeWhole('/f', file('two'), 'create')), 'EEXIST')
  await d.placeWhole('/f', file('two'), 'replace')
  const { mode, mtimeMs } = await d.stat('/f')
  t.is(mode & 0o7777, 0o600)
  t.is(mtimeMs, 1_700_000_000_123)
  t.is((await contentOf(d, '/f')).toString(), 'two')
  t.is((await d.getXattr('/f', XATTR)).toString(), 'TWO')
  t.is((await d.getXattr('/f', Buffer.from('user.y'))).toString(), 'kept')
  t.is(await codeOf(() => d.placeWhole('/none/f', file('x'), 'create')), 'ENOENT')
})

test('who places a file is told what it replaces, and may think better of it', async (t) => {
  const { open } = await drive(t)
  const d = await open()
  const told: (number | undefined)[] = []
  const note = (there?: { size: number }): void => void told.push(there?.size)
  const refuse = (): void => {
    throw new Error('no')
  }
  await t.exception(d.placeWhole('/f', file('x'), 'replace', refuse))
  t.is(await codeOf(() => d.stat('/f')), 'ENOENT')
  t.is((await d.placeWhole('/f', file('one'), 'replace', note)).ino, (await d.stat('/f')).ino)
  await d.symlink('f', '/link')
  await d.symlink('none/x', '/nowhere')
  await t.exception(d.placeWhole('/f', file('x'), 'replace', refuse))
  t.is((await contentOf(d, '/f')).toString(), 'one')
  for (const path of ['/f', '/link', '/nowhere'])
    t.alike(await d.placeWhole(path, file('three'), 'replace', note), await d.stat(path))
  t.alike(told, [undefined, 3, 5, undefined])
})

test('where a quorum decides, both devices have all of it', async (t) => {
  const [a, b] = (await orderedDrives(t, 2)) as [Drive, Drive]
  await a.placeWhole('/f', file('one'), 'create')
  t.is(await codeOf(() => a.placeWhole('/f', file('two'), 'create')), 'EEXIST')
  for (const drive of [a, b]) {
    t.is(
      await until(
        'it is there',
        async () => (await codeOf(() => drive.stat('/f'))) === 'none' && (await contentOf(drive, '/f')).toString(),
      ),
      'one',
    )
    t.is((await drive.getXattr('/f', XATTR)).toString(), 'ONE')
    t.is((await drive.stat('/f')).mtimeMs, 1_700_000_000_123)
  }
})
