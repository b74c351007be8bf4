/** Recent changes and their undo, on drives in this process whose clock the test controls. */
import test from 'brittle'
import type { RecentChange, UndoReport } from '../../lib/api/recent-changes.js'
import type { Drive } from '../../lib/drive.js'
import { turnKnobs } from '../../lib/knobs.js'
import { create, openDrive, stateOf } from '../helpers/changing.js'
import { Group } from '../helpers/group.js'
import { orderedDrives } from '../helpers/quorum.js'
import { errnoOf } from '../helpers/refused.js'
import { get, put, Saver, WAYS } from '../helpers/saving.js'
import { until } from '../helpers/until.js'

const itemsOf = ({ items }: RecentChange): string[] =>
  items.map(({ what, path, from }) => `${what} ${from ? `${from.toString()} to ` : ''}${path.toString()}`).sort()
const linesOf = async (drive: Drive, path = '/'): Promise<string[]> =>
  (await drive.recentChanges(path)).changes.map((change) => itemsOf(change).join(', '))
const keptOf = ({ keptItems }: UndoReport): string[] => keptItems.map(({ path, why }) => `${path.toString()} ${why}`)
const numbered = (dir: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${dir}/${i}`)
const REPOSITORY = ['/r/.git/HEAD', '/r/.git/objects/1', '/r/.git/refs/main', '/r/code']

test('a save is one line, whichever way a program makes it, and saves are undone one after the other', async (t) => {
  const { drive, change } = await openDrive(t)
  for (const [way, steps] of Object.entries(WAYS)) {
    const [dir, saves] = [`/${way}`, new Array<{ id: string; before: string }>()]
    await change(() => create(drive, [`${dir}/f`]))
    for (const text of ['first\n', 'second\n']) {
      const before = await get(drive, `${dir}/f`)
      // A link cannot replace the former backup.
      if (way.startsWith('link a backup')) await change(() => drive.rm(`${dir}/f~`, { force: true }))
      const saved = await change(async () => {
        for (const step of steps) await step(new Saver(drive, dir, text))
      })
      t.alike(itemsOf(saved), [`changed ${dir}/f`], way)
      saves.unshift({ id: saved.id!, before })
    }
    t.is((await linesOf(drive))[1], `changed ${dir}/f`, 'a later save does not change the line')
    for (const { id, before } of saves) {
      t.alike(await drive.undoChange(id), { undone: 1, kept: 0, keptItems: [] })
      t.is(await get(drive, `${dir}/f`), before)
    }
  }
})

test('a bulk change is one line, and its undo brings back the former state', async (t) => {
  const { drive, change } = await openDrive(t, ['/a/1', '/a/2', '/a/sub/3', '/b/4', '/log', '/log.1'])
  await change(() => drive.symlink('1', '/a/link').then(() => drive.link('/a/1', '/a/twin')))
  const remove = (path: string): Promise<void> => drive.rm(path, { recursive: true })
  const cases: [string[], ...(() => Promise<unknown>)[]][] = [
    [['added /new'], () => create(drive, [...numbered('/new/deep', 30), '/new/x~'])],
    [['deleted /a'], () => remove('/a')],
    [['moved /a to /b/c'], () => drive.rename('/a', '/b/c')],
    [['deleted /a/2', 'moved /b/4 to /a/2'], () => drive.rename('/b/4', '/a/2')],
    [['moved /b/4 to /5'], () => put(drive, '/b/4', 'edited'), () => drive.rename('/b/4', '/5')],
    [['deleted /b', 'moved /b/4 to /4'], () => drive.rename('/b/4', '/4'), () => remove('/b')],
    [['added /c', 'moved /a to /c/a'], () => drive.mkdir('/c'), () => drive.rename('/a', '/c/a')],
    [['deleted /a'], () => drive.rename('/a', '/z'), () => put(drive, '/z/2', 'edited'), () => remove('/z')],
    [['added /a', 'deleted /a'], () => remove('/a'), () => create(drive, ['/a/2', '/a/sub/new'])],
    [['added /b/hard'], () => drive.link('/b/4', '/b/hard')],
    [
      ['deleted /a'],
      () => create(drive, ['/.Trash-1000/files/', '/.Trash-1000/info/a.trashinfo']),
      () => drive.rename('/a', '/.Trash-1000/files/a'),
    ],
  ]
  const before = await stateOf(drive)
  for (const [items, ...steps] of cases) {
    const made = await change(async () => {
      for (const step of steps) await step()
    })
    t.alike(itemsOf(made), items)
    t.alike(keptOf(await drive.undoChange(made.id!)), [])
    t.alike(await stateOf(drive), before)
  }
  t.is((await drive.stat('/a/1')).nlink, 2)
})

test('an identical file stands for a deleted one only if the undo leaves it there', async (t) => {
  const { drive, change } = await openDrive(t, ['/a/1', '/a/2', '/b/'])
  await change(() => put(drive, '/b/1', '/a/1'))
  const before = await stateOf(drive)
  const { id } = await change(() => drive.rm('/a', { recursive: true }).then(() => drive.rename('/b', '/a')))
  t.alike(keptOf(await drive.undoChange(id!)), [])
  t.alike(await stateOf(drive), before)
  for (const work of [
    () => drive.rm('/a', { recursive: true }),
    () => drive.rename('/a/2', '/a/3').then(() => put(drive, '/a/2', '/a/2')),
  ]) {
    const { id } = await change(work)
    await drive.undoChange(id!)
    t.alike(await drive.undoChange(id!), { undone: 0, kept: 0, keptItems: [] }, 'a second undo changes nothing')
    t.alike(await stateOf(drive), before)
  }
})

test('an undo leaves later work alone, and names it', async (t) => {
  const { drive, change } = await openDrive(t, ['/edited', '/deleted', '/moved', '/open'])
  const made = await change(async () => {
    await create(drive, ['/new/untouched', '/new/rewritten', '/new/renamed', '/filled/'])
    for (const path of ['/edited', '/open']) await put(drive, path, 'first')
    await drive.rm('/deleted')
    await drive.rename('/moved', '/away')
  })
  await change(async () => {
    for (const path of ['/edited', '/deleted', '/moved', '/new/rewritten', '/filled/x']) await put(drive, path, 'later')
    await drive.rename('/new/renamed', '/elsewhere')
  })
  const { '/new/untouched': removed, ...expected } = await stateOf(drive)
  const open = await drive.open('/open', 'r+')
  const report = await drive.undoChange(made.id!)
  await open.close()
  t.ok(removed)
  t.alike(await stateOf(drive), expected)
  t.alike(keptOf(report).sort(), [
    '/away blocked',
    '/deleted blocked',
    '/edited changed',
    '/filled changed',
    '/new/renamed changed',
    '/new/rewritten changed',
    '/open changed',
  ])
  t.alike([report.undone, report.kept], [1, 7])
})

test('a write that the history has combined with a listed change is later work too', async (t) => {
  const { drive } = await openDrive(t, ['/old'])
  for (const path of ['/old', '/new']) await put(drive, path, 'listed')
  await drive.sync()
  const [{ id }] = (await drive.recentChanges('/')).changes
  for (const path of ['/old', '/new']) await put(drive, path, 'later')
  t.is((await drive.undoChange(id!)).kept, 2)
  t.alike(await stateOf(drive), { '/old': 'later', '/new': 'later' })
})

test('a repository or a database is never undone in part', async (t) => {
  const { drive, change } = await openDrive(t, ['/notes.db'])
  const cloned = await change(() => create(drive, REPOSITORY))
  const commit = await change(() =>
    create(drive, ['/r/.git/objects/2']).then(() => put(drive, '/r/.git/refs/main', '2')),
  )
  t.alike([itemsOf(commit), commit.id], [['changed /r/.git'], null])
  const { '/r/code': removed, ...expected } = await stateOf(drive)
  t.alike(keptOf(await drive.undoChange(cloned.id!)), ['/r/.git managed'])
  t.alike([await stateOf(drive), removed], [expected, '/r/code'])

  const deleted = await change(() => drive.rm('/r', { recursive: true }))
  t.is((await drive.undoChange(deleted.id!)).kept, 0)
  t.alike(await stateOf(drive), expected, 'a deleted one comes back whole')
  const unused = await change(() =>
    create(
      drive,
      REPOSITORY.map((path) => `/other${path}`),
    ),
  )
  t.is((await drive.undoChange(unused.id!)).kept, 0)
  t.alike(await stateOf(drive), expected, 'an unused one is removed whole')

  const written = await change(() => put(drive, '/notes.db', 'SQLite format 3\0 after a checkpoint'))
  await change(() => put(drive, '/notes.db-wal', Buffer.from('377f0682'.padEnd(128, '0'), 'hex')))
  t.alike(keptOf(await drive.undoChange(written.id!)), ['/notes.db managed'])
  const before = await stateOf(drive)
  const dropped = await change(() => drive.rm('/notes.db').then(() => drive.rm('/notes.db-wal')))
  await drive.undoChange(dropped.id!)
  t.alike(await stateOf(drive), before, 'a database comes back with its journal')
})

test('a growing log ties no changes together, and temporary files and snapshots make no lines', async (t) => {
  const { drive, change, wait } = await openDrive(t, ['/log'])
  for (let second = 0; second < 20; second++, wait(1000)) {
    await put(drive, '/log', 'line\n', 'a')
    if (second % 10 === 5) await put(drive, `/note${second}`, 'text')
    await drive.sync()
  }
  await change(() => put(drive, '/.log.swp', 'vim'))
  await change(() => drive.createSnapshot('one'))
  const lines = await linesOf(drive)
  t.alike(
    lines,
    ['changed /log', 'added /note15, changed /log', 'added /note5, changed /log', 'added /log'].slice(-lines.length),
  )
  t.ok(lines.length >= 3)
})

test('a change that is too large to count is still one line, and is undone entirely', async (t) => {
  const small: Record<string, number> = { 'runs.FOLLOWED_FILES': 5, 'runs.SAMPLED_FILES': 5, 'read-ops.PAGE_ROWS': 8 }
  t.teardown(turnKnobs(({ name, real }) => small[name] ?? real))
  const { drive, change } = await openDrive(t, ['/small/file'])
  const before = await stateOf(drive)
  const large = await change(() => create(drive, [...numbered('/large/a', 40), ...numbered('/large/b', 40)]))
  t.alike([itemsOf(large), large.isPartial], [['added /large'], true])
  t.alike(await linesOf(drive), ['added /large', 'added /small'])
  t.alike(await linesOf(drive, '/small'), ['added /small/file'])
  t.is((await linesOf(drive, '/large/b')).length, 1)
  const { changes, hasMore } = await drive.recentChanges('/', { limit: 1 })
  t.alike([changes.length, hasMore], [1, true])
  t.is((await drive.undoChange(large.id!)).undone, 83)
  t.alike(await stateOf(drive), before)
  t.alike(await drive.undoChange(large.id!), { undone: 0, kept: 0, keptItems: [] }, 'it can be repeated')
})

test('the listing of a folder names only what is in that folder now', async (t) => {
  const { drive, change } = await openDrive(t, ['/in/kept', '/in/secret1', '/in/secret2/secret3', '/secret4/secret5'])
  await change(() => create(drive, ['/secret6/secret7', '/secret6/public']))
  await change(() => drive.rm('/secret6/secret7'))
  await change(() => drive.rename('/secret6', '/in/arrived'))
  await change(() => drive.rename('/in/secret1', '/secret4/left'))
  await change(() => drive.rm('/in/secret2/secret3'))
  await change(() => drive.rm('/in/secret2', { recursive: true }))
  await change(() => put(drive, '/in/secret8', 'text'))
  await change(() => drive.rename('/in/secret8', '/in/renamed'))
  await change(() => put(drive, '/secret4/secret5', 'outside'))
  const { changes } = await drive.recentChanges('/in')
  const shown = changes.flatMap((one) => [one.folder.toString(), ...itemsOf(one)])
  t.absent(/secret|left/.test(shown.join()), shown.join())
  t.alike(itemsOf(changes[0]), ['moved /in/renamed'])
  t.ok(shown.includes('added /in/arrived'))
  t.is(changes[2].counts.deleted, 1)
  t.ok(changes.every(({ id, device }) => id === null && device === null))
})

test('bad requests are refused', async (t) => {
  const { drive, change } = await openDrive(t, ['/file'])
  const { id } = await change(() => drive.rm('/file').then(() => create(drive, ['/other'])))
  t.is(await errnoOf(drive.recentChanges('/none')), 'ENOENT')
  t.is(await errnoOf(drive.recentChanges('/other')), 'ENOTDIR')
  t.is(await errnoOf(drive.recentChanges('/', { limit: 1001 })), 'EINVAL')
  for (const bad of ['', '1-2', '3-2-4', '1-2-99999999999', 'a-b-c'])
    t.is(await errnoOf(drive.undoChange(bad)), 'EINVAL')
  t.is(await errnoOf(drive.undoChange(id!, { signal: AbortSignal.abort() })), 'EINTR')
  await drive.gc(undefined, { purgeHistory: true })
  t.is(await errnoOf(drive.undoChange(id!)), 'ENOENT')
  await drive.setConfig('retention', '0')
  t.alike(await drive.recentChanges('/'), { fromMs: null, changes: [], hasMore: false })
})

test('each device has its own lines, also while they are not final, and an undo spares the work of others', async (t) => {
  const group = await Group.of(t, ['anna', 'bert', 'cleo'], ['cleo'])
  const [anna, bert, cleo] = group.drives
  await anna.setConfig('retention', '30d')
  await group.settled()
  await group.apart()
  await create(anna, ['/a/1', '/a/2'])
  await create(bert, ['/b/1'])
  await anna.sync()
  t.alike(await linesOf(anna), ['added /a'])
  t.alike(await linesOf(anna, '/a'), ['added /a/1, added /a/2'])
  t.ok(anna.engine.unsettled(0), 'the change is not final')
  await group.together()
  await put(bert, '/a/2', 'by bert')
  await group.settled()
  const { changes } = await anna.recentChanges('/')
  const own = changes.find(({ isThisDevice }) => isThisDevice)!
  t.alike([own.deviceName, itemsOf(own)], ['anna', ['added /a']])
  t.ok(changes.some((one) => one.deviceName === 'bert' && itemsOf(one).includes('added /b')))
  t.is(await errnoOf(cleo.undoChange(own.id!)), 'EROFS')
  t.alike(keptOf(await anna.undoChange(own.id!)), ['/a/2 changed'])
  await group.settled()
  t.alike(await stateOf(bert), { '/a': 'folder', '/a/2': 'by bert', '/b': 'folder', '/b/1': '/b/1' })
})

test('undoing the resolution of a conflict brings back the discarded version', async (t) => {
  const group = await Group.of(t, ['anna', 'bert', 'cleo'])
  const [anna, bert, cleo] = group.drives
  await anna.setConfig('retention', '30d')
  await create(anna, ['/plan'])
  await group.settled()
  await group.apart()
  await put(anna, '/plan', 'by anna')
  await put(bert, '/plan', 'by bert')
  await group.together()
  await group.settled()
  const before = await stateOf(cleo)
  await cleo.resolveConflict('/plan', 'theirs')
  t.is(Object.keys(await stateOf(cleo)).length, 1)
  const { changes } = await cleo.recentChanges('/')
  t.is((await cleo.undoChange(changes.find(({ isThisDevice }) => isThisDevice)!.id!)).kept, 0)
  t.alike(await stateOf(cleo), before)
})

test('with strong order, one device undoes the change of another', async (t) => {
  const [anna, bert] = await orderedDrives(t, 2)
  await anna.setConfig('retention', '30d')
  await create(anna, ['/d/1', '/d/2', '/d/3'])
  await anna.sync()
  const before = await stateOf(anna)
  await until('bert has the files', async () => (await bert.stat('/d/3').catch(() => undefined))?.size === 4)
  await bert.rm('/d/1')
  await bert.rename('/d/2', '/2')
  await bert.fs.truncate('/d/3')
  await bert.sync()
  await until('anna has the changes', async () => (await anna.stat('/d/3')).size === 0)
  for (const { id, isThisDevice } of (await anna.recentChanges('/')).changes)
    if (!isThisDevice) t.is((await anna.undoChange(id!)).kept, 0)
  t.alike(await stateOf(anna), before)
})
