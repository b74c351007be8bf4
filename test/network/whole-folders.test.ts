/** Each device's version of a whole folder stays available (docs/reference/git.md#whole-folders). */
import test, { type Assert } from 'brittle'
import { deepStrictEqual } from 'node:assert'
import { dirname } from 'node:path'
import { conditionsOf } from '../../lib/alerts/conditions.js'
import type { Drive } from '../../lib/drive.js'
import { Group, names } from '../helpers/group.js'
import { Household } from '../helpers/household.js'
import { localPaths } from '../helpers/local-folders.js'
import { IS_LONG } from '../helpers/long.js'
import { longTest } from '../helpers/long-test.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import { driveFiles } from '../helpers/moving.js'
import { errnoOf } from '../helpers/refused.js'
import { settled } from '../helpers/settled.js'
import { first, joined, keepsAll, storing } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

async function prepare(drive: Drive, retention = 'auto'): Promise<void> {
  await drive.setConfig('whole-folders', 'on')
  await drive.setConfig('retention', retention)
  await drive.fs.mkdir('/db/tables', { recursive: true })
  for (const name of ['CURRENT', 'LOCK', 'log', 'tables/0']) await drive.fs.writeFile(`/db/${name}`, '0')
  await drive.sync()
}

const work = (mark: string) => async (drive: Drive) => {
  await drive.fs.writeFile(`/db/tables/${mark}`, mark)
  await drive.fs.writeFile('/db/CURRENT', mark)
  await drive.fs.appendFile('/db/log', mark)
  await drive.fs.rm('/db/tables/0')
  await drive.sync()
}
const version = (mark: string) => ({ CURRENT: mark, LOCK: '0', log: `0${mark}`, [`tables/${mark}`]: mark })

function hasVersions(drives: Drive[]): Promise<unknown> {
  return until('both versions are listed', async () => {
    await settled(drives)
    const lists = await Promise.all(drives.map((drive) => drive.conflicts()))
    return lists.every(([one]) => one?.folder?.versions.length === 2)
  })
}

/** Returns the mark of the version that all drives have at the path. */
async function markAtPath(drives: Drive[], path = '/db'): Promise<string> {
  const found = await Promise.all(drives.map((drive) => driveFiles(drive, path)))
  const mark = found[0].CURRENT
  deepStrictEqual(found, Array(drives.length).fill(version(mark)))
  return mark
}

/** Lets the drives acknowledge each other's changes, and do the work that waits for that. */
async function finalize(group: Group): Promise<void> {
  for (const { replica } of group.drives) replica.acknowledge()
  await group.settled()
  for (const { replica, afterMerge } of group.drives) await replica.finalize().then(() => afterMerge.flush())
  await group.settled()
}

function mixtureHasGone(group: Group): Promise<unknown> {
  return until('the mixture has gone', async () => {
    await finalize(group)
    return !(await names(group.drives[0])).includes('db (mixed)')
  })
}

async function inConflict(t: Assert, { retention = 'auto', devices = ['anna', 'bert'] } = {}) {
  const group = await Group.of(t, devices)
  await prepare(group.drives[0], retention)
  await group.write(work('a'), work('b'))
  await hasVersions(group.drives)
  return { group, a: group.drives[0], b: group.drives[1] }
}

test('there is one conflict, which a third device can resolve', async (t) => {
  const { group, a } = await inConflict(t, { devices: ['anna', 'bert', 'cleo'] })
  const c = group.drives[2]
  const status = await c.status()
  t.is(status.conflicts, 1)
  t.ok('ab'.includes(await markAtPath(group.drives)))
  t.ok(JSON.stringify(status.verdict).includes('1 folder has a second version'))
  t.absent(JSON.stringify(conditionsOf(status, [], Date.now())).includes('/db'), 'alerts name no files')
  t.is(await errnoOf(c.resolveConflict('/db', 'mine')), 'ENOENT')
  t.is(await errnoOf(c.resolveConflict('/', 'mine')), 'ENOENT')
  await mixtureHasGone(group)
  const [{ folder }] = await c.conflicts()
  await c.resolveConflict(folder!.versions.find(({ deviceName }) => deviceName === 'bert')!.path, 'theirs')
  await group.settled()
  t.alike([await driveFiles(a, '/db'), await names(a), await a.conflicts()], [version('b'), ['db'], []])
  await a.undelete('/db (anna)')
  t.alike(await driveFiles(a, '/db (anna)'), version('a'))
})

