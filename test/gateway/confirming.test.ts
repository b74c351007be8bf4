/** What the response to an upload says about its copies. */
import test, { type Assert } from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { Drive } from '../../lib/drive.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { Household } from '../helpers/household.js'
import { form, namesIn } from '../helpers/http.js'
import { orderedDrives } from '../helpers/quorum.js'
import { uploadParts } from '../helpers/s3-gateway.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import type { Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'
import { beginTus, patchTus, prepareAll, resultOf, serversOf, TUS, type Servers } from '../helpers/uploads.js'

const fresh = (): Buffer => randomBytes(100_000)

/** Nodes of one drive. The first has the servers, and the folder /in. */
async function cluster(
  t: Assert,
  size: number,
  settings: Record<string, string>,
): Promise<Servers & { home: Household; drive: Drive; others: Device[] }> {
  const home = new Household(t)
  const devices: Device[] = []
  for (let i = 0; i < size; i++) devices.push(await home.add(`node${i}`))
  const [{ drive }, ...others] = devices
  for (const [name, value] of Object.entries({ 'upload-copies': 'auto', 'pause-allowance': '0', ...settings }))
    await drive.setConfig(name, value)
  await drive.mkdir('/in')
  const servers = await serversOf(t, drive)
  await drive.waitPlaced()
  await settled(devices.map((device) => device.drive))
  return { ...servers, home, drive, others }
}

/** Makes the waits of a drive give up soon. Returns a function that undoes this. */
function impatient({ receipts }: Drive): () => void {
  const wait = receipts.wait.bind(receipts)
  receipts.wait = (goal) => wait({ ...goal, waitMs: 200 })
  return () => (receipts.wait = wait)
}

/** Makes the calls of an asynchronous method wait until the returned function is called. */
function holding<Name extends string>(
  part: Record<Name, (...args: never[]) => Promise<unknown>>,
  name: Name,
): () => void {
  const method = part[name].bind(part)
  const { promise, resolve } = Promise.withResolvers<void>()
  part[name] = (...args) => promise.then(() => method(...args))
  return resolve
}

async function orderedPair(t: Assert): Promise<Drive[]> {
  const [drive, other] = await orderedDrives(t, 2)
  const connect = (one: Drive, peers: string[]) =>
    ServedNetwork.start(one, { peers, discovery: [], host: '127.0.0.1' }, { onNotice() {} })
  await connect(drive, [])
  await connect(other, [`127.0.0.1:${(await drive.network!.status())!.port}`])
  await until('the other device is a member', () => drive.receipts.hasTaker)
  return [drive, other]
}

async function has({ drive }: Pick<Device, 'drive'>, path: string): Promise<boolean> {
  return (await drive.locality(path)).bytesElsewhere === 0
}

test('a confirmed upload is in the store, even if the daemon dies at that moment', async (t) => {
  const dir = scratchDir(t)
  const drive = await Drive.create(join(dir, 'store'))
  t.teardown(() => drive.close(), { force: true })
  const { ways } = await serversOf(t, drive)
  await drive.mkdir('/in')
  for (const way of ways) {
    const [path, data, copy] = [`/in/${way.name}`, fresh(), join(dir, way.name)]
    t.is(await resultOf(await way.prepare(path, data)), 'ok')
    cpSync(drive.dir, copy, { recursive: true, filter: (file) => !file.endsWith('lock') })
    const restarted = await Drive.open(copy)
    t.ok(data.equals(await readFile(restarted, path).finally(() => restarted.close())), way.name)
  }
})

test('an upload is confirmed only once a second holder has it', async (t) => {
  const { drive, ways, others, dav } = await cluster(t, 2, { replication: '2' })
  const [holder] = others
  for (const way of ways)
    for (const size of [0, 100, 300_000]) {
      if (size === 0 && way.name === 'tus') continue
      const path = `/in/${way.name}-${size}`
      t.alike([await resultOf(await way.prepare(path, randomBytes(size))), await has(holder, path)], ['ok', true], path)
    }
  const hash = createHash('sha256')
    .update(await readFile(drive, '/in/http-put-100'))
    .digest('hex')
  t.is((await holder.drive.withHash(hash).next()).done, false, 'the holder finds an upload by its hash')

  await holder.drive.pause()
  impatient(drive)
  await drive.mkdir('/tree')
  await writeFile(drive, '/tree/file', fresh())
  const copyTree = () => dav('COPY', '/tree', { headers: { destination: '/copy' } })
  const finishes = [...(await prepareAll(ways, '/in', fresh)), copyTree]
  t.alike(
    await Promise.all(finishes.map(resultOf)),
    finishes.map(() => 503),
  )
  const names = await namesIn({ drive }, '/in')
  t.alike(
    ways.filter(({ name }) => names.includes(name)),
    [],
    'a client that retries does not find its file',
  )
  t.absent((await namesIn({ drive }, '/')).includes('copy'))
})

