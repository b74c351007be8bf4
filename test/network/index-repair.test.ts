/** Repairing a damaged index from another device. `npm run soak -- bits` tries many more pages. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { connectForRepair } from '../../lib/service/network.js'
import { connect, PAGE_BYTES } from '../../lib/store/index/connect.js'
import { DamagedStore, overwrite, RESTRICTED } from '../helpers/damaged-store.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { Household } from '../helpers/household.js'
import { IS_LONG } from '../helpers/long.js'
import { longTest } from '../helpers/long-test.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { first, HOST, joined, keepsAll, read, storing, write, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** Zeroes the last page of a table of a closed store. */
function zero(store: string, table: string): void {
  const sql = connect(join(store, 'index.db'))
  const page = sql.prepare("SELECT pageno FROM dbstat WHERE name = ? AND pagetype = 'leaf' ORDER BY path DESC").pluck()
  const at = ((page.get(table) as number) - 1) * PAGE_BYTES
  sql.close()
  overwrite(join(store, 'index.db'), at, Buffer.alloc(PAGE_BYTES))
}

/** Repairs a stopped device from `source`, and starts it again. */
async function repair(device: Device, source: string, meanwhile?: (drive: Drive) => Promise<unknown>): Promise<void> {
  let drive = await Drive.open(device.dir)
  try {
    if (!(await drive.status()).indexDamage?.unrepaired) drive = await drive.repairIndex().then(() => drive.reopen())
    await meanwhile?.(drive)
    await connectForRepair(drive, { host: HOST, peers: [source], discovery: [], port: 0 })
    const { state } = await drive.repairIndex()
    if (state !== 'reopening') throw new Error(`the repair is ${state}`)
  } finally {
    await drive.close()
  }
  device.peers = [source]
  await device.start()
}

test('synced files come back, and unsynced changes stay as they were made', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { hasPeer: true, hasCrashed: IS_LONG, files: 60 })
  for (const table of IS_LONG ? ['inode', 'dentry', 'extent', 'chunk', 'incarnation', 'placed', 'seen'] : ['chunk']) {
    const { state, misplaced } = await store.zero(store.pagesOf(table).at(-1)!)
    t.alike({ table, state, misplaced }, { table, state: 'sound', misplaced: [] })
  }
})

test('unsynced files survive the loss of their log entries', async (t) => {
  const store = await DamagedStore.create(scratchDir(t), { hasPeer: true, files: 60 })
  const log = store.pagesOf('log', 'overflow')
  const { misplaced, lost } = await store.zero(...log)
  t.alike([misplaced, lost], [['/folder-3/file-15'], []], 'only the deletion is undone')
  const drive = await Drive.open(store.dir)
  t.is((await drive.stat(RESTRICTED).finally(() => drive.close())).mode & 0o777, 0o600, 'a restriction stays')
  if (!IS_LONG) return
  const moved = await store.zero(...log, ...store.pagesOf('symlink'))
  t.ok(moved.misplaced.length > 1)
  t.alike(moved.lost, [], 'with a damaged tree too, they are in a folder of recovered files')
})

test('the changes of both devices are merged, including those made while the index was damaged', async (t) => {
  const desk = await first(t)
  await desk.drive.fs.mkdir('/gone')
  for (const path of ['/both', '/hidden', '/gone/edited']) await desk.drive.fs.writeFile(path, 'first')
  const laptop = await joined(t, desk)
  await settled([desk.drive, laptop.drive])
  await laptop.swarm.close()
  for (const path of ['/both', '/gone/edited']) await laptop.drive.fs.writeFile(path, 'laptop')
  await laptop.stop()
  await desk.drive.fs.writeFile('/both', 'desk')
  await desk.drive.fs.rm('/gone', { recursive: true })
  zero(laptop.dir, 'dentry')
  await repair(laptop, desk.address, async (drive) => {
    t.is(await codeOf(() => drive.repairIndex({ force: true })), 'EBUSY')
    await drive.fs.writeFile('/hidden', 'namesake')
  })
  const contentsOf = async ({ fs }: Drive): Promise<string[]> => {
    const entries = await fs.readdir('/', { recursive: true, withFileTypes: true })
    const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
    return (
      await Promise.all(files.map(async (path) => `${path.replace(/ \(.*/, '')} ${await fs.readFile(path, 'utf8')}`))
    ).sort()
  }
  const expected = ['/both desk', '/both laptop', '/gone/edited laptop', '/hidden first', '/hidden namesake']
  for (const { drive } of [desk, laptop]) {
    await until('all versions are there', async () => String(await contentsOf(drive)) === String(expected), {
      limitMs: 20_000,
    }).catch(() => {})
    t.alike(await contentsOf(drive), expected)
  }
})