test('without a history, nothing is deleted', async (t) => {
  const { a } = await inConflict(t, { retention: '0' })
  const file = await a.open(
    `${(await a.conflicts())[0].folder!.versions.find((one) => !one.isThisDevice)!.path.toString()}/log`,
    'r+',
  )
  t.is(await errnoOf(a.resolveConflict('/db', 'mine')), 'EBUSY')
  await file.close()
  await a.resolveConflict('/db', 'mine')
  t.alike([await names(a), await a.conflicts()], [['db', 'db (bert)', 'db (mixed)'], []])
  t.alike([await driveFiles(a, '/db'), await driveFiles(a, '/db (bert)')], [version('a'), version('b')])
})

test('a mixture stays only if it has later work', async (t) => {
  const later: Record<string, (drive: Drive) => Promise<unknown>> = {
    nothing: async () => {},
    'a new file': ({ fs }) => fs.writeFile('/db (mixed)/tables/new', 'later'),
    'a write': ({ fs }) => fs.writeFile('/db (mixed)/tables/a', 'A'),
    'a rename': ({ fs }) => fs.rename('/db (mixed)/tables/a', '/db (mixed)/tables/c'),
  }
  for (const [what, change] of Object.entries(later).slice(0, IS_LONG ? undefined : 2)) {
    const { group, a, b } = await inConflict(t, { retention: '0' })
    await change(b)
    await group.settled()
    const mixture = await driveFiles(a, '/db (mixed)')
    await a.setConfig('retention', 'auto')
    if (what !== 'nothing') await finalize(group)
    const left = (await a.resolveConflict('/db', 'mine')).map(String)
    t.alike(left, what === 'nothing' ? ['/db'] : ['/db', '/db (mixed)'], what)
    if (what !== 'nothing') t.alike(await driveFiles(a, '/db (mixed)'), mixture)
    t.alike([await driveFiles(a, '/db'), await a.conflicts()], [version('a'), []])
  }
})

test('a write that was not flushed when the version was saved is no later work', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  await prepare(a)
  await a.fs.writeFile('/db/log', '0\n')
  await group.apart()
  await a.fs.appendFile('/db/log', 'a\n')
  await group.endEntry(a)
  // The background flush would race with the connection.
  b.files.flushLater = () => true
  const log = await b.open('/db/log', 'a')
  await log.write(0, Buffer.from('b\n'))
  t.is((await b.status()).dirtyBytes, 2)
  await group.connect(a)
  await group.connect(b)
  await until('Bert has saved his version', async () => (await b.conflicts()).length > 0)
  await log.close()
  await hasVersions(group.drives)
  t.alike((await b.resolveConflict('/db', 'mine')).map(String), ['/db'])
  t.is(await b.fs.readFile('/db/log', 'utf8'), '0\nb\n')
})

test('the folder can be kept as it is now, while its program runs', async (t) => {
  const { group, a, b } = await inConflict(t)
  const [other, name] = (await markAtPath([a])) === 'a' ? ['b', 'bert'] : ['a', 'anna']
  await a.fs.writeFile('/db/tables/new', 'later')
  const [files, file] = [await driveFiles(a, '/db'), await a.open('/db/LOCK', 'r+')]
  t.is(await errnoOf(a.resolveConflict('/', 'current')), 'EINVAL')
  t.alike((await a.resolveConflict('/db', 'current')).map(String), ['/db'])
  await file.close()
  await group.settled()
  t.alike([await driveFiles(b, '/db'), await names(b)], [files, ['db']])
  t.absent((await b.conflicts()).some(({ folder }) => folder))
  await a.undelete(`/db (${name})`)
  t.alike(await driveFiles(a, `/db (${name})`), version(other))
})