test('repeating an unconfirmed upload does not confirm it without its copy', async (t) => {
  const { drive, others, http, s3 } = await cluster(t, 2, { replication: '2' })
  await others[0].drive.pause()
  const restore = impatient(drive)
  const address = await beginTus(http, '/in/tus', 100_000)
  t.is((await patchTus(http, address, fresh())).status, 503)
  const same = form([{ name: 'form', data: fresh() }])
  const repeats = [
    () => http('HEAD', address, { headers: TUS }),
    () => http('POST', '/upload?to=/in', same),
    await uploadParts(s3, '/in/multipart', [fresh()]),
  ]
  for (let n = 0; n < 2; n++) t.alike(await Promise.all(repeats.map(resultOf)), [503, 503, 503])
  restore()
  await others[0].drive.resume()
  t.alike(await Promise.all(repeats.map(resultOf)), ['ok', 'ok', 'ok'])
  t.alike(await namesIn({ drive }, '/in'), ['form', 'multipart', 'tus'])
  t.ok(await has(others[0], '/in'))
})

test('the factor of the file and the setting decide whether an upload waits', async (t) => {
  const { drive, others, dav } = await cluster(t, 2, {})
  await others[0].drive.pause()
  impatient(drive)
  const cases = [
    { copies: 'auto', ofDrive: 'all', ofFolder: null, result: 'ok' },
    { copies: 'auto', ofDrive: 'all', ofFolder: '2', result: 503 },
    { copies: '2', ofDrive: 'all', ofFolder: null, result: 503 },
    { copies: 'auto', ofDrive: '1', ofFolder: null, result: 'ok' },
    { copies: 'auto', ofDrive: '1', ofFolder: '2', result: 503 },
    { copies: '2', ofDrive: '1', ofFolder: null, result: 503 },
    { copies: 'auto', ofDrive: '2', ofFolder: '1', result: 'ok' },
    { copies: 'none', ofDrive: '2', ofFolder: null, result: 'ok' },
    { copies: null, ofDrive: '2', ofFolder: null, result: 503 },
  ]
  for (const [i, one] of cases.entries()) {
    await drive.setConfig('upload-copies', one.copies)
    await drive.setConfig('replication', one.ofDrive)
    await drive.setConfig('replication', one.ofFolder, '/in')
    await until('both have a share', () => drive.placement.fleet.devices().every((d) => d.capacityBytes > 0 || i < 3))
    const results = [0, 1, 2, 3].map((n) => resultOf(() => dav('PUT', `/in/${i}-${n}`, { body: fresh() })))
    t.alike([...new Set(await Promise.all(results))], [one.result], JSON.stringify(one))
  }
})

test('another device takes the place of a holder that is away', async (t) => {
  const { home, drive, others, dav } = await cluster(t, 3, { replication: '2' })
  const put = (name: string) => resultOf(() => dav('PUT', `/in/${name}`, { body: fresh() }))
  await home.leave(others[1])
  const lacksShare = (): boolean => {
    const { plan } = others[0].drive.placement.ownShare
    return drive.chunks.scan(0, 1000).some(({ id }) => !plan!.isMine(id))
  }
  for (let n = 0; n < 3 || !lacksShare(); n++)
    t.alike([await put(`some-${n}`), await has(others[0], `/in/some-${n}`)], ['ok', true])
  await drive.setConfig('upload-copies', '3')
  t.is(await put('refused'), 503)
  t.is((await dav('DELETE', '/in/some-0')).status, 503)
  t.alike(
    (await namesIn({ drive }, '/in')).filter((name) => ['refused', 'some-0'].includes(name)),
    ['some-0'],
  )
  await drive.setConfig('upload-copies', 'auto')
  await home.leave(others[0])
  t.is(await put('alone'), 'ok')
})

test('another device takes the place of a holder that is connected, but stores nothing', async (t) => {
  const { drive, others, dav } = await cluster(t, 3, { replication: '2' })
  const [healthy, stuck] = others
  t.teardown(holding(stuck.drive.arrivals, 'keep'), { order: -1, force: true })
  t.is((await dav('PUT', '/in/large', { body: randomBytes(12 << 20) })).status, 201)
  t.ok(await has(healthy, '/in/large'))
  const { plan } = healthy.drive.placement.ownShare
  t.ok(drive.chunks.scan(0, 1000).some(({ id }) => !plan!.isMine(id)))
})

