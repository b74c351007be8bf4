/** Background work leaves room on a small disk, and resumes when there is more. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { appendFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { DriveApi, Finding } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import type { CausalEngine } from '../../lib/order/causal/engine.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { Group } from '../helpers/group.js'
import { longTest } from '../helpers/long-test.js'
import { must, sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

const KIB = 1 << 10
const MIB = 1 << 20
const DISK_MIB = 40
/** The default on such a disk. */
const FLOOR = 2 * MIB
/** Covers the largest chunk, and the growth of the index. */
const SLACK = 600 * KIB

async function pair(t: Assert) {
  const groups: Group[] = []
  const disk = await smallDisk(t, 'tmpfs', DISK_MIB, () => groups[0]?.drives[1].close())
  const group = await Group.of(t, ['desk', 'laptop'], [], { laptop: disk })
  groups.push(group)
  const [desk, laptop] = group.drives
  return { group, desk, laptop, disk, filler: join(disk, 'filler') }
}

async function save(drive: Drive, path: string, bytes: number): Promise<Buffer> {
  const content = randomBytes(bytes)
  await drive.fs.writeFile(path, content)
  await drive.sync()
  return content
}

const freeOf = ({ space }: Pick<Drive, 'space'>): number => space.freeBytes(0)
const grow = (disk: string): Promise<unknown> => must('mount', ['-o', 'remount,size=100m', disk])
/** A name can arrive before its content, as an empty file. */
const isHere = async (drive: Drive, path: string): Promise<boolean> =>
  (await drive.fs.stat(path)).size > 0 && (await drive.locality(path)).bytesElsewhere === 0

async function shortage(drive: Pick<DriveApi, 'status'>): Promise<Finding | undefined> {
  const { verdict } = await drive.status()
  return [verdict!, ...verdict!.others].find(({ title }) => title === 'Not enough room')
}

/** Waits until the downloads have stopped with less than a chunk to spare. */
async function stopped(drive: Drive | StoragePeer): Promise<Finding> {
  const { room, store } = drive
  await until(
    'downloads stop',
    () => room.isHeld('background') && room.spareBytes < SLACK && store.appendingBytes === 0,
  )
  return until('the status tells', () => shortage(drive))
}

test('downloads stop at the floor, leave it to the user and to small files, and resume', async (t) => {
  const { group, desk, laptop, disk } = await pair(t)
  await save(desk, '/video', 40 * MIB)
  const { text, advice } = await stopped(laptop)
  t.ok(freeOf(laptop) > FLOOR - SLACK)
  t.ok(/^[\d.]+ MiB of data is missing/.test(text), text)
  t.ok(advice!.includes('--cache') && !advice!.includes('dfs gc'), advice)
  await until('the desk tells too', async () => (await desk.status()).verdict!.text.includes('laptop is full'))

  await save(desk, '/note', 200 * KIB)
  await until('a small file arrives', () => isHere(laptop, '/note'))
  const keep = laptop.arrivals.keep.bind(laptop.arrivals)
  let arrivals = 0
  laptop.arrivals.keep = (...args) => (arrivals++, keep(...args))
  await sleep(2500)
  t.is(arrivals, 0, 'nothing is downloaded in vain')

  for (let n = 0; n < 12; n++) await save(desk, `/photo${n}`, 200 * KIB)
  // A batch counts twice for the moment in which it is written, which can hold small files early.
  await until(
    'small files stop too',
    () => laptop.store.appendingBytes === 0 && laptop.room.isHeld('small') && !laptop.room.fits('small', 200 * KIB),
  )
  t.ok(freeOf(laptop) < FLOOR && freeOf(laptop) > FLOOR / 2 - 200 * KIB, 'they take half')
  await until('nothing is prefetched', () => !laptop.reader.prefetcher.mayGuess)
  await until(
    'the last name arrives',
    async () => (await laptop.fs.stat('/photo11').catch(() => {}))?.size === 200 * KIB,
  )
  await save(laptop, '/thesis', 300 * KIB)
  await laptop.fs.readFile('/photo11')
  await until('a file that was read stays', () => isHere(laptop, '/photo11'))

  await grow(disk)
  await group.settled()
  t.absent(await shortage(laptop))
})

