/** Drives keep offline work in its place by themselves. properties/offline-work.test.ts has the rules. */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { until } from '../helpers/until.js'
import { expectFiles, filesOf, pair, saveByRename, trash } from '../helpers/two-offline.js'

test('a folder comes back from the trash, and both devices say so until it is deleted again', async (t) => {
  const group = await pair(t, { '/book/outline': 'outline' })
  await group.write(
    (desk) => trash(desk, 'book'),
    (laptop) => laptop.fs.writeFile('/book/chapter', 'work'),
  )
  await expectFiles(t, group, ['/book/chapter=work', '/book/outline=outline'])
  const tells = async (drive: Drive) =>
    (await drive.status()).warnings!.some((text) => text.startsWith('/book has come back'))
  for (const drive of group.drives) await until('the status tells', () => tells(drive))
  t.is((await group.drives[0].fs.stat('/book')).mode & 0o777, 0o755)
  await trash(group.drives[0], 'book')
  await group.settled()
  for (const drive of group.drives) t.absent(await tells(drive))
})

test('undoing the return from a trash reports the move', async (t) => {
  const group = await pair(t, { '/book/outline': 'outline' })
  await group.write(
    (desk) => trash(desk, 'book'),
    (laptop) => laptop.fs.writeFile('/book/chapter', 'work'),
  )
  await expectFiles(t, group, ['/book/chapter=work', '/book/outline=outline'])
  const [desk] = group.drives
  const [{ lines }] = await desk.mergeSummaries()
  t.is((await desk.undoChange(lines[0].id!)).undone, 1)
  t.absent((await filesOf(desk)).includes('/book/chapter=work'))
})

test('unrelated files that are trashed under one name are no conflict', async (t) => {
  const group = await pair(t, { '/work/notes': 'old', '/home/notes': 'home' })
  await group.write(
    async (desk) => {
      await desk.fs.writeFile('/work/notes', 'work')
      await trash(desk, 'notes', '/home')
    },
    (laptop) => trash(laptop, 'notes', '/work'),
  )
  const [desk] = group.drives
  await until('the work is back', async () => (await filesOf(desk)).includes('/work/notes=work'))
  t.ok((await filesOf(desk)).includes('/.Trash-1000/files/notes (conflict, desk)=home'))
  t.alike(await desk.conflicts(), [])
  await t.exception(desk.resolveConflict('/work/notes', 'theirs'), /not part of a conflict/)
})

test('the conflicts in a folder are not listed while it is in the trash', async (t) => {
  const group = await pair(t, { '/book/outline': 'outline' })
  await group.write(
    (desk) => desk.fs.writeFile('/book/outline', 'desk'),
    (laptop) => laptop.fs.writeFile('/book/outline', 'laptop'),
  )
  const [desk] = group.drives
  const counts = async () => [(await desk.conflicts()).length, (await desk.status()).conflicts]
  await trash(desk, 'book')
  t.alike(await counts(), [0, 0])
  await t.exception(desk.resolveConflict('/', 'mine'), /not part of a conflict/)
  await desk.fs.rename('/.Trash-1000/files/book', '/book')
  t.alike(await counts(), [1, 1])
})

test('a device that closes right after a merge reviews it when it is opened again', async (t) => {
  const group = await pair(t, { '/book/outline': 'outline' })
  for (const drive of group.drives) drive.offlineWork.close()
  await group.write(
    (desk) => trash(desk, 'book'),
    (laptop) => laptop.fs.writeFile('/book/chapter', 'work'),
  )
  const [desk, laptop] = group.drives
  for (const drive of [desk, laptop, desk]) {
    drive.replica.acknowledge()
    await group.settled()
  }
  await desk.replica.finalize()
  t.ok((await filesOf(desk)).includes('/.Trash-1000/files/book/chapter=work'))
  await desk.close()
  const opened = await Drive.open(desk.dir)
  t.teardown(() => opened.close(), { force: true, order: -1 })
  await until('the folder is back', async () => (await filesOf(opened)).includes('/book/chapter=work'))
})

test('saves by rename join documents that were sorted or renamed, and their conflicts can be resolved', async (t) => {
  const group = await pair(t, { '/inbox/a': 'old a', '/inbox/b': 'old b', '/filed/c': 'c' })
  await group.write(
    async ({ fs }) => {
      await fs.rename('/inbox/a', '/filed/note')
      await fs.rename('/inbox/b', '/filed/letter')
      await fs.writeFile('/filed/letter', 'other b')
    },
    async (laptop) => {
      for (const name of ['a', 'b']) await saveByRename(laptop, `/inbox/${name}`, `new ${name}`)
    },
  )
  const others = ['/filed/c=c', '/filed/note=new a']
  await expectFiles(t, group, [...others, '/filed/letter (conflict, laptop)=new b', '/filed/letter=other b'].sort())
  await group.drives[1].resolveConflict('/filed/letter', 'mine')
  await expectFiles(t, group, [...others, '/filed/letter=new b'].sort())
})

test('a download that has replaced a filed document stays beside it, and both devices say so until one is deleted', async (t) => {
  const group = await pair(t, { '/filed/c': 'c' })
  const [desk, laptop] = group.drives
  await desk.fs.writeFile('/invoice', 'January')
  await group.write(
    () => desk.fs.rename('/invoice', '/filed/invoice'),
    async () => {
      await laptop.fs.writeFile('/invoice.part', 'February')
      await laptop.fs.rename('/invoice.part', '/invoice')
    },
  )
  const noticesOf = async (drive: Drive) =>
    (await drive.mergeNotices()).map(({ kind, path, other }) => `${kind} ${String(path)} ${String(other)}`)
  for (const drive of group.drives) {
    await until('it has a notice', async () => (await noticesOf(drive)).length > 0)
    t.alike(await noticesOf(drive), ['kept-both /invoice /filed/invoice'])
    t.ok((await drive.status()).warnings!.some((text) => /^\/invoice .* kept both/.test(text)))
  }
  await expectFiles(t, group, ['/filed/c=c', '/filed/invoice=January', '/invoice=February'])
  await desk.fs.rm('/filed/invoice')
  await group.settled()
  for (const drive of group.drives) t.alike(await noticesOf(drive), [])
})