test('a change of names is confirmed only once another device has it', async (t) => {
  const { drive, others, http, dav, s3 } = await cluster(t, 2, { replication: '2' })
  for (let n = 0; n < 7; n++) await writeFile(drive, `/in/${n}`, 'x')
  await s3.s3('PUT', '/empty')
  await settled([drive, others[0].drive])
  const api = (name: string, body: object) => () =>
    http('POST', `/api/${name}`, { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } })
  const changes = [
    () => http('PUT', '/files/in/http/'),
    () => http('DELETE', '/files/in/0'),
    () => http('MOVE', '/files/in/1', { headers: { destination: '/files/in/moved-1' } }),
    api('mkdir', { path: '/in/api' }),
    api('remove', { path: '/in/2' }),
    api('rename', { from: '/in/3', to: '/in/moved-3' }),
    () => dav('MKCOL', '/in/dav'),
    () => dav('DELETE', '/in/4'),
    () => dav('MOVE', '/in/5', { headers: { destination: '/in/moved-5' } }),
    () => dav('COPY', '/empty', { headers: { destination: '/in/copied' } }),
    () => s3.s3('PUT', '/bucket'),
    () => s3.s3('PUT', '/in/s3/'),
    () => s3.s3('DELETE', '/in/6'),
    () => s3.s3('DELETE', '/empty'),
  ]
  const restore = impatient(drive)
  const hear = holding(others[0].drive.inbox, 'deliver')
  try {
    for (const [i, change] of changes.entries()) t.is(await resultOf(change), 503, `change ${i}`)
  } finally {
    hear()
  }
  restore()
  const barrier = drive.placement.barrier.bind(drive.placement)
  let barriers = 0
  drive.placement.barrier = () => (barriers++, barrier())
  t.is(await resultOf(() => s3.s3('DELETE', '/in/6')), 'ok')
  t.ok(barriers > 0, 'a repeated request makes no entry, so it asks')
  t.alike(await namesIn(others[0], '/in'), await namesIn({ drive }, '/in'))
})

test('a move into a folder with more copies waits for them', async (t) => {
  const { drive, others, dav } = await cluster(t, 2, { replication: '1' })
  await drive.setConfig('replication', '2', '/in')
  await drive.mkdir('/tree')
  await writeFile(drive, '/tree/file', randomBytes(4 << 20))
  await drive.sync()
  t.is((await dav('MOVE', '/tree', { headers: { destination: '/in/tree' } })).status, 201)
  t.ok(await has(others[0], '/in/tree'))
})

test('an upload is not confirmed if its holder leaves while it arrives', async (t) => {
  const { home, drive, others, http } = await cluster(t, 2, { replication: '2' })
  impatient(drive)
  const create = drive.createUnnamed.bind(drive)
  drive.createUnnamed = (...args) => home.leave(others[0]).then(() => create(...args))
  t.is((await http('PUT', '/files/in/a', { body: fresh() })).status, 503)
})

test('with a single voter, an upload waits until another device has its name', async (t) => {
  const [drive, other] = await orderedPair(t)
  await drive.setConfig('upload-copies', '2')
  const { dav } = await serversOf(t, drive)
  // The test quorum has no voters, and its devices never lag for long.
  const { device } = await drive.status()
  Object.assign(drive.order, { voter: { view: { ids: [device], learners: [] } } })
  t.teardown(() => void Object.assign(drive.order, { voter: undefined }), { order: -1, force: true })
  const headsById = other.log.headsById.bind(other.log)
  const barrier = drive.placement.barrier.bind(drive.placement)
  const before = headsById()
  let barriers = 0
  drive.placement.barrier = () => (barriers++, barrier())
  other.log.headsById = () => (barriers > 2 ? headsById() : before)
  t.is((await dav('PUT', '/empty', { body: '' })).status, 201)
  t.ok(barriers > 2)
  t.is((await other.stat('/empty')).size, 0)
})

test('with strong order, the sync of a file waits for a second copy if a device can take one', async (t) => {
  const [drive, other] = await orderedPair(t)
  const synced = async (path: string): Promise<void> => {
    const file = await drive.open(path, 'wx')
    try {
      await file.write(0, randomBytes(2 << 20))
      await file.sync({ timeoutMs: path === '/stuck' ? 300 : undefined })
    } finally {
      await file.close()
    }
  }
  await synced('/kept')
  t.ok(await has({ drive: other }, '/kept'))
  const release = holding(other.arrivals, 'keep')
  await t.exception(synced('/stuck').finally(release), /only 0 of 1 other devices/)
  await other.setCache(64 << 20)
  await synced('/cached')
  t.ok(await has({ drive: other }, '/cached'), 'a cache has room too')
  await other.pause()
  await until('the pause is known', () => !drive.receipts.hasTaker)
  await synced('/paused')
  await other.resume()
  await until('the device is available', () => drive.receipts.hasTaker)
  other.room.admits = () => false
  await synced('/full')
  t.absent(await has({ drive: other }, '/full'))
})

test('a removed device refuses uploads, also one that is under way', async (t) => {
  const { drive, ways, others, http, dav, s3 } = await cluster(t, 2, {})
  const finishes = await prepareAll(ways, '/in', fresh)
  const place = drive.placeWhole.bind(drive)
  drive.placeWhole = async (...args) => {
    await others[0].drive.removeDevice((await drive.status()).device, { isForced: true })
    await until('the device knows of its removal', () => drive.membership.isRemoved)
    return place(...args)
  }
  t.is((await http('PUT', '/files/early', { body: 'x' })).status, 403)
  const changes = [() => http('DELETE', '/files/early'), () => dav('MKCOL', '/new'), () => s3.s3('PUT', '/new')]
  for (const finish of [...finishes, ...changes]) t.is(await resultOf(finish), 403)
  t.alike(await namesIn({ drive }, '/in'), [])
  t.is((await http('GET', '/files/early')).status, 200)
})