test('small files that are known only from the tree arrive, and keep-free 0 gives up the floor', async (t) => {
  const { group, desk, laptop } = await pair(t)
  await desk.setConfig('keep-free', '10M')
  await laptop.pause()
  await save(desk, '/video', 40 * MIB)
  await desk.setConfig('pause-allowance', '0')
  await save(desk, '/note', 200 * KIB)
  await until('the name arrives', async () => (await laptop.fs.stat('/note')).size > 0)
  await laptop.network!.close()
  laptop.network = null
  await laptop.resume()
  await group.connect(laptop)
  await stopped(laptop)
  await until('the small file arrives', () => isHere(laptop, '/note'))
  t.ok(freeOf(laptop) > 10 * MIB - SLACK)
  await save(laptop, '/thesis', MIB)
  const damaged = laptop.chunks.scan(0, 1000).find(({ seg }) => seg > 0)!.num
  laptop.chunks.bad.add(damaged)
  laptop.repair.repairProgress.chunkFetcher!.damaged(damaged)
  await until('a damaged chunk is repaired below the floor', () => !laptop.chunks.bad.has(damaged))
  await desk.setConfig('keep-free', '0')
  await until('the disk fills', () => freeOf(laptop) < SLACK)
  await t.exception(desk.setConfig('keep-free', 'much'), /keep-free expects/)
})

/** The laptop has three deleted files of 4 MiB in its history, and about 12 MiB of room for downloads. */
async function withHistory(t: Assert) {
  t.timeout(120_000)
  const devices = await pair(t)
  const { group, desk, laptop } = devices
  await desk.setConfig('keep-free', '10M')
  await desk.setConfig('retention', 'auto')
  for (const n of [1, 2, 3]) await save(desk, `/old${n}`, 4 * MIB)
  await group.settled()
  for (const n of [1, 2, 3]) await desk.rm(`/old${n}`)
  const historyBytes = async (): Promise<number> => (await laptop.status()).history!.bytes!
  await until('it is history', async () => (await historyBytes()) >= 12 * MIB)
  return { ...devices, historyBytes }
}

test('history gives way to downloads, no more than they need', async (t) => {
  const { desk, laptop, historyBytes } = await withHistory(t)
  await save(desk, '/video', freeOf(laptop) - laptop.room.floorBytes + 2 * MIB)
  await until('the video arrives', () => isHere(laptop, '/video'))
  t.is(Math.round((await historyBytes()) / MIB), 8)

  await save(desk, '/film', 20 * MIB)
  await until('it gives way to a part of a file too', async () => (await historyBytes()) < MIB)
  await until('the room is used', () => laptop.cache.usedBytes > 20 * MIB && laptop.room.spareBytes < SLACK)
  await desk.rm('/video')
  await until('a deletion lets the rest in', () => isHere(laptop, '/film'))
})

test('history stays if giving it up would let nothing in', async (t) => {
  const { desk, laptop, historyBytes } = await withHistory(t)
  await desk.setConfig('keep-free', '39M')
  await save(desk, '/video', 4 * MIB)
  const { text, advice } = await stopped(laptop)
  t.ok(/leave 39 MiB free.* shown as free include 12 MiB that history/.test(text), text)
  t.absent(advice!.includes('dfs gc'))
  await laptop.gc()
  await sleep(1500)
  t.ok((await historyBytes()) >= 12 * MIB)

  await laptop.pause()
  await laptop.setConfig('keep-free', '26M')
  await until('gc is advised', async () =>
    (await shortage(laptop))?.advice!.includes('`dfs gc --free-history` makes room'),
  )
  await laptop.gc(undefined, { keepHistory: false })
  await laptop.resume()
  await until('the video arrives', () => isHere(laptop, '/video'))
})

test('a cache evicts before the floor, and pins stop at it', async (t) => {
  const { desk, laptop, disk } = await pair(t)
  await desk.setConfig('keep-free', '16M')
  await laptop.setCache(1 << 30)
  // Skip the wait before the first eviction.
  Object.assign(laptop.clock, { nowMs: () => Date.now() + 130_000 })
  await save(desk, '/film', 16 * MIB)
  await save(desk, '/video', 20 * MIB)
  await until('the names arrive', async () => (await laptop.fs.stat('/video')).size === 20 * MIB)
  await laptop.fs.readFile('/film')
  await until('the cache shrinks', () => laptop.cache.usedBytes < 14 * MIB && freeOf(laptop) >= 20 * MIB)
  await laptop.pin('/video')
  t.ok((await stopped(laptop)).advice!.includes('dfs unpin'))
  t.ok(freeOf(laptop) > 16 * MIB - SLACK)
  await grow(disk)
  await until('the pinned file arrives', () => isHere(laptop, '/video'))
})

test('a mailbox delivers small files and leaves the floor', async (t) => {
  const { group, desk, laptop, disk } = await pair(t)
  const address = `file://${scratchDir(t)}`
  await group.apart()
  for (const drive of [desk, laptop]) await drive.addMailbox('box', { address })
  await save(desk, '/video', 40 * MIB)
  await save(desk, '/note', 200 * KIB)
  await desk.syncMailbox('box')
  await laptop.syncMailbox('box')
  t.ok(freeOf(laptop) > FLOOR - SLACK)
  t.ok(await isHere(laptop, '/note'))
  t.ok(await shortage(laptop))
  await grow(disk)
  await until('there is room', () => !laptop.room.isHeld('background'))
  await laptop.syncMailbox('box')
  t.ok(await isHere(laptop, '/video'))
})

