/** Draining, setting aside and returning keep the last copy of a file, or stop and name the file. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import type { Drive } from '../../lib/drive.js'
import type { DfsError } from '../../lib/errors.js'
import { GRACE_MS } from '../../lib/limits.js'
import { Household } from '../helpers/household.js'
import { IS_LONG } from '../helpers/long.js'
import { dfs } from '../helpers/mount.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { read, write, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const CACHE_BYTES = 64 << 20
const PHOTO = randomBytes(300_000)

const scenarios = new Map<string, (t: Assert) => Promise<void>>()
const scenario = (name: string, run: (t: Assert) => Promise<void>): void => {
  scenarios.set(name, run)
}

const undated = (name: string): string => name.replace(/, \d.*\)/, ')')
const idOf = async ({ drive }: Device): Promise<string> => (await drive.status()).device

async function refusal(work: Promise<unknown>): Promise<[code: string, paths: string] | undefined> {
  const pathsIn = (message: string): string => /\((\/.*?)\)/.exec(message)?.[1] ?? message
  return work.then(
    () => undefined,
    ({ code, message }: DfsError) => [code, pathsIn(message)],
  )
}

async function namesIn(drive: Drive): Promise<string[]> {
  const names: string[] = []
  for await (const { name } of drive.opendir('/')) names.push(name.toString())
  return names.sort()
}

async function append(drive: Drive, path: string, text: string): Promise<void> {
  const file = await drive.open(path, 'a')
  await file.write(0, Buffer.from(text))
  await file.close()
}

async function copy(drive: Drive, from: string, to: string): Promise<void> {
  const file = await drive.createUnnamed(to)
  try {
    await file.cloneFrom(from, 0, 0, (await drive.stat(from)).size)
    await file.place('create')
  } finally {
    await file.close()
  }
}

/** A desktop that holds /photo, and a laptop with a cache that has only the file's metadata. */
async function deskAndLaptop(t: Assert, replication?: string): Promise<{ home: Household; desk: Device; lap: Device }> {
  const home = new Household(t)
  const desk = await home.add('desk')
  if (replication) await desk.drive.setConfig('replication', replication)
  const lap = await home.add('lap', CACHE_BYTES)
  await until('the desktop knows of the cache', () => desk.drive.reports.of(lap.drive.device.publicKey.toString('hex')))
  await write(desk.drive, '/photo', PHOTO)
  await desk.drive.waitPlaced()
  await until('the laptop knows the file', async () => (await lap.drive.stat('/photo')).size === PHOTO.length)
  t.is((await lap.drive.locality('/photo')).bytesHere, 0, 'the laptop has no copy')
  return { home, desk, lap }
}

// Without a factor, the command line's scenario below covers the same steps more cheaply.
for (const replication of IS_LONG ? [undefined, '2'] : ['2']) {
  const drive = replication ? 'with a replication factor' : 'without a replication factor'

  scenario(`${drive}, every step of retiring the only holder stops and names the file`, async (t) => {
    const { home, desk, lap } = await deskAndLaptop(t, replication)
    const id = await idOf(desk)
    t.alike(await refusal(desk.drive.setDevice(id, { isDrained: true })), ['LAST_COPY', '/photo'], 'drain')
    await desk.drive.setDevice(id, { isDrained: true, isForced: true })
    t.alike(await refusal(desk.drive.waitPlaced()), ['LAST_COPY', '/photo'], 'waiting on the device that leaves')
    await until('the laptop knows of it', () => lap.drive.fleet.devices().some((d) => d.isLeaving))
    t.alike(await refusal(lap.drive.waitPlaced()), ['LAST_COPY', '/photo'], 'waiting on the other one')
    t.absent((await lap.drive.status()).lost, 'it is not lost while the desktop is connected')
    await home.leave(desk)
    t.alike(await refusal(home.setAside(lap, id)), ['LAST_COPY', '/photo'], 'setting aside')
    t.absent((await lap.drive.devices()).find((d) => d.device === id)!.isAway)
  })

  scenario(`${drive}, the procedure of the manual keeps everything once another device can take it`, async (t) => {
    const { home, desk, lap } = await deskAndLaptop(t, replication)
    const box = await home.add('box')
    await until('the desktop knows the box', () => desk.drive.members.get(box.drive.device.publicKey))
    await desk.drive.setDevice(await idOf(desk), { isDrained: true })
    await write(desk.drive, '/last', Buffer.from('words'))
    await desk.drive.waitPlaced()
    await home.setAside(lap, await home.leave(desk))
    t.alike([await read(box.drive, '/photo'), String(await read(box.drive, '/last'))], [PHOTO, 'words'])
    await lap.drive.waitPlaced()
  })

  scenario(`${drive}, the status names what a lost device took along, and waiting ends`, async (t) => {
    const { home, desk, lap } = await deskAndLaptop(t, replication)
    const id = await home.leave(desk)
    const box = await home.add('box')
    t.absent((await box.drive.status()).lost, 'a device that is only away may still have it')
    await home.setAside(lap, id, { isForced: true })
    await write(lap.drive, '/new', randomBytes(100_000))
    t.alike(await refusal(lap.drive.waitPlaced()), ['CONTENT_LOST', '/photo'])
    t.is((await box.drive.locality('/new')).bytesHere, 100_000, 'it has waited for everything else')
    t.alike(await refusal(box.drive.waitPlaced()), ['CONTENT_LOST', '/photo'])
    for (const { drive: one } of [lap, box]) {
      t.alike(await until('it is named', async () => (await one.status()).lost), { files: 1, paths: ['/photo'] })
    }
    await home.comeBack(desk, { resyncs: true })
    await until('the returning device brings it', async () => (await read(box.drive, '/photo')).equals(PHOTO))
    await until('it is no longer listed', async () => !(await box.drive.status()).lost)
  })
}

