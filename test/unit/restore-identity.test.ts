/** A restore brings back the file that was, with its links and permissions, and changes nothing else. */
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { MovableClock } from '../helpers/backups.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { random } from '../helpers/tree.js'

const LABEL = Buffer.from('user.label')

async function setUp(t: Assert) {
  const [dir, clock] = [scratchDir(t), new MovableClock()]
  await (await Drive.create(dir, { retention: 'auto' })).close()
  const drive = await Drive.open(dir, { clock })
  t.teardown(() => drive.close(), { force: true })
  const moment = async () => {
    await drive.sync()
    clock.advance(2000)
    return clock.nowMs() - 1000
  }
  const write = async (files: Record<string, string | Buffer>) => {
    for (const [path, content] of Object.entries(files)) await drive.fs.writeFile(path, content)
  }
  return { drive, moment, write, read: (path: string) => drive.fs.readFile(path, 'utf8') }
}

const wal = (text: string) => Buffer.from(`\x37\x7f\x06\x82${text}`, 'latin1')

/** Describes those of the files that exist. `link` is the first of the paths that is the same file. */
async function copyOf(drive: Drive, paths: string[]) {
  const firstPaths = new Map<number, string>()
  const copy: Record<string, object> = {}
  for (const path of paths) {
    const stats = await drive.lstat(path).catch(() => undefined)
    if (!stats) continue
    const { ino, mode, uid, mtimeMs } = stats
    if (!firstPaths.has(ino)) firstPaths.set(ino, path)
    const label = await drive.getXattr(path, LABEL).then(String, () => '')
    copy[path] = { mode, uid, mtimeMs, label, link: firstPaths.get(ino), text: await drive.fs.readFile(path, 'utf8') }
  }
  return copy
}

test('after random changes, a restored folder equals its copy, and other files stay', async (t) => {
  const { drive, moment } = await setUp(t)
  for (let seed = 1; seed <= (IS_LONG ? 500 : 20); seed++) {
    const next = random(seed)
    const pick = <T>(all: readonly T[]): T => all[Math.floor(next() * all.length)]
    const top = `/${seed}/in`
    const inside = ['a', 'b', 'c', 'sub/d'].map((name) => `${top}/${name}`)
    const all = [...inside, `/${seed}/x`, `/${seed}/y`]
    await drive.mkdir(`${top}/sub`, { recursive: true })
    const replace = async (create: (path: string) => Promise<void>) => {
      await create('/new')
      await drive.rename('/new', pick(all))
      await drive.rm('/new', { force: true })
    }
    const changes = [
      () => drive.fs.appendFile(pick(all), String(next())),
      () => drive.rm(pick(all)),
      () => drive.rename(pick(all), pick(all)),
      () => replace((path) => drive.link(pick(all), path)),
      () =>
        replace(async (path) => {
          await drive.fs.writeFile(path, String(next()), { mode: pick([0o600, 0o755]) })
          await drive.chown(path, pick([1, 2]), 0)
          if (next() < 0.5) await drive.setXattr(path, LABEL, Buffer.from(String(next())))
        }),
    ]
    const states = []
    for (let round = 0; round < 4; round++) {
      for (let n = 0; n < 6; n++) await codeOf(pick(changes))
      const atMs = await moment()
      const state =
        next() < 0.2 ? { snapshot: (await drive.createSnapshot(`${seed}-${round}`, { path: top })).name } : { atMs }
      states.push({ state, copy: await copyOf(drive, inside) })
    }
    const { state, copy } = pick(states.slice(0, -1))
    const others = all.filter((path) => !(path in copy))
    const before = { all: await copyOf(drive, all), others: await copyOf(drive, others) }
    const planned = await drive.restore(top, { ...state, dryRun: true })
    t.alike(await copyOf(drive, all), before.all, `seed ${seed}: a dry run changes nothing`)
    const { files } = await drive.restore(top, state)
    t.alike([await copyOf(drive, Object.keys(copy)), await copyOf(drive, others)], [copy, before.others])
    t.alike([planned.paths!.length > 0, (await drive.restore(top, state)).files], [files > 0, 0])
  }
  t.alike((await drive.fsck()).problems, [])
})

test('a deleted hard link is linked again, and a renamed file is copied', async (t) => {
  const { drive, moment, write } = await setUp(t)
  await write({ '/kept': 'one', '/old': 'two' })
  await drive.link('/kept', '/link')
  const atMs = await moment()
  await drive.rm('/link')
  await drive.rename('/old', '/new')
  for (const path of ['/link', '/old']) await drive.restore(path, { atMs })
  t.alike([(await drive.stat('/link')).nlink, (await drive.stat('/old')).nlink], [2, 1])
})