for (const keep of ['mine', 'current'] as const) {
  longTest(`no reftables with branches leave the list: ${keep}`, async (t) => {
    const group = await Group.of(t, ['anna', 'bert'])
    const [a] = group.drives
    const put = (name: string) => (drive: Drive) => drive.fs.writeFile(`/reftable/${name}`, name)
    await prepare(a)
    await a.fs.mkdir('/reftable').then(() => put('tables.list')(a))
    await group.write(put('a'), put('b'))
    await hasVersions(group.drives)
    await put('later')(a)
    await a.resolveConflict('/reftable', keep)
    const [{ folder }] = await a.conflicts()
    const listed = await Promise.all(folder!.versions.map(async ({ path }) => (await a.fs.readdir(path)).length))
    t.alike([folder!.isMixed, listed.sort()], [false, [2, 3]])
    t.ok((await a.fs.readdir('/reftable')).includes(keep === 'current' ? 'later' : 'a'))
  })
}

for (const retention of IS_LONG ? ['auto', '0'] : ['0']) {
  test(`local folders pass to the chosen version on every device, with the retention ${retention}`, async (t) => {
    const { group, a, b } = await inConflict(t, { retention })
    const makeLocal = async (drive: Drive, path: string) => {
      await drive.fs.mkdir(path)
      await drive.local.make(path)
      await group.settled()
    }
    await makeLocal(a, '/db/tables/of-a')
    await makeLocal(b, '/db/of-b')
    await a.resolveConflict('/db', (await markAtPath([a])) === 'a' ? 'theirs' : 'mine')
    t.alike(await localPaths(a), ['/db/tables/of-a'])
    await until('it has moved', async () => (await group.settled(), await localPaths(b)).join() === '/db/of-b')
    if (retention !== '0') return
    await makeLocal(a, '/db (mixed)/later')
    await a.local.reattach()
    t.alike(await localPaths(a), ['/db (mixed)/later', '/db/tables/of-a'])
  })
}

test('opposite choices on two devices lose neither version', async (t) => {
  const { group, a } = await inConflict(t)
  const keepMine = (drive: Drive) => drive.resolveConflict('/db', 'mine')
  await group.write(keepMine, keepMine)
  await hasVersions(group.drives)
  await markAtPath(group.drives)
  await a.resolveConflict('/db', 'both')
  t.alike([await driveFiles(a, '/db'), await driveFiles(a, '/db (bert)')], [version('a'), version('b')])
})

test('a folder that one device has deleted comes back as the other has it', async (t) => {
  const remove = (drive: Drive) => drive.fs.rm('/db', { recursive: true })
  for (const writes of [
    [work('a'), remove],
    [remove, work('a')],
  ]) {
    const group = await Group.of(t, ['anna', 'bert'])
    await prepare(group.drives[0])
    await group.write(...writes)
    await mixtureHasGone(group)
    t.alike(await names(group.drives[0]), ['db'])
    t.alike([await markAtPath(group.drives), await group.drives[0].conflicts()], ['a', []])
  }
})

test('a device without a version of its own does not let programs into the mixture', async (t) => {
  for (const hasDeleted of [false, true]) {
    const group = await Group.of(t, ['anna', 'bert', 'cleo'])
    const [a, b, c] = group.drives
    await prepare(a)
    await group.apart()
    await work('b')(b)
    await (hasDeleted ? a.fs.rm('/db', { recursive: true }) : work('c')(c))
    // They send their changes, and hear nothing.
    const gates = [b, c].map(({ inbox }) => ({ inbox, gate: inbox.gate.to }))
    for (const { gate } of gates) gate.check = () => () => false
    for (const drive of group.drives) await group.connect(drive)
    const [{ folder }] = await until('it is listed', async () => (await a.conflicts())[0] && a.conflicts())
    t.alike([folder!.isMixed, folder!.missing.toSorted()], [true, hasDeleted ? ['bert'] : ['bert', 'cleo']])
    t.alike([await errnoOf(a.fs.readFile('/db/CURRENT')), await errnoOf(a.fs.readdir('/db'))], ['EBUSY', 'EBUSY'])
    t.is(await errnoOf(a.resolveConflict('/db', 'theirs')), 'EBUSY')
    for (const { inbox, gate } of gates) {
      Reflect.deleteProperty(gate, 'check')
      inbox.kick()
    }
    await until('a version is at the path', async () => (await group.settled(), markAtPath(group.drives)))
  }
})