test('files are given up only when no device can return that would then lose them', async (t) => {
  const home = new Household(t)
  const [desk, laptop] = [await home.add('desk'), await home.add('laptop')]
  await write(desk.drive, '/file', randomBytes(100))
  const id = await home.leave(laptop)
  await home.setAside(desk, id, { isForced: true })
  await desk.stop()
  zero(desk.dir, 'extent')
  await desk.start()
  if ((await desk.drive.repairIndex()).state === 'reopening') await desk.stop().then(() => desk.start())
  t.is(await codeOf(() => desk.drive.repairIndex({ force: true })), 'EBUSY')
  await desk.drive.removeDevice(id, { isForced: true })
  t.is((await desk.drive.repairIndex({ force: true })).state, 'reopening')
})

test('after the loss of its entries, a device keeps its restrictions, and what others have granted', async (t) => {
  const desk = await first(t)
  const modes = { '/granted': 0o600, '/regrouped': 0o640, '/restricted': 0o644, '/both': 0o640 }
  for (const [path, mode] of Object.entries(modes)) await desk.drive.fs.writeFile(path, path, { mode })
  const laptop = await joined(t, desk)
  await settled([desk.drive, laptop.drive])
  await laptop.swarm.close()
  for (const path of ['/restricted', '/both']) await laptop.drive.fs.chmod(path, 0o600)
  await laptop.stop()
  for (const mode of [0o640, 0o644]) await desk.drive.fs.chmod('/granted', mode)
  await desk.drive.fs.chown('/regrouped', process.getuid!(), 4321)
  await desk.drive.fs.chmod('/both', 0o660)
  await desk.drive.sync().then(() => desk.drive.journal.commit())
  zero(laptop.dir, 'log')
  await repair(laptop, desk.address)
  await until('the repair has ended', () => laptop.drive.db.getMeta('anew') === 0)
  await settled([desk.drive, laptop.drive])
  t.ok((await laptop.drive.status()).indexDamage?.losses.includes('changes'))
  const found = await Promise.all(Object.keys(modes).map(async (path) => (await desk.drive.stat(path)).mode & 0o777))
  t.alike(found, [0o644, 0o640, 0o600, 0o600])
})

/** A drive with the file `/before`, whose table `meta` is lost. `harm` gets the closed store. */
async function withoutMeta(t: Assert, order: string, harm?: (dir: string) => void) {
  const dir = join(scratchDir(t), 'store')
  let drive = await Drive.create(dir, { order })
  t.teardown(() => drive.close(), { order: -1, force: true })
  await drive.fs.writeFile('/before', 'before')
  if (order !== 'raft') await until('it has a block', () => drive.db.sql.prepare('SELECT 1 FROM block').get())
  await drive.close()
  zero(dir, 'meta')
  harm?.(dir)
  return async (): Promise<Drive> => (drive = await drive.close().then(() => Drive.open(dir)))
}

test('a drive with raft finds its ordering mode again', async (t) => {
  const drive = await (await withoutMeta(t, 'raft'))()
  await drive.fs.writeFile('/after', 'after')
  await drive.sync()
  t.is(await drive.fs.readFile('/before', 'utf8'), 'before')
  const { order, indexDamage } = await drive.status()
  t.alike([order, (await drive.repairIndex()).state, (await drive.fsck()).problems], ['raft', 'sound', []])
  t.ok(indexDamage?.losses.includes('settings'))
})

