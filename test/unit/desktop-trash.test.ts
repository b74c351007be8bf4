/** What a file manager has moved into its own trash counts as deleted from its original path. */
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { originIn } from '../../lib/history/desktop-trash.js'
import { MovableClock } from '../helpers/backups.js'
import { driveFiles } from '../helpers/moving.js'
import fc from '../helpers/properties.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const CAN = '/.Trash-1000'

async function desktop(t: Assert) {
  const [dir, clock] = [scratchDir(t), new MovableClock()]
  await (await Drive.create(dir, { retention: 'auto' })).close()
  const drive = await Drive.open(dir, { clock })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  const { fs } = drive
  for (const name of ['files', 'info', 'expunged']) await fs.mkdir(`${CAN}/${name}`, { recursive: true, mode: 0o700 })
  await fs.mkdir('/docs/my ü', { recursive: true })
  const save = (path: string, text: string) =>
    fs.writeFile(`${path}.tmp`, text).then(() => fs.rename(`${path}.tmp`, path))
  const later = () => drive.sync().then(() => clock.advance(120_000))
  // These two take the same steps as GLib and gvfs.
  const trash = async (path: string, name: string, stated = path.slice(1)) => {
    await fs.writeFile(`${CAN}/info/${name}.trashinfo`, '')
    await save(`${CAN}/info/${name}.trashinfo`, `[Trash Info]\nPath=${encodeURI(stated)}\n`)
    await fs.rename(path, `${CAN}/files/${name}`)
  }
  const empty = async (name: string) => {
    await later()
    await fs.rename(`${CAN}/files/${name}`, `${CAN}/expunged/1`)
    await fs.rm(`${CAN}/info/${name}.trashinfo`)
    await fs.rm(`${CAN}/expunged/1`, { recursive: true })
  }
  const listed = async () => (await drive.trash()).entries.map(({ path, files }) => `${path.toString()} ${files}`)
  for (const text of ['draft', 'final']) for (const name of ['a', 'b']) await save(`/docs/my ü/${name}`, text)
  await later()
  return { drive, save, later, trash, empty, listed }
}

for (const isEmptied of [false, true]) {
  test(`a folder comes back in its last state ${isEmptied ? 'after' : 'before'} the trash is emptied`, async (t) => {
    const { drive, later, trash, empty, listed } = await desktop(t)
    const { mode } = await drive.stat('/docs/my ü')
    await trash('/docs/my ü', 'x')
    await (isEmptied ? empty('x') : later())
    t.alike(await listed(), ['/docs/my ü 2'])
    await drive.undelete('/docs/my ü/a', { to: '/one' })
    t.alike([await drive.fs.readFile('/one', 'utf8'), (await drive.stat('/one')).mode & 0o077], ['final', 0])
    t.is((await drive.undelete('/docs/my ü', { dryRun: true })).files, 2)
    t.is((await drive.undelete('/docs/my ü')).files, 2)
    t.alike(
      [await driveFiles(drive, '/docs/my ü'), (await drive.stat('/docs/my ü')).mode],
      [{ a: 'final', b: 'final' }, mode],
    )
    t.alike([await listed(), await driveFiles(drive, CAN)], [[], {}])
  })
}

test('a name in the can is used twice, and only the latest deletion is undone', async (t) => {
  const { drive, save, trash, empty, listed } = await desktop(t)
  for (const name of ['a', 'b']) await trash(`/docs/my ü/${name}`, 'x').then(() => empty('x'))
  t.alike(await listed(), ['/docs/my ü/b 1', '/docs/my ü/a 1'])
  for (const files of [1, 0]) t.is((await drive.undelete('/')).files, files)
  t.alike(await listed(), ['/docs/my ü/a 1'])
  await save('/docs/my ü/a', 'another')
  t.is(await codeOf(() => drive.undelete('/docs/my ü/a')), 'EEXIST')
  await drive.rm('/docs/my ü/a')
  await drive.undelete('/docs/my ü/a')
  t.alike(await driveFiles(drive, '/docs/my ü'), { a: 'another', b: 'final' })
})

test('the rename into the can gives the original path, whatever the record says', async (t) => {
  const { drive, later, trash, empty, listed } = await desktop(t)
  await trash('/docs/my ü/a', 'x', '/home/me/drive/docs/my ü/a').then(later)
  await trash('/docs/my ü/b', 'y', 'elsewhere').then(() => empty('y').then(later))
  await trash('/docs', 'z', '..')
  t.alike(await listed(), ['/docs 0', '/docs/my ü/b 1', '/docs/my ü/a 1'])
  await drive.undelete('/docs/my ü/a')
  t.alike(await driveFiles(drive, '/docs/my ü'), { a: 'final' })
})

test('without that rename, an absolute path loses its mount point', async (t) => {
  const { drive, listed } = await desktop(t)
  for (const [name, path] of Object.entries({ x: '/home/me/drive/docs/c', y: '/mnt/d' })) {
    await drive.fs.writeFile(`${CAN}/info/${name}.trashinfo`, `[Trash Info]\nPath=${path}\n`)
    await drive.fs.writeFile(`${CAN}/files/${name}`, 'text')
  }
  t.alike((await listed()).sort(), ['/d 1', '/docs/c 1'])
})

test('an original path never leaves the drive', async (t) => {
  const paths = fc
    .array(fc.constantFrom('/', '.', '..', '%2e', '%2F', '%00', '%', 'a', '\n'))
    .map((parts) => parts.join(''))
  const isInside = (path: string) => !/\/\.{0,2}(\/|$)|\0/.test(originIn(`Path=${path}`))
  await fc.assert(fc.property(paths, isInside))
  t.is(originIn('Path=a%20b/c'), '/a b/c')
})

test('an item leaves the can only if all of it has come back', async (t) => {
  const { drive, save, trash } = await desktop(t)
  await trash('/docs/my ü', 'x')
  await drive.mkdir('/docs/my ü')
  await save('/docs/my ü/a', 'newer')
  t.is((await drive.undelete('/docs')).skipped, 1)
  t.alike(await driveFiles(drive, `${CAN}/files/x`), { a: 'final', b: 'final' })
  for (const path of [CAN, '/docs/my ü/b']) await drive.fs.rm(path, { recursive: true })
  await drive.rename('/docs/my ü', '/docs/new')
  t.is((await drive.undelete('/docs/my ü')).files, 2, 'also after the can itself was deleted')
})