test('changes in turn, changes elsewhere and a drive without the setting cause no copy', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a] = group.drives
  const put = (path: string) => (drive: Drive) => drive.fs.writeFile(path, path)
  await prepare(a)
  await group.write(work('a'), put('/x'))
  await group.write(put('/y'), put('/db/CURRENT'))
  await a.setConfig('whole-folders', 'off')
  await group.write(put('/db/a'), put('/db/b'))
  t.alike(await names(a), ['db', 'x', 'y'])
})

test('through a mailbox, a choice waits for the version that it needs', async (t) => {
  const [a, b] = (await withMailbox(t)).drives
  await prepare(a)
  await turns(a, b, a)
  await work('a')(a)
  await work('b')(b)
  await turns(a, b)
  t.alike((await until('bert has saved', async () => (await b.conflicts())[0])).folder!.missing, ['anna'])
  for (const keep of ['theirs', 'both'] as const) t.is(await errnoOf(b.resolveConflict('/db', keep)), 'EBUSY')
  await until('both versions are here', async () => {
    await turns(b, a, b)
    const { missing, versions } = (await b.conflicts())[0].folder!
    return missing.length === 0 && versions.length === 2 && versions.every(({ isComplete }) => isComplete)
  })
  await b.resolveConflict('/db', 'theirs')
  t.alike(await driveFiles(b, '/db'), version('a'))
})

test('through a storage device, a version survives a choice that was made without it', async (t) => {
  const a = await first(t)
  await prepare(a.drive)
  const box = await storing(t, await a.drive.key('storage'), [a.address])
  await a.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  const b = await joined(t, a)
  await settled([a.drive, b.drive])
  await b.stop()
  await work('a')(a.drive)
  await keepsAll(box, a)
  await Promise.all([a.stop(), box.stop()])
  await b.start()
  await work('b')(b.drive)
  box.peers = [b.address]
  await box.start()
  await until('the change has arrived', () => b.drive.stat('/db (mixed)/tables/a'))
  t.alike(await driveFiles(b.drive, '/db'), version('b'))
  await b.drive.resolveConflict('/db', 'mine')
  await keepsAll(box, b)
  await b.stop()
  a.peers = [box.address]
  await a.start()
  await until('the choice has arrived', async () => (await a.drive.conflicts())[0].folder!.versions.length === 2)
  t.alike(await driveFiles(a.drive, '/db'), version('b'))
  await a.drive.resolveConflict('/db', 'mine')
  t.alike(await driveFiles(a.drive, '/db'), version('a'))
})

for (const resyncs of [false, true]) {
  test(`a version is as private as another device has made the folder, after a ${resyncs ? 'resync' : 'merge'}`, async (t) => {
    const home = new Household(t)
    const [a, b] = [await home.add('desk'), await home.add('laptop')]
    await prepare(a.drive)
    const id = await home.leave(b)
    if (resyncs) await home.setAside(a, id)
    await work('a')(a.drive)
    await a.drive.fs.chmod('/db', 0o750)
    await a.drive.fs.chmod('/db/LOCK', 0o600)
    await a.drive.gc(undefined, { keepHistory: false })
    await a.stop()
    await b.start()
    await work('b')(b.drive)
    await b.stop()
    await a.start()
    await home.comeBack(b, { resyncs })
    await hasVersions([a.drive, b.drive])
    await a.drive.resolveConflict('/db', 'theirs')
    t.alike(await driveFiles(a.drive, '/db'), version('b'))
    const modes = ['', 'LOCK', 'log'].map(async (name) => (await a.drive.stat(`/db/${name}`)).mode & 0o777)
    t.alike(await Promise.all(modes), [0o750, 0o600, 0o644])
  })
}