for (const order of ['chain', 'raft']) {
  longTest(`a drive that has lost its ordering mode ${order} for good becomes causal only by force`, async (t) => {
    const reopen = await withoutMeta(t, order, (dir) => rmSync(join(dir, 'quorum'), { recursive: true, force: true }))
    let drive = await reopen()
    t.is(await drive.fs.readFile('/before', 'utf8'), 'before')
    t.ok(JSON.stringify((await drive.status()).verdict).includes("has affected the drive's ordering mode"))
    const { state, problems } = await drive.repairIndex()
    t.alike([state, problems.map(({ detail }) => detail.includes('ordering mode'))], ['alone', [true]])
    await drive.repairIndex({ force: true })
    drive = await reopen()
    await drive.fs.writeFile('/after', 'after')
    t.alike((await drive.fs.readdir('/')).sort(), ['after', 'before'])
    t.alike([(await drive.status()).order, (await drive.repairIndex()).state], ['causal', 'sound'])
    t.alike((await drive.fsck()).problems, [])
  })
}

test('a storage device finds its chunks again, and a drive can be repaired from it', async (t) => {
  const desk = await first(t)
  const content = randomBytes(200_000)
  await write(desk.drive, '/synced', content)
  const box = await storing(t, await desk.drive.key('storage'), [desk.address])
  await desk.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  await keepsAll(box, desk)
  for (const table of IS_LONG
    ? ['chunk', 'log', 'log_head', 'meta', 'incarnation', 'snapshot', 'snapshot_piece']
    : ['chunk']) {
    const { chunks } = await box.drive.status()
    await box.stop()
    zero(box.dir, table)
    box.peers = []
    await box.start()
    if ((await box.drive.repairIndex()).state === 'reopening') await box.stop().then(() => box.start())
    t.is((await box.drive.status()).chunks.here, chunks.here, table)
    box.swarm.net.addPeer(desk.address)
    await write(desk.drive, `/${table}`, randomBytes(1000))
    await keepsAll(box, desk)
    await until('it has a snapshot', () => box.drive.kept.head !== undefined && !box.drive.kept.isSnapshotDamaged)
    t.alike((await box.drive.fsck({ data: true })).problems, [], table)
  }
  await desk.swarm.close()
  await write(desk.drive, '/unsynced', content.subarray(1))
  await desk.stop()
  zero(desk.dir, 'inode')
  await repair(desk, box.address)
  await until('the repair has ended', () => desk.drive.db.getMeta('anew') === 0)
  t.alike([await read(desk.drive, '/synced'), await read(desk.drive, '/unsynced')], [content, content.subarray(1)])
  t.absent((await desk.drive.fs.readdir('/')).some((name) => name.includes('conflict')))
})

longTest('dfs repair works with and without a daemon', async (t) => {
  const [laptop, desk] = ['laptop', 'desk'].map((name) => new TestDevice(t, name, { NODE_HOST: HOST }))
  await desk.mount()
  writeFileSync(desk.path('synced'), 'synced')
  await joinDrive(desk, laptop)
  for (const isRunning of [false, true]) {
    await laptop.mount()
    await sameTree(laptop, desk)
    await laptop.ok('pause')
    writeFileSync(laptop.path(`unsynced-${isRunning}`), 'unsynced')
    await laptop.unmount()
    zero(laptop.store, isRunning ? 'extent' : 'meta')
    if (isRunning) await laptop.mount()
    t.ok(
      (await laptop.ok('repair', ...(isRunning ? [] : ['--peer', await desk.address()]))).startsWith(
        'The index was damaged',
      ),
    )
    t.ok((await laptop.ok('repair')).startsWith('Nothing is damaged'))
    if (!isRunning) await laptop.mount()
    await laptop.ok('resume')
    await sameTree(laptop, desk)
    t.is(readFileSync(desk.path(`unsynced-${isRunning}`), 'utf8'), 'unsynced')
    await laptop.unmount()
  }
  t.alike(readdirSync(desk.dir).sort(), ['synced', 'unsynced-false', 'unsynced-true'])
})