test('a storage device keeps only room for metadata', async (t) => {
  const [desk] = (await Group.of(t, ['desk', 'laptop'])).drives
  const opened: StoragePeer[] = []
  const disk = await smallDisk(t, 'tmpfs', DISK_MIB, () => opened[0]?.close())
  const [dir, peers] = [join(disk, 'store'), [`127.0.0.1:${(await desk.network!.status())!.port}`]]
  await prepareJoin(dir, await desk.key('storage'), { peers })
  await finishJoin(dir, { network: { dht: false, mdns: false } })
  const box = await StoragePeer.open(dir)
  opened.push(box)
  await ServedNetwork.start(box, { peers: [], discovery: [], host: '127.0.0.1' }, { onNotice() {} })
  await desk.addDevice((await box.status()).device, 'storage', 'box')
  await save(desk, '/video', 40 * MIB)
  t.absent((await stopped(box)).advice!.includes('cache'))
  t.ok(freeOf(box) > 0 && freeOf(box) < FLOOR * 0.6)
  await grow(disk)
  await until('all arrives', async () => (await box.status()).chunks.hereBytes >= 40 * MIB)
})

/** The desk replaces a folder while the laptop edits a file in it, and the laptop's disk fills. Only the laptop reviews. */
async function apartUntilFull(t: Assert) {
  const { group, desk, laptop, filler } = await pair(t)
  await desk.fs.mkdir('/site')
  await desk.fs.writeFile('/site/index', 'old')
  await group.apart()
  desk.offlineWork.received = () => {}
  await desk.fs.rename('/site', '/site.old')
  await desk.fs.mkdir('/site')
  const index = await save(desk, '/site/index', MIB)
  await group.endEntry(desk)
  await laptop.fs.writeFile('/site/index', 'edit')
  await group.endEntry(laptop)
  await t.exception(writeFile(filler, Buffer.alloc(DISK_MIB * MIB)), /ENOSPC/)
  await t.exception(laptop.fs.mkdir('/more'), /is full/)

  async function expectReviewWithRoom(): Promise<void> {
    t.is((await laptop.status()).verdict!.code, 'disk-full')
    await rm(filler)
    for (const { fs } of group.drives) {
      const copy = await until('the copy is there', async () =>
        (await fs.readdir('/site')).find((name) => name !== 'index'),
      )
      t.is(await fs.readFile(`/site/${copy}`, 'utf8'), 'edit')
    }
    await group.settled()
    t.alike(await laptop.fs.readFile('/site/index'), index)
    t.alike((await laptop.fsck()).problems, [])
  }
  return { group, laptop, filler, expectReviewWithRoom }
}

test('offline work is reviewed although its merge becomes final on a full disk', async (t) => {
  const { group, expectReviewWithRoom } = await apartUntilFull(t)
  for (const drive of group.drives) await group.connect(drive)
  for (const { fs } of group.drives)
    await until('it has merged', async () => (await fs.readFile('/site.old/index', 'utf8')) === 'edit')
  await until('the merge is final', async () => {
    for (const { replica } of group.drives) {
      replica.acknowledge()
      await replica.finalize()
    }
    return group.drives.every(({ engine }) => (engine as CausalEngine).timeline.tail.every(({ count }) => count === 0))
  })
  await expectReviewWithRoom()
})

test('offline work waits while a disk refuses all changes, and is reviewed once it has room', async (t) => {
  const { group, laptop, filler, expectReviewWithRoom } = await apartUntilFull(t)
  // Use up the reserve, which another program takes as it is given back.
  while (laptop.space.makeRoom()) await t.exception(appendFile(filler, Buffer.alloc(4 * MIB)), /ENOSPC/)
  for (const drive of group.drives) await group.connect(drive)
  await until('the merge waits', () => laptop.journal.isShortOfRoom)
  await expectReviewWithRoom()
})

longTest('a wait does not succeed with too few copies because a disk was full from the start', async (t) => {
  const { desk, laptop, filler } = await pair(t)
  await writeFile(filler, Buffer.alloc(freeOf(laptop) - FLOOR / 4))
  await desk.setConfig('replication', '2')
  const offers = async () => (await desk.devices()).map(({ placement }) => placement?.capacityBytes)
  await until('the laptop offers nothing', async () => (await offers()).includes(0))
  const content = await save(desk, '/photo', MIB)
  const phases: string[] = []
  const waiting = desk.waitPlaced(({ phase }) => void phases.push(phase))
  await Promise.race([waiting, until('the wait goes on', () => phases.length > 10)])
  t.is(phases.at(-1), 'waiting for laptop (full)')
  t.ok((await desk.status()).verdict?.text.includes('no room on laptop'))
  await rm(filler)
  await waiting
  t.ok(content.equals(await laptop.fs.readFile('/photo')))
})