test('a resync puts the returning version beside the folder', async (t) => {
  const home = new Household(t)
  const [a, b] = [await home.add('desk'), await home.add('laptop')]
  const others = ['/deleted/db', '/replaced/db']
  await prepare(a.drive)
  for (const path of others)
    await a.drive.fs.mkdir(path, { recursive: true }).then(() => a.drive.fs.writeFile(`${path}/Local State`, '0'))
  await settled([a.drive, b.drive])
  await home.setAside(a, await home.leave(b))
  for (const path of others) await a.drive.fs.writeFile(`${path}/a`, 'a')
  await work('a')(a.drive)
  await a.drive.gc(undefined, { keepHistory: false })
  await a.stop()
  await b.start()
  for (const path of ['/deleted', '/replaced']) await b.drive.fs.rm(path, { recursive: true })
  await b.drive.fs.mkdir(others[1], { recursive: true })
  await b.drive.fs.writeFile(`${others[1]}/Local State`, 'b')
  await work('b')(b.drive)
  await b.stop()
  await a.start()
  await home.comeBack(b, { resyncs: true })
  await hasVersions([a.drive, b.drive])
  t.alike(await driveFiles(a.drive, '/db'), version('a'))
  for (const path of others) t.alike(await driveFiles(a.drive, path), { 'Local State': '0', a: 'a' })
  await a.drive.resolveConflict(others[1], 'theirs')
  t.alike(await driveFiles(a.drive, others[1]), { 'Local State': 'b' })
  await a.drive.resolveConflict('/db', 'theirs')
  t.alike(await driveFiles(a.drive, '/db'), version('b'))
})

test('a resync keeps moved and replaced folders apart, and the git objects that either side has pruned', async (t) => {
  const home = new Household(t)
  const [a, b] = [await home.add('desk'), await home.add('laptop')]
  const object = `objects/ab/${'c'.repeat(38)}`
  const write = async ({ fs }: Drive, path: string, text: string) => {
    await fs.mkdir(dirname(path), { recursive: true })
    await fs.writeFile(path, text)
  }
  /** One device commits in a repository, and the other prunes it. */
  const useGit = async (drive: Drive, committed: string, pruned: string) => {
    await write(drive, `${committed}/refs/heads/new`, '1')
    await drive.fs.rm(dirname(`${pruned}/${object}`), { recursive: true })
  }
  await prepare(a.drive)
  await a.drive.setConfig('git', 'on')
  for (const path of ['/db/tables/1', '/plain/file', '/whole/Local State', '/inbox/photo', '/secret'])
    await write(a.drive, path, '1')
  for (const repository of ['/a', '/b'])
    for (const name of ['HEAD', 'refs/heads/main', object]) await write(a.drive, `${repository}/${name}`, repository)
  await settled([a.drive, b.drive])
  await home.setAside(a, await home.leave(b))
  for (const path of ['/db/CURRENT', '/whole/Local State']) await write(a.drive, path, 'a')
  await a.drive.fs.rm('/inbox', { recursive: true })
  await write(a.drive, '/secret', 'a').then(() => a.drive.chmod('/secret', 0o600))
  await useGit(a.drive, '/a', '/b')
  await a.drive.gc(undefined, { keepHistory: false })
  await a.stop()
  await b.start()
  await b.drive.fs.rename('/db/tables', '/tables')
  await write(b.drive, '/tables/0', 'b')
  await b.drive.fs.mkdir('/private', 0o700)
  await b.drive.fs.rename('/db', '/private/db')
  for (const path of ['/plain/file', '/whole/Local State']) {
    await b.drive.fs.rename(dirname(path), `${dirname(path)}.bak`)
    await write(b.drive, path, 'b')
  }
  await b.drive.fs.rename('/inbox/photo', '/photo')
  await write(b.drive, '/secret', 'b')
  await useGit(b.drive, '/b', '/a')
  await b.stop()
  await a.start()
  await home.comeBack(b, { resyncs: true })
  await hasVersions([a.drive, b.drive])
  t.alike(await driveFiles(a.drive, '/private/db/tables'), { 0: '0', 1: '1' })
  const ours = (await names(a.drive)).find((name) => name.startsWith('whole ('))!
  for (const [path, text] of Object.entries({ plain: 'b', 'plain.bak': '1', whole: 'a', [ours]: 'b' }))
    t.alike(Object.values(await driveFiles(a.drive, `/${path}`)), [text], path)
  t.is(await a.drive.fs.readFile('/photo', 'utf8'), '1', 'a move wins against a removal')
  const copy = (await names(a.drive)).find((name) => name.startsWith('secret ('))
  t.is((await a.drive.stat(`/${copy}`)).mode & 0o777, 0o600)
  t.alike(await driveFiles(a.drive, '/tables'), { 0: 'b', 1: '1' })
  for (const repository of ['/a', '/b']) t.is(await a.drive.fs.readFile(`${repository}/${object}`, 'utf8'), repository)
})