test('a folder that was created again gets its former permissions', async (t) => {
  const { drive, moment } = await setUp(t)
  await drive.mkdir('/private', { mode: 0o700 })
  const atMs = await moment()
  await drive.rename('/private', '/moved')
  await drive.mkdir('/private', { mode: 0o755 })
  await drive.restore('/private', { atMs })
  t.is((await drive.stat('/private')).mode & 0o777, 0o700)
})

test('undeleting with force does not write through a hard link', async (t) => {
  const { drive, write, read } = await setUp(t)
  await write({ '/a': 'a', '/b': 'b' })
  await drive.rm('/a')
  t.alike((await drive.undelete('/a', { dryRun: true })).paths, ['/a'])
  await drive.link('/b', '/a')
  await drive.undelete('/a', { force: true })
  t.alike([await read('/a'), await read('/b')], ['a', 'b'])
})

test('a database gets the journals that it had, and newer ones are renamed', async (t) => {
  const { drive, moment, write, read } = await setUp(t)
  await write({ '/closed': 'old', '/open': 'old', '/open-wal': wal('old log'), '/travel': 'old' })
  const atMs = await moment()
  const hot = Buffer.from('d9d505f920a163d7', 'hex')
  await write({
    '/closed-wal': wal('log'),
    '/closed-journal': hot,
    '/open-wal': wal('new log'),
    '/travel-journal': 'Dear diary',
  })
  await drive.restore('/open', { atMs })
  t.is(await read('/open-wal'), String(wal('old log')))
  const { renamedJournals } = await drive.restore('/', { atMs })
  t.alike(
    renamedJournals!.map(({ from }) => from),
    ['/closed-journal', '/closed-wal'],
  )
  t.alike([await codeOf(() => read('/closed-wal')), await read(renamedJournals![1].to)], ['ENOENT', String(wal('log'))])
  await drive.rm('/open')
  await drive.undelete('/open')
  t.is(await read('/open-wal'), String(wal('old log')), 'the log of a deleted database is its own')
})

test('a database that was moved gets the log that it had under its former name', async (t) => {
  const { drive, moment, write, read } = await setUp(t)
  await write({ '/a': 'old', '/a-wal': wal('log') })
  const atMs = await moment()
  await drive.rm('/a-wal')
  await drive.mkdir('/d')
  await drive.rename('/a', '/b')
  await drive.rename('/b', '/d/c')
  await drive.restore('/d/c', { atMs })
  t.is(await read('/d/c-wal'), String(wal('log')))
})

test('a log that was deleted after its database comes back with it, but never beside a newer one', async (t) => {
  const { drive, moment, write } = await setUp(t)
  const cases = { folder: ['a', 'x.db', 'x.db-wal'], file: ['x.db', 'x.db-wal'], newer: ['a', 'x.db'] }
  for (const [dir, expected] of Object.entries(cases)) {
    const paths = cases.folder.map((name) => `/${dir}/${name}`)
    await drive.mkdir(`/${dir}`)
    for (const path of paths) await write({ [path]: wal(path) })
    await moment()
    for (const path of paths) await drive.rm(path)
    if (dir === 'newer') await write({ '/newer/x.db': 'new' })
    await drive.undelete(dir === 'file' ? '/file/x.db' : `/${dir}`)
    t.alike((await drive.fs.readdir(`/${dir}`)).sort(), expected)
  }
})

test('a file does not replace a folder that is given with a trailing slash', async (t) => {
  const { drive, moment, write } = await setUp(t)
  await drive.mkdir('/docs')
  await write({ '/file': 'x' })
  const options = { atMs: await moment(), to: '/docs/', force: true }
  await drive.rm('/file')
  t.is(await codeOf(() => drive.restore('/file', options)), 'EISDIR')
  t.is(await codeOf(() => drive.undelete('/file', options)), 'EISDIR')
})

test('a restore needs one state, which must have the path', async (t) => {
  const { drive, moment } = await setUp(t)
  await drive.createSnapshot('empty')
  const requests = [{}, { snapshot: 'empty', atMs: await moment() }, { snapshot: 'other' }, { snapshot: 'empty' }]
  const codes = await Promise.all(requests.map((options) => codeOf(() => drive.restore('/file', options))))
  t.alike(codes, ['EINVAL', 'EINVAL', 'ENOENT', 'ENOENT'])
})
