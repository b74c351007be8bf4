/** A document keeps its versions, however a program saves it and wherever it is moved afterwards. */
import test, { type Assert } from 'brittle'
import { readLines } from '../../bin/log-lines.js'
import { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { MovableClock } from '../helpers/backups.js'
import { Group } from '../helpers/group.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const RENAME_EXCHANGE = 2

/** Each saves `/draft`. */
const WAYS: Record<string, (drive: Drive, text: string) => Promise<unknown>> = {
  async 'a temporary file'({ fs }, text) {
    await fs.writeFile('/scratch', text)
    await fs.rename('/scratch', '/draft')
  },
  async 'a backup name'({ fs }, text) {
    await fs.writeFile('/4913', '').then(() => fs.rm('/4913'))
    await fs.rename('/draft', '/draft.bak')
    await fs.writeFile('/draft', text)
    await fs.rm('/draft.bak')
  },
  async 'a backup that stays'({ fs }, text) {
    await fs.writeFile('/scratch', text)
    await fs.rename('/draft', '/draft~')
    await fs.rename('/scratch', '/draft')
  },
  async 'an exchange'({ fs, posix, program }, text) {
    await fs.writeFile('/scratch', text)
    await posix.rename(ROOT_INO, Buffer.from('scratch'), ROOT_INO, Buffer.from('draft'), RENAME_EXCHANGE, undefined, {
      program,
    })
    await fs.rm('/scratch')
  },
  async 'removing and creating'({ fs }, text) {
    await fs.readFile('/draft')
    await fs.rm('/draft')
    await fs.writeFile('/draft', text)
  },
}

async function openDrive(t: Assert) {
  const [dir, clock] = [scratchDir(t), new MovableClock()]
  await (await Drive.create(dir, { retention: 'auto' })).close()
  const drive = await Drive.open(dir, { clock })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  /** Returns a time between the changes so far and the next ones. */
  const later = async (): Promise<number> => {
    await drive.sync()
    clock.advance(120_000)
    return clock.nowMs() - 60_000
  }
  const lines = async (path: string, count = 100, recursive = false): Promise<string[]> =>
    (await readLines((limit) => drive.versions(path, { limit, recursive }), count)).events
      .filter(({ type }) => type === 'file')
      .map((event) => `${event.isSave ? 'saved' : event.what} ${event.path.toString()}`)
  const textAt = async (path: string, atMs: number): Promise<string> => {
    await drive.restore(path, { atMs })
    return drive.fs.readFile(path, 'utf8')
  }
  const trash = async (all = false): Promise<string[]> =>
    (await drive.trash('/', { all })).entries.map(({ path }) => path.toString())
  await drive.mkdir('/d')
  await drive.fs.writeFile('/draft', 'one')
  return { drive, later, lines, textAt, trash }
}

for (const [way, save] of Object.entries(WAYS)) {
  test(`a document that is saved by ${way} keeps its versions when it moves`, async (t) => {
    const { drive, later, lines, textAt, trash } = await openDrive(t)
    const times = [await later()]
    for (const text of ['two', 'three']) times.push(await save(drive, text).then(later))
    const saves = ['saved /draft', 'saved /draft']
    t.alike((await lines('/draft')).slice(0, 2), saves)
    await drive.rename('/draft', '/second').then(later)
    await drive.rename('/second', '/d/final').then(later)
    const expected = ['renamed /d/final', 'renamed /second', ...saves]
    for (const [path, recursive] of [
      ['/d/final', false],
      ['/', false],
      ['/', true],
    ] as const) {
      const all = (await lines(path, 100, recursive)).filter((line) => line !== 'written /draft')
      t.alike(all, [...expected, 'created /draft'], `the log of ${path}`)
    }
    t.alike(await lines('/d/final', 4), expected)
    t.ok(
      (await drive.versions('/d/final')).events.some(({ isPartOfSave }) => isPartOfSave),
      'the API has the steps',
    )
    t.alike([await trash(), (await trash(true)).length > 0], [[], true])
    for (const [i, text] of ['one', 'two', 'three'].entries()) t.is(await textAt('/d/final', times[i]), text)
  })
}

test('another file under a former name is another document', async (t) => {
  const { drive, later, lines, trash } = await openDrive(t)
  await drive.fs.writeFile('/note', 'old')
  const atMs = await later()
  // Another program has written the two files.
  drive.posix.saves.forget()
  await drive.rename('/draft', '/final')
  await drive.fs.writeFile('/draft', 'new')
  await drive.rm('/note').then(later)
  await drive.fs.writeFile('/note', 'new').then(later)
  for (const name of ['draft', 'note']) {
    await drive.rename(`/${name}`, `/d/${name}`)
    t.is(await codeOf(() => drive.restore(`/d/${name}`, { atMs })), 'ENOENT')
  }
  t.alike([(await lines('/')).filter((line) => line.startsWith('saved')), await trash()], [[], ['/note']])
})

test('a backup may have any name, and is in the trash only if it is removed later', async (t) => {
  const { drive, later, lines, trash } = await openDrive(t)
  for (const backup of ['/passing', '/kept']) {
    await later()
    await drive.rename('/draft', backup)
    await drive.fs.writeFile('/draft', backup)
    if (backup === '/kept') await later()
    await drive.rm(backup)
  }
  t.alike([(await lines('/draft')).slice(0, 2), await trash()], [['saved /draft', 'saved /draft'], ['/kept']])
})

test('without recorded facts, every step is shown, and every version can be restored', async (t) => {
  const { drive, later, lines, textAt, trash } = await openDrive(t)
  const atMs = await later()
  await WAYS['a backup name'](drive, 'two').then(later)
  t.is(drive.db.sql.prepare('DELETE FROM history_fact').run().changes, 1)
  t.absent((await drive.versions('/', { recursive: true })).events.some((event) => event.isSave ?? event.isPartOfSave))
  t.ok((await lines('/draft')).includes('renamed /draft.bak'))
  t.alike([await trash(), await textAt('/draft', atMs)], [['/draft.bak'], 'one'])
})

test('the facts of a save expire with its steps', async (t) => {
  const { drive, later } = await openDrive(t)
  const count = (): unknown => drive.db.sql.prepare('SELECT count(*) FROM history_fact').pluck().get()
  await WAYS['a temporary file'](drive, 'two').then(later)
  t.is(count(), 1)
  while (drive.replica.history.dropOldest('request'));
  t.is(count(), 0)
})

test('a file that was moved over a newer one keeps its versions', async (t) => {
  const { drive, later, textAt } = await openDrive(t)
  const atMs = await later()
  await drive.fs.writeFile('/final', 'unrelated')
  await drive.rename('/draft', '/final')
  await drive.fs.writeFile('/final', 'two')
  t.is(await textAt('/final', atMs), 'one')
})

test('a temporary name that two documents share does not connect them', async (t) => {
  const { drive, later, textAt } = await openDrive(t)
  await drive.fs.writeFile('/other', 'unrelated')
  const atMs = await later()
  for (const path of ['/other', '/draft', '/other'])
    await drive.fs.writeFile('/x.tmp', 'new').then(() => drive.rename('/x.tmp', path))
  await drive.rename('/draft', '/final')
  t.is(await textAt('/final', atMs), 'one')
})

test('saves and moves into the trash are recognized before they are final', async (t) => {
  const group = await Group.of(t, ['desk', 'laptop'])
  const [drive] = group.drives
  await drive.setConfig('retention', '30d')
  await group.apart()
  await drive.fs.writeFile('/draft', 'one')
  await group.endEntry(drive)
  const atMs = Date.now() - 1
  for (const [way, save] of Object.entries(WAYS)) await save(drive, way).then(() => group.endEntry(drive))
  await drive.rename('/draft', '/final')
  const { events } = await drive.versions('/final')
  t.is(events.filter(({ isSave }) => isSave).length, Object.keys(WAYS).length)
  await drive.restore('/final', { atMs })
  t.is(await drive.fs.readFile('/final', 'utf8'), 'one')

  for (const name of ['files', 'info']) await drive.mkdir(`/.Trash-0/${name}`, { recursive: true })
  await drive.fs.writeFile('/.Trash-0/info/x.trashinfo', 'Path=elsewhere\n')
  await drive.rename('/final', '/.Trash-0/files/x')
  t.alike(
    (await drive.trash()).entries.map(({ path }) => path.toString()),
    ['/final'],
  )
})
