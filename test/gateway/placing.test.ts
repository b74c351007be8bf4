/** All ways to upload a file agree on its permissions, on their limits, and on what they leave behind. */
import test, { type Assert } from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import diagnostics from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { MIN_CACHE_BYTES } from '../../lib/cache/cache.js'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { Drive } from '../../lib/drive.js'
import { turnKnobs } from '../../lib/knobs.js'
import { ACL_ACCESS, ACL_DEFAULT } from '../../lib/tree/acl.js'
import { TEMPORARY } from '../../lib/tree/system-folder.js'
import { Household } from '../helpers/household.js'
import { namesIn } from '../helpers/http.js'
import { longTest } from '../helpers/long-test.js'
import { orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { s3NodeFor, textsOf } from '../helpers/s3-gateway.js'
import { scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'
import { prepareAll, resultOf, serversOf, SOURCES } from '../helpers/uploads.js'
import { fill } from '../helpers/webdav.js'

const UNNAMED_BYTES = 200_000
/** Sizes at which a file is in memory, unnamed, and staged. */
const SIZES = [100, 100_000, 500_000]
const TEAM = 4321
/** user::rwx, user:77:rwx, group::r-x, mask::rwx, other::--- */
const FOLDER_ACL = Buffer.from(
  '02000000 01000700ffffffff 020007004d000000 04000500ffffffff 10000700ffffffff 20000000ffffffff'.replaceAll(' ', ''),
  'hex',
)

function stageEarly(t: Assert): void {
  t.teardown(turnKnobs(({ name, real }) => (name === 'new-file.UNNAMED_BYTES' ? UNNAMED_BYTES : real)))
}

async function loneDrive(t: Assert): Promise<Drive> {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { force: true })
  return drive
}

async function accessOf(drive: Drive, path: string): Promise<object> {
  const { mode, uid, gid } = await drive.stat(path)
  return { mode: mode.toString(8), uid, gid, acl: await drive.getXattr(path, ACL_ACCESS).catch(() => undefined) }
}

async function temporariesIn(drive: Drive, folder: string): Promise<string[]> {
  return (await namesIn({ drive }, folder)).filter((name) => name.startsWith(TEMPORARY))
}

/** From now on, each file waits for `pause` once it has its temporary name. */
function whenStaged(drive: Drive, pause: () => Promise<void>): void {
  const create = drive.createUnnamed.bind(drive)
  drive.createUnnamed = async (...args) => {
    const file = await create(...args)
    const stage = file.stage.bind(file)
    return Object.assign(file, { stage: () => stage().then(pause) })
  }
}

for (const order of ['causal', 'strong'])
  test(`an upload gets the group and default ACL of its folder, or the access of the file that it replaces (${order})`, async (t) => {
    stageEarly(t)
    const drive = order === 'causal' ? await loneDrive(t) : (await orderedDrives(t, 1))[0]
    const { ways, http, s3 } = await serversOf(t, drive)
    await drive.mkdir('/team')
    await drive.chown('/team', 0, TEAM)
    await drive.chmod('/team', 0o2775)
    await writeFile(drive, '/team/plain', 'made before the ACL')
    await drive.setXattr('/team', ACL_DEFAULT, FOLDER_ACL)
    await writeFile(drive, '/team/model', 'made by a program')
    const [fresh, plain] = [await accessOf(drive, '/team/model'), await accessOf(drive, '/team/plain')]
    t.unlike(fresh, plain)
    for (const way of ways)
      for (const size of SIZES) {
        const [path, data] = [`/team/${way.name}-${size}`, randomBytes(size)]
        const upload = async (): Promise<unknown> => [
          await resultOf(await way.prepare(path, data)),
          await accessOf(drive, path),
          data.equals(await readFile(drive, path)),
        ]
        t.alike(await upload(), ['ok', fresh, true], path)
        if (way.neverReplaces) continue
        await writeFile(drive, '/old', 'old')
        await drive.chown('/old', (await drive.stat('/team/plain')).uid, TEAM)
        await drive.rename('/old', path)
        t.alike(await upload(), ['ok', plain, true], `over ${path}`)
        const hash = (name: string): string => createHash(name).update(data).digest('hex')
        if (way.name === 's3-put') t.is((await s3.s3('HEAD', path)).headers.etag, `"${hash('md5')}"`)
        if (/^(http|tus|form)/.test(way.name)) t.is((await http('HEAD', `/hash/${hash('sha256')}`)).status, 200)
      }
    t.alike([await temporariesIn(drive, '/team'), await namesIn({ drive })], [[], ['sources', 'team']])
  })

test('a copy of a private file admits no further readers', async (t) => {
  const drive = await loneDrive(t)
  const { ways } = await serversOf(t, drive)
  for (const folder of ['/plain', '/team', '/taken']) await drive.mkdir(folder)
  await drive.setXattr('/team', ACL_DEFAULT, FOLDER_ACL)
  for (const way of ways.filter(({ isCopy }) => isCopy)) {
    await writeFile(drive, `/taken/${way.name}`, 'public')
    for (const [folder, mode] of Object.entries({ '/plain': 0o640, '/team': 0o600, '/taken': 0o600 })) {
      const finish = await way.prepare(`${folder}/${way.name}`, Buffer.from('secret'))
      for (const name of await namesIn({ drive }, SOURCES)) {
        await drive.chown(`${SOURCES}/${name}`, 0, TEAM)
        await drive.chmod(`${SOURCES}/${name}`, 0o640)
      }
      t.is(await resultOf(finish), 'ok')
      t.is((await drive.stat(`${folder}/${way.name}`)).mode & 0o777, mode, `${folder}/${way.name}`)
    }
  }
})

test('an object that is made of copied parts admits no reader whom one of their sources keeps out', async (t) => {
  const drive = await loneDrive(t)
  const { s3 } = await serversOf(t, drive)
  for (const [name, mode] of Object.entries({ public: 0o644, private: 0o600, taken: 0o644 })) {
    await writeFile(drive, `${SOURCES}/${name}`, name)
    await drive.chmod(`${SOURCES}/${name}`, mode)
  }
  const cases = { new: ['public', 'private'], taken: ['public', 'private'], open: ['public', 'public'] }
  for (const [name, sources] of Object.entries(cases)) {
    const path = `${SOURCES}/${name}`
    const [id] = textsOf(await s3.ok('POST', `${path}?uploads`), 'UploadId')
    let list = ''
    for (const [i, source] of sources.entries()) {
      const headers = { 'x-amz-copy-source': `${SOURCES}/${source}` }
      const [etag] = textsOf(await s3.ok('PUT', `${path}?uploadId=${id}&partNumber=${i + 1}`, { headers }), 'ETag')
      list += `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`
    }
    await s3.ok('POST', `${path}?uploadId=${id}`, {
      body: `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`,
    })
    t.is((await drive.stat(path)).mode & 0o777, name === 'open' ? 0o644 : 0o600, name)
  }
})

test('the copy of a folder joins the group of its destination', async (t) => {
  const drive = await loneDrive(t)
  const { dav } = await serversOf(t, drive)
  await fill(drive, { '/tree/sub/public': 'a', '/tree/sub/private': 'b', '/tree/link': '-> sub', '/team/other': 'c' })
  await drive.chmod('/tree/sub/private', 0o640)
  await drive.chown('/team', 0, TEAM)
  await drive.chmod('/team', 0o2775)
  t.is((await dav('COPY', '/tree', { headers: { destination: '/team/tree' } })).status, 201)
  const modes = { '': 0o2755, '/sub': 0o2755, '/sub/public': 0o644, '/sub/private': 0o600, '/link': 0o777 }
  for (const [path, expected] of Object.entries(modes)) {
    const { mode, gid } = await drive.lstat(`/team/tree${path}`)
    t.alike([mode & 0o7777, gid], [expected, TEAM], path)
  }
})

test('a node with a small cache passes an upload on while it arrives', async (t) => {
  stageEarly(t)
  const home = new Household(t)
  const [keeper, { drive }] = [await home.add('keeper'), await home.add('node', MIN_CACHE_BYTES)]
  const { ways } = await serversOf(t, drive)
  await drive.mkdir('/in')
  const contents = new Map(ways.map((way) => [way, randomBytes(500_000)]))
  const finishes = await prepareAll(ways, '/in', (way) => contents.get(way)!)
  // The last requests of tus and multipart uploads, and copies, find their data only on the other device.
  const isEvicted = async (): Promise<boolean> => {
    await drive.sync()
    return (await drive.evict('/')).bytesUnconfirmed === 0
  }
  await until('the cache is empty', isEvicted)
  t.ok((await drive.locality('/.dfs-uploads')).bytesElsewhere > 0)
  let staged = 0
  whenStaged(drive, async () => void staged++)
  t.alike(
    await Promise.all(finishes.map(resultOf)),
    ways.map(() => 'ok'),
  )
  t.is(staged, ways.length, 'other devices could fetch each file before it was complete')
  await until('the cache is empty', isEvicted)
  for (const [{ name }, data] of contents) t.ok(data.equals(await readFile(keeper.drive, `/in/${name}`)), name)
})

longTest('a node with a cache accepts a file that is larger than its disk', async (t) => {
  const home = new Household(t)
  const { drive: keeper } = await home.add('keeper')
  const disk = await smallDisk(t, 'tmpfs', 200, () => home.stop())
  const { drive } = await home.add('node', MIN_CACHE_BYTES, disk)
  await drive.setConfig('upload-copies', '2')
  const { ways } = await serversOf(t, drive)
  await drive.mkdir('/in')
  // The source of a copy would have to fit first.
  for (const way of ways.filter(({ isCopy }) => !isCopy)) {
    const [path, data] = [`/in/${way.name}`, randomBytes(250 << 20)]
    t.is(await resultOf(await way.prepare(path, data)), 'ok', way.name)
    t.ok(data.equals(await readFile(keeper, path)))
  }
})

test('clients that disconnect leave the old file or the whole new one, and nothing else', async (t) => {
  stageEarly(t)
  const drive = await loneDrive(t)
  const { ways } = await serversOf(t, drive)
  await drive.mkdir('/in')
  for (const { name, neverReplaces } of ways) if (!neverReplaces) await writeFile(drive, `/in/${name}`, 'old')
  const data = randomBytes(3_000_000)
  const finishes = await prepareAll(ways, '/in', () => data)
  const sockets: Socket[] = []
  const onSocket = (message: unknown): void => void sockets.push((message as { socket: Socket }).socket)
  diagnostics.subscribe('net.client.socket', onSocket)
  t.teardown(() => void diagnostics.unsubscribe('net.client.socket', onSocket))
  const paused: (() => void)[] = []
  whenStaged(drive, () => new Promise((resolve) => paused.push(resolve)))
  const answers = Promise.allSettled(finishes.map((finish) => finish()))
  await until('all uploads are under way', () => paused.length === ways.length)
  t.is((await temporariesIn(drive, '/in')).length, ways.length)
  for (const socket of sockets) socket.resetAndDestroy()
  await answers
  for (const resume of paused) resume()
  await until('the temporary files are gone', async () => (await temporariesIn(drive, '/in')).length === 0)
  let old = 0
  for (const name of await namesIn({ drive }, '/in')) {
    const content = await readFile(drive, `/in/${name}`)
    if (content.toString('latin1') === 'old') old++
    else t.ok(content.equals(data), name)
  }
  t.ok(old > 0, 'uploads were cut short')
})

test('without a majority every upload gets 503, and leaves nothing once the majority is back', async (t) => {
  stageEarly(t)
  const quorum = new TestQuorum()
  const [drive] = await orderedDrives(t, 1, quorum)
  const { ways, http, dav, s3 } = await serversOf(t, drive)
  await drive.mkdir('/in')
  const finishes = await prepareAll(ways, '/in', () => randomBytes(500_000))
  const later = await prepareAll(ways, '/in', () => randomBytes(100))
  const paused: (() => void)[] = []
  whenStaged(drive, () => new Promise((resolve) => paused.push(resolve)))
  const answers = Promise.all(finishes.map((finish) => finish()))
  await until('all uploads are under way', () => paused.length === ways.length)
  const [sequencer] = quorum.members
  sequencer.isCut = true
  await until('changes are refused', () => drive.engine.isRefusing)
  for (const resume of paused) resume()
  for (const [i, { status, body }] of (await answers).entries())
    t.alike([status, body.includes(TEMPORARY)], [503, false], ways[i].name)
  const others = [
    () => http('DELETE', '/files/in?recursive=true'),
    () => http('POST', '/api/mkdir', { body: { path: '/new' } }),
    () => dav('MKCOL', '/new'),
    () => s3.s3('PUT', '/new'),
  ]
  for (const finish of [...later, ...others]) t.is(await resultOf(finish), 503)
  t.is((await http('GET', '/files/in')).status, 200)
  sequencer.isCut = false
  await until('the temporary files are gone', async () => (await namesIn({ drive }, '/in')).length === 0)
})

test('an upload gets 503 if the majority is lost while its content is with the quorum', async (t) => {
  const quorum = new TestQuorum()
  const [drive] = await orderedDrives(t, 1, quorum)
  const { ways } = await serversOf(t, drive)
  await drive.mkdir('/in')
  const finishes = await prepareAll(ways, '/in', () => randomBytes(100))
  await drive.sync()
  const [sequencer] = quorum.members
  const put = sequencer.put.bind(sequencer)
  sequencer.put = (...args) => {
    sequencer.isCut = true
    return put(...args)
  }
  const results = await Promise.all(finishes.filter((_, i) => ways[i].name.endsWith('-put')).map(resultOf))
  sequencer.put = put
  sequencer.isCut = false
  t.alike(results, [503, 503, 503])
  await until('no temporary file is left', async () => (await temporariesIn(drive, '/in')).length === 0)
})

test('an S3 upload succeeds although its folder is being removed', async (t) => {
  const drives = await orderedDrives(t, 2, new TestQuorum({ delayMs: 2 }))
  const [one, other] = [await s3NodeFor(t, drives[0]), await s3NodeFor(t, drives[1])]
  await one.ok('PUT', '/bucket')
  /** Runs `request` as soon as the removal of a folder is on its way to the quorum. */
  const duringRemoval = async (folder: string, removal: () => Promise<unknown>, request: () => Promise<string>) => {
    const { drive } = one
    const [rm, mkdir, create] = [drive.rm.bind(drive), drive.mkdir.bind(drive), drive.placeWhole.bind(drive)]
    let remove: (() => void) | undefined
    drive.rm = (path, options) =>
      path.toString() === folder && !remove
        ? new Promise((resolve) => (remove = () => resolve(rm(path, options))))
        : rm(path, options)
    const removed = removal()
    await until('the folder is about to be removed', () => remove)
    const submitOnce = (): void => {
      remove!()
      Object.assign(drive, { rm, mkdir, placeWhole: create })
    }
    drive.mkdir = (...args) => (submitOnce(), mkdir(...args))
    drive.placeWhole = (...args) => (submitOnce(), create(...args))
    return (await Promise.all([request(), removed]))[0]
  }
  await one.ok('PUT', '/bucket/queue/new/a', { body: 'a' })
  await duringRemoval(
    '/bucket/queue/new',
    () => one.ok('DELETE', '/bucket/queue/new/a'),
    () => one.ok('PUT', '/bucket/queue/new/b', { body: 'b' }),
  )
  t.is(await one.ok('GET', '/bucket/queue/new/b'), 'b')

  const begin = (): Promise<string> => one.ok('POST', '/bucket/large?uploads')
  const [id] = textsOf(await begin(), 'UploadId')
  await duringRemoval('/.dfs-uploads', () => one.ok('DELETE', `/bucket/large?uploadId=${id}`), begin)

  // Each gateway removes the folders that the other is about to use.
  await until('the bucket has arrived', () => drives[1].stat('/bucket'))
  await Promise.all(
    [one, other].map(async (node, i) => {
      for (let n = 0; n < 15; n++) {
        await node.ok('PUT', `/bucket/jobs/new/${i}`, { body: 'job' })
        await node.ok('DELETE', `/bucket/jobs/new/${i}`)
      }
    }),
  )
  t.alike([one.faults, other.faults], [[], []])
})