scenario('waiting ends well once a lost file is deleted, although history still refers to it', async (t) => {
  const { home, desk, lap } = await deskAndLaptop(t)
  await lap.drive.setConfig('retention', '30d')
  await write(desk.drive, '/.dfs-copy-0123456789abcdef', randomBytes(100_000))
  await home.setAside(lap, await home.leave(desk), { isForced: true })
  const box = await home.add('box')
  t.alike(await refusal(box.drive.waitPlaced()), ['CONTENT_LOST', '/photo'])
  t.alike(await box.drive.fs.readdir('/'), ['photo'], 'an unfinished upload goes by itself')
  await box.drive.rm('/photo')
  await box.drive.waitPlaced()
  await until('it is no longer listed', async () => !(await box.drive.status()).lost)
})

scenario('the commands name the file, and --force overrides them', async (t) => {
  const { home, desk, lap } = await deskAndLaptop(t)
  const id = await home.leave(desk)
  await home.leave(lap)
  const run = async (...args: string[]): Promise<[code: number | null, isNamed: boolean]> => {
    const { code, stdout, stderr } = await dfs(['--store', lap.dir, ...args])
    return [code, `${stdout}${stderr}`.includes('/photo')]
  }
  t.alike(await run('devices', 'drain', id), [1, true])
  const BUSY = 4
  await until('the desktop is silent', async () => (await run('devices', 'aside', id))[0] !== BUSY)
  t.alike(await run('devices', 'aside', id), [1, true])
  t.alike(await run('devices', 'aside', id, '--force'), [0, false])
  t.alike(await run('status'), [0, true])
  t.alike(await run('sync', '--wait'), [5, true])
  t.alike(await run('sync', '--wait', '--force'), [0, true])
})

scenario('a copy in a cache is enough to set the other holder aside', async (t) => {
  const { home, desk, lap } = await deskAndLaptop(t)
  const tablet = await home.add('tablet', CACHE_BYTES)
  await tablet.drive.pin('/photo')
  await until('it is on the tablet', async () => (await tablet.drive.locality('/photo')).bytesElsewhere === 0)
  await home.setAside(lap, await home.leave(desk))
  t.alike(await read(lap.drive, '/photo'), PHOTO)
})

scenario('waiting for copies includes a device that has just returned', async (t) => {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  await desk.drive.setConfig('replication', '2')
  await desk.drive.waitPlaced()
  await home.setAside(desk, await home.leave(lap), { isForced: true })
  const isLost = () => desk.drive.placement.fleet.devices().some((device) => device.isLost)
  await until('the laptop counts as lost', isLost)
  await home.comeBack(lap, { resyncs: true })
  await write(desk.drive, '/photo', PHOTO)
  t.ok(isLost(), 'it still does')
  await desk.drive.waitPlaced()
  t.is((await lap.drive.locality('/photo')).bytesElsewhere, 0)
})