test('an edit in a folder that was replaced also appears at its path', async (t) => {
  const group = await pair(t, { '/site/index': 'old' })
  await group.write(
    async ({ fs }) => {
      await fs.rename('/site', '/site.old')
      await fs.mkdir('/site')
      await fs.writeFile('/site/index', 'new')
    },
    (laptop) => laptop.fs.writeFile('/site/index', 'edit'),
  )
  await expectFiles(t, group, ['/site.old/index=edit', '/site/index (conflict, laptop)=edit', '/site/index=new'])
  t.is((await group.drives[0].conflicts()).length, 1)
})

test("a folder's time changes when a merge adds a file before its last change", async (t) => {
  const group = await pair(t, { '/sent/first': '' })
  let before = 0
  await group.write(
    (desk) => desk.fs.writeFile('/sent/one', ''),
    async ({ fs }) => {
      await fs.writeFile('/sent/two', '')
      before = (await fs.stat('/sent')).mtimeMs
    },
  )
  for (const { fs } of group.drives) t.ok((await fs.stat('/sent')).mtimeMs > before)
})

for (const [author, other] of [
  [0, 1],
  [1, 0],
]) {
  test(`mine is the doubtful save of a renumbered file, although device ${author} also wrote the old text`, async (t) => {
    const group = await pair(t, {})
    await group.drives[author].fs.writeFile('/list', 'list')
    await group.drives[author].fs.writeFile('/draft', 'draft')
    await group.drives[author].fs.rename('/draft', '/note')
    await group.settled()
    const work = []
    work[author] = async ({ fs }: Drive) => {
      await fs.writeFile('/note.tmp', 'work')
      await fs.rename('/note.tmp', '/note')
    }
    work[other] = async ({ fs }: Drive) => {
      await fs.rename('/note', '/plan')
      await fs.rename('/list', '/note')
    }
    await group.write(...work)
    await expectFiles(t, group, ['/note=list', `/plan (conflict, ${['desk', 'laptop'][author]})=work`, '/plan=draft'])
    await group.drives[author].resolveConflict('/plan', 'mine')
    await expectFiles(t, group, ['/note=list', '/plan=work'])
  })
}

test('a folder that is taken out of the trash keeps its files although another device has emptied the trash', async (t) => {
  const group = await pair(t, { '/taxes/2026/return': 'return', '/taxes/blank': '' })
  await group.drives[0].fs.mkdir('/taxes/empty')
  await group.drives[0].fs.symlink('2026/return', '/taxes/latest')
  await trash(group.drives[0], 'taxes')
  await group.settled()
  await group.write(
    (desk) => desk.fs.rm('/.Trash-1000', { recursive: true }),
    (laptop) => laptop.fs.rename('/.Trash-1000/files/taxes', '/taxes'),
  )
  await expectFiles(t, group, ['/taxes/2026/return=return', '/taxes/blank=', '/taxes/latest=return'])
  for (const { fs } of group.drives) t.alike((await fs.readdir('/taxes')).sort(), ['2026', 'blank', 'empty', 'latest'])
})

test('the files of a moved folder come back with their tags and hard links, also if both devices bring them back', async (t) => {
  const group = await pair(t, { '/one/a': 'linked', '/one/c': 'tagged', '/outside': 'shared' })
  const [tag, [first]] = [Buffer.from('user.xdg.tags'), group.drives]
  await first.link('/one/a', '/one/b')
  await first.link('/outside', '/one/d')
  await first.setXattr('/one/c', tag, Buffer.from('taxes'))
  await group.write(
    (desk) => desk.fs.rm('/one', { recursive: true }),
    (laptop) => laptop.fs.rename('/one', '/moved'),
  )
  const files = ['/moved/a=linked', '/moved/b=linked', '/moved/c=tagged', '/moved/d=shared', '/outside=shared']
  await expectFiles(t, group, files)
  for (const drive of group.drives) {
    const inoOf = async (path: string) => (await drive.fs.stat(path)).ino
    t.is(String(await drive.getXattr('/moved/c', tag)), 'taxes')
    t.is(await inoOf('/moved/a'), await inoOf('/moved/b'))
    t.is(await inoOf('/moved/d'), await inoOf('/outside'))
    t.alike(await drive.conflicts(), [])
  }
})

test('the conflict copy of one document is no rival of another', async (t) => {
  const group = await pair(t, { '/d/budget': 'budget', '/d/letter': 'letter' })
  await group.write(
    async ({ fs }) => {
      for (const name of ['budget', 'letter']) await fs.rename(`/d/${name}`, `/d/${name}2`)
      await fs.writeFile('/d/letter2', 'letter of desk')
    },
    async (laptop) => {
      for (const name of ['budget', 'letter']) await saveByRename(laptop, `/d/${name}`, `${name} of laptop`)
    },
  )
  await expectFiles(t, group, [
    '/d/budget2=budget of laptop',
    '/d/letter2 (conflict, laptop)=letter of laptop',
    '/d/letter2=letter of desk',
  ])
})