test('opposite choices lose nothing in a resync', async (t) => {
  const home = new Household(t)
  const [a, b] = [await home.add('desk'), await home.add('laptop')]
  const copy = (path: string, mark: string) => `${path} (conflict, ${mark}, 2026-01-01)`
  const choose = async ({ fs }: Drive, chosen: string, other: string) => {
    for (const path of ['/folder', '/file']) {
      await fs.rename(copy(path, chosen), path)
      await fs.rm(copy(path, other), { recursive: true })
    }
    await fs.rename(copy(`/${chosen}`, 'c'), `/${chosen}`)
    await fs.rm(copy(`/${other}`, 'c'))
  }
  await prepare(a.drive)
  for (const mark of ['a', 'b']) {
    await a.drive.fs.mkdir(copy('/folder', mark))
    await a.drive.fs.writeFile(`${copy('/folder', mark)}/Local State`, `folder ${mark}`)
    await a.drive.fs.writeFile(copy('/file', mark), `file ${mark}`)
    await a.drive.fs.writeFile(`/${mark}`, `plain ${mark}`)
    await a.drive.fs.writeFile(copy(`/${mark}`, 'c'), `copy ${mark}`)
  }
  await settled([a.drive, b.drive])
  await home.setAside(a, await home.leave(b))
  await choose(a.drive, 'a', 'b')
  await a.stop()
  await b.start()
  await choose(b.drive, 'b', 'a')
  await b.stop()
  await a.start()
  await home.comeBack(b, { resyncs: true })
  await settled([a.drive, b.drive])
  const texts = Object.values(await driveFiles(a.drive)).filter((text) => text !== '0')
  t.alike(
    texts.sort(),
    ['copy', 'file', 'folder', 'plain'].flatMap((kind) => [`${kind} a`, `${kind} b`]),
  )
})

test('a restore gives exactly the former version', async (t) => {
  const { drive: a } = await first(t)
  await prepare(a)
  const before = await driveFiles(a, '/db')
  await a.createSnapshot('one')
  await work('a')(a)
  await a.restore('/db', { snapshot: 'one' })
  t.alike([await driveFiles(a, '/db'), await driveFiles(a, '/db (before restore)')], [before, { 'tables/a': 'a' }])
  await a.fs.rm('/db', { recursive: true })
  await a.fs.mkdir('/db')
  for (const name of ['CURRENT', 'LOCK']) await a.fs.writeFile(`/db/${name}`, 'new')
  t.is(await errnoOf(a.undelete('/db')), 'EEXIST', 'the trash adds nothing to a new version')
})

test('a folder that one device has renamed or made anew still has both versions', async (t) => {
  const recreate = (b: Drive) =>
    b.fs
      .rm('/db', { recursive: true })
      .then(() => prepare(b))
      .then(() => work('b')(b))
  const rename = (b: Drive) => work('b')(b).then(() => b.rename('/db', '/new'))
  for (const [path, change] of Object.entries({ '/db': recreate, '/new': rename })) {
    const group = await Group.of(t, ['anna', 'bert'])
    const [a] = group.drives
    await prepare(a)
    await group.write(work('a'), change)
    await hasVersions(group.drives)
    await markAtPath(group.drives, path)
    await a.resolveConflict(path, 'both')
    t.alike([await driveFiles(a, path), await driveFiles(a, `${path} (bert)`)], [version('a'), version('b')])
  }
})