scenario('a laptop that was set aside returns: what it accepted while away can be read', async (t) => {
  const { home, desk, lap } = await deskAndLaptop(t)
  await write(desk.drive, '/diary', Buffer.from('a day\n'.repeat(50_000)))
  await write(desk.drive, '/letter', Buffer.from('dear'))
  await write(desk.drive, '/a.db', Buffer.from('database'))
  await write(desk.drive, '/both', Buffer.from('base'))
  await until('the laptop has the small files', async () => String(await read(lap.drive, '/both')) === 'base')
  await read(lap.drive, '/a.db')
  await lap.drive.pin('/letter')
  await until('the letter is kept', async () => (await lap.drive.locality('/letter')).bytesElsewhere === 0)
  await copy(lap.drive, '/photo', '/copied at home')
  await lap.drive.waitPlaced()
  await home.leave(desk)
  t.is(await codeOf(() => copy(lap.drive, '/photo', '/copied away')), 'EXDEV', 'content out of reach is not copied')
  await append(lap.drive, '/diary', 'on the ship\n')
  await lap.drive.sync()
  await append(lap.drive, '/diary', 'in the port\n')
  await lap.drive.link('/letter', '/letter to keep')
  await write(lap.drive, '/a.db-wal', Buffer.from('log of the laptop'))
  await write(lap.drive, '/both', Buffer.from('of the laptop'))
  const id = await home.leave(lap)

  await home.comeBack(desk)
  await write(desk.drive, '/a.db', Buffer.from('changed'))
  await home.setAside(desk, id)
  for (const path of ['/diary', '/letter']) await desk.drive.rm(path)
  await write(desk.drive, '/both', Buffer.from('of the desktop'))
  await until('the diary is collected', async () => {
    await desk.drive.gc(undefined, { keepHistory: false })
    return (await desk.drive.status()).chunks.hereBytes < PHOTO.length + 1000
  })
  await home.comeBack(lap, { resyncs: true })
  await lap.drive.waitPlaced()
  const texts: Record<string, string> = {}
  for (const name of await namesIn(desk.drive)) {
    const content = await read(desk.drive, name)
    texts[undated(name)] = content.equals(PHOTO) ? 'photo' : String(content)
  }
  t.alike(texts, {
    'a.db': 'changed',
    'a (conflict, lap).db': 'database',
    'a (conflict, lap).db-wal': 'log of the laptop',
    both: 'of the desktop',
    'both (conflict, lap)': 'of the laptop',
    'copied at home': 'photo',
    'diary (conflict, lap)': 'on the ship\nin the port\n',
    'letter to keep': 'dear',
    photo: 'photo',
  })
  t.ok(
    (await desk.drive.conflicts()).some(({ plain }) => String(plain?.path) === '/both'),
    'the conflict is listed',
  )
})

scenario('a restored store returns: no database is paired with a journal of the other side', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const lap = await home.add('lap')
  const save = async ({ drive }: Device, files: Record<string, string>): Promise<void> => {
    for (const [name, text] of Object.entries(files)) await write(drive, name, Buffer.from(text))
  }
  await save(desk, { 'a.db': 'a', 'b.db': 'b', 'c.db': 'c', 'd.db': 'd' })
  await desk.drive.waitPlaced()
  await home.leave(lap)
  const backup = scratchDir(t)
  cpSync(lap.dir, backup, { recursive: true, filter: (path) => !path.includes('reserve') })
  await home.comeBack(lap)
  await save(lap, { later: 'than the backup' })
  await lap.drive.waitPlaced()
  await home.leave(lap)
  await save(desk, { 'a.db': 'a: desk', 'b.db-wal': 'b: desk log' })
  await desk.drive.rm('/c.db')
  await desk.drive.rm('/later')
  await home.leave(desk)
  cpSync(backup, lap.dir, { recursive: true })
  await home.comeBack(lap)
  await save(lap, { 'a.db-wal': 'a: lap log', 'a.db-shm': 'memory', 'b.db': 'b: lap' })
  await save(lap, { 'c.db-wal': 'c: lap log', 'd.db-wal': 'd: lap log' })
  await home.leave(lap)
  await home.comeBack(desk)
  await home.comeBack(lap, { resyncs: true })
  await lap.drive.waitPlaced()
  const texts: Record<string, string> = {}
  for (const name of await namesIn(desk.drive)) texts[undated(name)] = String(await read(desk.drive, name))
  t.alike(texts, {
    'a.db': 'a: desk',
    'a (conflict, lap).db': 'a',
    'a (conflict, lap).db-wal': 'a: lap log',
    'b.db': 'b',
    'b.db-wal': 'b: desk log',
    'b (conflict, lap).db': 'b: lap',
    'c.db': 'c',
    'c.db-wal': 'c: lap log',
    'd.db': 'd',
    'd.db-wal': 'd: lap log',
  })
  const listed = (await desk.drive.conflicts()).map(({ aside }) => undated(String(aside.path)))
  t.alike(
    listed.filter((path) => path.endsWith('.db')),
    ['/a (conflict, lap).db', '/b (conflict, lap).db'],
  )
})

scenario('a drained device that is empty also gives up a small file that it writes then', async (t) => {
  const home = new Household(t)
  const [desk, box] = [await home.add('desk'), await home.add('box')]
  await desk.drive.setConfig('replication', '1')
  await desk.drive.setDevice(await idOf(desk), { isDrained: true })
  await until('the desktop is to keep nothing', () => desk.drive.cache.limitBytes === 0)
  await write(desk.drive, '/last', Buffer.from('words'))
  await desk.drive.waitPlaced()
  home.skip(GRACE_MS)
  await until('it has gone', async () => (await desk.drive.locality('/last')).bytesHere === 0)
  t.is(String(await read(box.drive, '/last')), 'words')
})

/** Scenarios mostly wait for reports. But each open drive has its own threads, which only a later drive can reuse. */
const AT_ONCE = 2

test('the last copy of a file', async (t) => {
  const left = [...scenarios]
  const runRest = async (): Promise<void> => {
    for (let next = left.shift(); next; next = left.shift()) await t.test(...next)
  }
  await Promise.all(Array.from({ length: AT_ONCE }, runRest))
})
