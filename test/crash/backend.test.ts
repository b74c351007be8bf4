/** Crashes and failures while segments move to a back end lose no data, and disturb programs as little as possible. */
import test from 'brittle'
import type { Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Drive } from '../../lib/drive.js'
import { connect } from '../../lib/store/index/connect.js'
import { IS_LONG } from '../helpers/long.js'
import { contentOf } from '../helpers/numbered.js'
import { must, REPOSITORY, sleep } from '../helpers/run.js'
import { KEYS, Middleman, NO_S3, S3Server } from '../helpers/s3.js'
import { errnoOf } from '../helpers/refused.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { onSmallDisk } from '../helpers/small-disk.js'
import { first, joined, keepsAll, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20
const KILLS = Number(process.env.KILLS ?? (IS_LONG ? 40 : 2))

/** A drive with small segments. */
async function openDrive(t: Assert): Promise<Drive> {
  const drive = await Drive.create(scratchDir(t), {})
  t.teardown(() => drive.close(), { force: true })
  drive.store.segmentBytes = MIB
  return drive
}

const filesIn = (dir: string) =>
  readdirSync(dir, { recursive: true, withFileTypes: true }).filter((e) => e.isFile()).length
const hashOf = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex')
const localSegments = (drive: Drive) =>
  readdirSync(join(drive.dir, 'segments')).filter((name) => name.endsWith('.seg')).length

test('content goes to a folder and comes back; the store is then as it was', async (t) => {
  const drive = await openDrive(t)
  const folder = scratchDir(t)
  const files = new Map(Array.from({ length: 6 }, (_, i) => [`/f${i}`, randomBytes(MIB + i)]))
  for (const [path, bytes] of files) await write(drive, path, bytes)
  const same = async () => {
    for (const [path, bytes] of files) if (!(await read(drive, path)).equals(bytes)) return path
  }
  const version = drive.db.getMeta('index_version')
  await drive.setBackend({ address: pathToFileURL(folder).href, cacheBytes: 0 })
  t.not(drive.db.getMeta('index_version'), version, 'a dfs that knows no back ends refuses the store')
  await drive.moveSegments()
  await until('no copy is left here', () => localSegments(drive) === 0)
  t.is(await same(), undefined, 'read through the back end')
  const { backend } = await drive.status()
  t.ok(backend!.storedBytes > 6 * MIB && backend!.waitingBytes === 0 && backend!.trouble === null)
  t.is((await drive.fsck({ data: true })).problems.length, 0)
  t.is((await drive.scrub()).found, 0)
  const before = filesIn(folder)
  for (let i = 0; i < 6; i++)
    if (i % 3 > 0) {
      await drive.rm(`/f${i}`)
      files.delete(`/f${i}`)
    }
  await drive.gc(undefined, { keepHistory: false })
  await until('objects that nothing needs go', () => filesIn(folder) < before / 2 + 1)
  t.is(await same(), undefined)
  await drive.setBackend({ address: null })
  await drive.moveSegments()
  await until('all is here', () => filesIn(folder) === 1)
  t.is(await same(), undefined)
  await until('nothing reminds of it', () => drive.db.getMeta('index_version') === version)
  t.is((await drive.status()).backend, undefined)
})

test('kill -9 at any moment of a move loses nothing', async (t) => {
  const dir = scratchDir(t)
  await (await Drive.create(dir)).close()
  const server = NO_S3 ? undefined : await S3Server.start(t)
  const addresses = [
    ...[scratchDir(t), scratchDir(t)].map((folder) => pathToFileURL(folder).href),
    ...(server ? [`s3://drive/kill?endpoint=${server.url}`] : []),
  ]
  const durable = new Set<number>()
  for (let kill = 0; kill < KILLS; kill++) {
    const args = [join(REPOSITORY, 'dist/test/crash/backend-child.js'), dir, JSON.stringify(KEYS), ...addresses]
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
    const ended = new Promise<number | null>((resolve) => child.once('exit', resolve))
    t.teardown(() => void child.kill('SIGKILL'), { force: true })
    let said = ''
    child.stdout.on('data', (part: Buffer) => {
      said += part.toString()
    })
    await until('it writes', () => said.length > 0 || child.exitCode !== null)
    await sleep(Math.random() * 1500)
    child.kill('SIGKILL')
    if ((await ended) !== null) return t.fail('the child ended by itself')
    for (const line of said.split('\n').slice(0, -1)) durable.add(Number(line))
    const drive = await Drive.open(dir)
    const wrong: number[] = []
    // The child removes one file in four, so skip those.
    for (const number of durable)
      if (number % 4 !== 1 && !(await read(drive, `/${number}`).catch(() => Buffer.alloc(0))).equals(contentOf(number)))
        wrong.push(number)
    await drive.close()
    if (wrong.length > 0) return t.alike(wrong, [], `after kill ${kill + 1}`)
  }
  t.ok(durable.size >= KILLS, `${durable.size} files, ${KILLS} kills`)
})

test(
  'a provider that fails: writing goes on, what is here is read, and all arrives in the end',
  { skip: !IS_LONG || NO_S3 !== undefined },
  async (t) => {
    const server = await S3Server.start(t)
    const between = await Middleman.start(t, server.url)
    const drive = await openDrive(t)
    const address = `s3://drive/faults?endpoint=${between.url}`
    t.is(
      await codeOf(() => drive.setBackend({ address, credentials: { ...KEYS, secretAccessKey: 'wrong' } })),
      'EACCES',
      'wrong keys show at once',
    )
    await drive.setBackend({ address, credentials: KEYS, cacheBytes: 0 })
    const files = new Map<string, Buffer>()
    const add = async (name: string) => {
      files.set(name, randomBytes(2 * MIB))
      await write(drive, name, files.get(name)!)
      await drive.sync()
    }
    const same = async () => {
      for (const [path, bytes] of files) if (!(await read(drive, path)).equals(bytes)) return path
    }
    for (const mood of ['busy', 'loses-answers', 'full', 'down'] as const) {
      between.mood = mood
      await add(`/${mood}`)
      await until(`${mood} is told`, async () =>
        (await drive.status()).warnings!.some((text) => text.includes('back end')),
      )
      t.ok((await read(drive, `/${mood}`)).equals(files.get(`/${mood}`)!), `${mood}: what is still here is read`)
      between.mood = 'good'
      await drive.moveSegments()
      t.alike((await drive.status()).warnings, [], `${mood} is over`)
    }
    await until('no copy is left here', () => localSegments(drive) === 0)
    await drive.setBackend({ address, credentials: KEYS, cacheBytes: 64 * MIB })
    t.is(await same(), undefined)
    between.mood = 'hangs'
    await add('/while-it-hangs')
    t.ok((await read(drive, '/busy')).equals(files.get('/busy')!), 'what was read a moment ago is cached')
    t.is((await drive.status()).backend!.trouble, null, 'nobody has waited until a request timed out')
    between.mood = 'good'
    await drive.setBackend({ address, credentials: KEYS, cacheBytes: 0 })
    await drive.moveSegments()
    await server.stop()
    await add('/while-it-was-gone')
    await server.run()
    await drive.moveSegments()
    t.is(await same(), undefined, 'its power was cut')
    await drive.close()
    const again = await Drive.open(drive.dir)
    t.teardown(() => again.close(), { force: true })
    for (const [path, bytes] of files)
      t.ok((await read(again, path)).equals(bytes), `${path} after a start, without keys in the environment`)
    t.ok(
      between.seen.every((line) => /^\w+ \/drive(\/faults\/[0-9a-f]{16}\/[0-9a-f]{32}|\/?\?.*)$/.test(line)),
      'names say nothing',
    )
  },
)

test('an object that was removed or changed is found, and comes back from another device', async (t) => {
  const a = await first(t)
  a.drive.store.segmentBytes = MIB
  const files = new Map(Array.from({ length: 6 }, (_, i) => [`/f${i}`, randomBytes(MIB)]))
  for (const [path, bytes] of files) await write(a.drive, path, bytes)
  await a.drive.sync()
  const b = await joined(t, a)
  await until('b has all', async () => (await b.drive.status()).chunks.owed === 0)
  const folder = scratchDir(t)
  await a.drive.setBackend({ address: pathToFileURL(folder).href, cacheBytes: 0 })
  await a.drive.moveSegments()
  await until('no copy is left here', () => localSegments(a.drive) === 0)
  const objects = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((e) => e.isFile() && !e.name.startsWith('.'))
    .map((e) => join(e.parentPath, e.name))
    .sort((x, y) => statSync(y).size - statSync(x).size)
  rmSync(objects[0])
  const spoilt = readFileSync(objects[1])
  for (let at = 5000; at < spoilt.length; at += 100_000) spoilt[at] ^= 4
  writeFileSync(objects[1], spoilt)
  const report = await a.drive.scrub()
  t.ok(report.found > 4, `${report.found} chunks found`)
  t.alike([report.left.damaged, report.left.missing], [0, 0], 'all mended')
  await b.stop()
  for (const [path, bytes] of files) t.ok((await read(a.drive, path)).equals(bytes), path)
  t.is((await a.drive.fsck({ data: true })).problems.length, 0)
  await a.drive.moveSegments()
  await until('no copy is left here', () => localSegments(a.drive) === 0)
  const c = await joined(t, a)
  for (const [path, bytes] of files)
    t.ok((await read(c.drive, path)).equals(bytes), `${path}, given to a device that joins`)
})

test('a device with a storage key keeps what it holds in a back end', async (t) => {
  const a = await first(t)
  const s = await storing(t, await a.drive.key('storage'), [a.address])
  s.drive.store.segmentBytes = MIB
  const folder = scratchDir(t)
  await s.drive.setBackend({ address: pathToFileURL(folder).href, cacheBytes: 0 })
  const bytes = randomBytes(5 * MIB)
  await write(a.drive, '/f', bytes)
  await keepsAll(s, a)
  await s.drive.moveSegments()
  await until('no copy is left there', () =>
    readdirSync(join(s.drive.dir, 'segments')).every((name) => !name.endsWith('.seg')),
  )
  t.is((await s.drive.fsck({ data: true })).problems.length, 0)
  const b = await joined(t, s, await a.drive.key('full'))
  await a.stop()
  t.ok((await read(b.drive, '/f')).equals(bytes), 'others have it from there')
})

test('a disk smaller than the drive; full, while nothing can be uploaded', { skip: !IS_LONG }, async (t) => {
  const m = await onSmallDisk(t, 'tmpfs', 130)
  const folder = scratchDir(t)
  t.is((await m.dfs('backend', 'set', folder, '--cache', '20M')).code, 0)
  const files = new Map<string, string>()
  const add = async (name: string) => {
    const bytes = randomBytes(8 * MIB)
    files.set(name, hashOf(bytes))
    const errno = await errnoOf(writeFile(join(m.dir, name), bytes))
    if (errno !== 'none') files.delete(name)
    return errno
  }
  for (let i = 0; i < 28; i++) if ((await add(`a${i}`)) !== 'none') return t.fail(`no room for file ${i}`)
  // Make the back end look like an unmounted folder.
  renameSync(join(folder, '.dfs-backend'), join(folder, '.gone'))
  let errno = 'none'
  for (let i = 0; i < 28 && errno === 'none'; i++) errno = await add(`b${i}`)
  t.is(errno, 'ENOSPC', 'nothing is accepted that could not be kept')
  t.ok((await m.dfs('status')).stdout.includes('is not mounted'), 'and it is said why')
  renameSync(join(folder, '.gone'), join(folder, '.dfs-backend'))
  await until('there is room again', async () => (await add('c')) === 'none')
  const wrong = [...files].filter(([name, hash]) => hashOf(readFileSync(join(m.dir, name))) !== hash)
  t.alike(wrong, [], `${files.size} files are whole`)
})

test('a store with a back end, as the first release that has them wrote it, opens', async (t) => {
  const dir = scratchDir(t)
  const store = join(dir, 'store')
  await must('tar', ['-xJf', join(REPOSITORY, 'test/fixtures/backend/store.tar.xz'), '-C', dir])
  const db = connect(join(store, 'index.db'))
  db.prepare('UPDATE backend SET address = ?').run(pathToFileURL(join(dir, 'objects')).href)
  db.close()
  const drive = await Drive.open(store)
  for (const n of [1, 2]) t.ok((await read(drive, `/${n}`)).equals(contentOf(n).subarray(0, 20_000)))
  await drive.close()
})
